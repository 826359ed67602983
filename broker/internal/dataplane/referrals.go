package dataplane

import (
	"sync"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	minReferralPause = 15 * time.Second
	maxReferralPause = 4 * time.Minute
	maxReferrals     = 1 << 13 // partitions remembered per connection
)

// Referrals remembers where a leader has sent one connection's reader to followers.
//
// The leader cannot know that a follower's copy is damaged or that this reader cannot
// reach it. So if the reader returns without progress, the leader serves it for a while,
// twice as long each time. The zero value is ready, and safe for concurrent use.
type Referrals struct {
	// Listener, if set before the first use, excludes the brokers that have not registered it.
	Listener string

	mu   sync.Mutex
	last map[wire.PartitionID]referral
}

// reaches reports whether the reader can connect to b. The receiver may be nil.
func (s *Referrals) reaches(b *coord.Broker) bool {
	return s == nil || s.Listener == "" || b.Addr(s.Listener) != ""
}

type referral struct {
	away         bool        // the reader has not been back since
	offset       wire.Offset // at which it was referred
	pause, until time.Duration
}

// allow reports whether the reader at q may be referred now.
func (s *Referrals) allow(q wire.FetchPartition, now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := partitionOf(q)
	r := s.last[id]
	switch {
	case !r.away:
	case r.offset != q.Offset:
		delete(s.last, id)
	default:
		r.pause = task.Backoff(r.pause, minReferralPause, maxReferralPause)
		r.away, r.until = false, now+r.pause
		s.last[id] = r
	}
	return now >= r.until
}

// note records that the reader at q is referred.
func (s *Referrals) note(q wire.FetchPartition) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := partitionOf(q)
	r, known := s.last[id]
	if s.last == nil || !known && len(s.last) >= maxReferrals {
		s.last = map[wire.PartitionID]referral{}
	}
	s.last[id] = referral{away: true, offset: q.Offset, pause: r.pause}
}
