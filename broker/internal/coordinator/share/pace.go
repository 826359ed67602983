package share

import (
	"math"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
)

// minCeiling leaves single records to the shrinking of late deliveries.
const minCeiling = 4

// minHalved exempts the fetches of members that have chosen a small size for their work.
const minHalved = 100

// A pace limits a member's fetches to what it finishes within a lock. Clients buffer a
// whole fetch from each of their brokers, and the locks run meanwhile.
type pace struct {
	records int           // of the last delivery
	sentAt  time.Duration // when that was
	perLock int           // records that it would finish in one lock; 0: unknown
	ceiling int           // since a lock ran out; 0: none has
}

// limit returns the records for a fetch of a member that may buffer from so many leaders.
func (p *pace) limit(asked, leaders int) int {
	leaders = max(leaders, 1)
	n := (asked + leaders - 1) / leaders
	if p.ceiling > 0 {
		n = min(n, p.ceiling)
	}
	return min(max(n, p.perLock/(2*leaders)), asked)
}

// fetchLimit counts two buffers for each leader if the member fetches while it holds records, as franz-go does.
func (m *machine) fetchLimit(s *session, asked int) int {
	whole, half := s.pace.limit(asked, m.leaders), s.pace.limit(asked, 2*max(m.leaders, 1))
	if half == whole || asked < minHalved || s.pace.records == 0 {
		return whole
	}
	own := func(h state.Holder) bool { return h == s.holder }
	for _, e := range s.entries {
		if p := e.partition; p != nil && p.loaded() && p.streams[source].q.Holds(own) {
			return half
		}
	}
	return whole
}

// acknowledged takes the part of their lock that records had used.
func (p *pace) acknowledged(used, lock time.Duration) {
	p.perLock = int(min(int64(p.records)*int64(lock)/int64(max(used, time.Millisecond)), math.MaxInt32))
	if p.ceiling > 0 && p.records >= p.ceiling && used < lock*3/4 { // its time may not depend on the records
		p.ceiling += p.ceiling/8 + 1
	}
}

func (p *pace) timedOut() { p.perLock, p.ceiling = 0, max(p.records/2, minCeiling) }
