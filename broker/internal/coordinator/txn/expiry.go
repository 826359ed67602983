package txn

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
)

const (
	expiryInterval = time.Hour

	// Some programs use a new id for each transaction. From evictAbove ids on, a shard
	// forgets the oldest finished ones early. Health warns only above that.
	evictAbove    = MaxIDsPerShard / 8 * 7
	evictBatch    = MaxIDsPerShard / 32
	evictInterval = 30 * time.Second
	// An id stays for retryWindow, or its time-out if longer, since its producer may repeat a commit.
	retryWindow = 15 * time.Minute
)

// expireIDs forgets idle ids, and sets the timer for the next time.
func (m *machine) expireIDs() {
	now := m.shard.Now()
	var finished []*entry
	for _, e := range m.byName {
		if !e.phase.Active() && now.Age(e.updated) > max(retryWindow, e.timeout).Milliseconds() {
			finished = append(finished, e)
		}
	}
	slices.SortFunc(finished, func(a, b *entry) int {
		return cmp.Or(cmp.Compare(a.updated, b.updated), cmp.Compare(a.name, b.name))
	})
	excess := 0
	if len(m.byName) >= evictAbove {
		excess = len(m.byName) - evictAbove + evictBatch
	}
	for i, e := range finished {
		if i < excess || now.Age(e.updated) > IDRetention.Milliseconds() {
			m.forget(e)
		}
	}
	m.scheduleExpiry()
}

func (m *machine) scheduleExpiry() {
	m.publishUsage()
	if len(m.byName) >= evictAbove {
		m.expiry.Reset(evictInterval)
	} else {
		m.expiry.Reset(expiryInterval)
	}
}

func (m *machine) forget(e *entry) {
	m.shard.Append(shard.Record{Key: []byte(e.name)})
	if e.timer != nil {
		e.timer.Stop()
	}
	m.unindex(e)
	delete(m.byName, e.name)
	m.c.ids.Add(-1)
}
