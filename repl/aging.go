package repl

import (
	"fmt"
	"math"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// An ager does what the age of one replica's records and producers calls for.
type ager struct {
	p         *Partition
	end       wire.Offset   // of the log, at the last run
	earlyFrom time.Duration // before then, the budget shortens no retention
	unread    atomic.Int64  // see Partition.Unread
	counted   atomic.Int64  // producers in the set's budget; Set.Drop gives them back
}

// run applies retention, expires producers and rolls an old segment. It then asks for
// the next call, which an unchanged log needs only when something reaches its age limit.
func (a *ager) run(now mem.Now) {
	p := a.p
	l, aging := &p.log, p.set.aging
	if !l.usable() {
		if p.loop.Err() == nil { // an edit has the log
			aging.Add(p)
		}
		return
	}
	again := a.end != l.offsets.end // the second call finds the log idle
	a.end = l.offsets.end
	if p.role.leading { // followers take their log start from the leader
		again = !l.applyRetention(now) || again
	} else {
		p.readersBound(now) // the set's Readers watch a follower's disk
	}
	next := a.expireProducers(now)
	if s := l.settings; s.ReadersUntil > 0 {
		next = min(next, l.storage.View().NextAge(now, s.ReadersFrom, s.ReadersUntil))
	}
	if done := l.maintainIdle(now); again || !done {
		aging.Add(p)
		return
	}
	aging.AddAt(p, min(next, l.storage.NextRetention(now)))
}

// applyRetention drops the segments that exceed the topic's limits. It returns false if it may not do so now.
func (l *localLog) applyRetention(now mem.Now) bool {
	bound, permitted := min(l.retentionBound(), l.readersBound(now)), l.mayRetain(now)
	if l.settings.ManualRetention || !permitted {
		bound = 0
	}
	l.retainBelow(bound, now)
	return permitted
}

// maintainIdle releases an idle log's preallocated space, and rolls its segment if that is due.
// It returns false if that has to be tried again.
func (l *localLog) maintainIdle(now mem.Now) bool {
	l.storage.Rest()
	rolled, err := l.storage.RollIdle(now)
	if err != nil && !storage.Shortage(err) {
		l.dir.disk.Fail(fmt.Errorf("roll of %v: %w", l.name, err))
	}
	if rolled {
		l.reportRoll()
		l.checkpoints.MarkChanged()
	}
	return err == nil
}

// retryAfterOutage is how long producers have to retry once a partition is back, even beyond the budget.
const retryAfterOutage = 2 * time.Minute

// expireProducers returns the wall time at which it is next due.
func (a *ager) expireProducers(now mem.Now) (next int64) {
	p := a.p
	producers, budget := p.log.storage.Producers(), &p.set.producers
	next = now.Wall
	switch {
	case producers.Len() == 0:
		next = math.MaxInt64
	case !p.role.leading && !(p.follower.aged && p.follower.upToDate()):
		// The rest of the log may continue them, or they could not retry before this leader came.
		p.follower.aged, a.earlyFrom = true, now.Mono+retryAfterOutage
	case budget.over.Load() && now.Mono < a.earlyFrom:
		producers.Expire(now, !p.role.leading, false)
	default:
		next = producers.Expire(now, !p.role.leading, budget.over.Load())
	}
	a.countProducers(producers.Len())
	if p.role.leading {
		unfinished := producers.Unfinished(now)
		if p.log.stats.unfinishedProducers.Store(int64(unfinished)); unfinished > 0 {
			next = now.Wall
		}
	}
	return next
}

// A producerBudget counts the producers that a set's replicas remember.
type producerBudget struct {
	count atomic.Int64
	over  atomic.Bool // every replica has been told of an excess
}

func (a *ager) countProducers(n int) {
	s := a.p.set
	total := s.producers.count.Add(int64(n) - a.counted.Swap(int64(n)))
	switch {
	case total <= s.config.MaxProducers*9/10:
		s.producers.over.Store(false)
	case total > s.config.MaxProducers && !s.producers.over.Swap(true):
		s.ageAll()
	}
}

func (s *Set) ageAll() {
	for _, p := range s.Partitions() {
		s.aging.Add(p)
	}
}

// Producers returns the sum of the producers that each replica remembers, as of its last
// check of retention, and SetConfig.MaxProducers.
func (s *Set) Producers() (count, budget int64) {
	return s.producers.count.Load(), s.config.MaxProducers
}
