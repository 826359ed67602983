package tenants

import (
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A ledger sums up the topics by account, so that a round measures only those that have changed.
type ledger struct {
	directory       *directory // by which the topics were posted
	topics          map[wire.TopicID]posting
	sums            map[*account]sum
	again           []wire.TopicID // are due whether they change or not
	brokers, silent int64          // in the last measurement
}

// A posting is one topic's part in an account.
type posting struct {
	account *account
	bytes   int64
	partial bool // some of its parts are unknown
}

type sum struct {
	reading
	partialTopics int
}

// due returns the topics to measure or to forget, in order.
func (l *ledger) due(d *directory, image *coord.Image, changed changes.Topics) []wire.TopicID {
	ids := append(l.again, changed.IDs...)
	if changed.All || d.reassigns(l.directory, image) || slices.Contains(ids, coord.DelaysTopic) {
		ids = slices.Collect(maps.Keys(l.topics))
		for t := range image.AllTopics() {
			ids = append(ids, t.ID)
		}
	}
	l.directory, l.again = d, nil
	slices.Sort(ids)
	return slices.Compact(ids)
}

// set replaces a topic's posting. One without an account removes it.
func (l *ledger) set(id wire.TopicID, p posting) {
	if l.topics == nil {
		l.topics, l.sums = map[wire.TopicID]posting{}, map[*account]sum{}
	}
	if old, ok := l.topics[id]; ok {
		l.add(old, -1)
		delete(l.topics, id)
	}
	if p.account != nil {
		l.add(p, 1)
		l.topics[id] = p
	}
}

func (l *ledger) add(p posting, sign int) {
	s := l.sums[p.account]
	s.used += int64(sign) * p.bytes
	s.topics += sign
	if p.partial {
		s.partialTopics += sign
	}
	if l.sums[p.account] = s; s.topics == 0 {
		delete(l.sums, p.account)
	}
}

func (l *ledger) reading(a *account) reading {
	s := l.sums[a]
	s.partial, s.brokers, s.silent = s.partialTopics > 0, l.brokers, l.silent
	return s.reading
}
