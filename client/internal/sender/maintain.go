package sender

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
)

// run is the maintenance loop.
func (s *Sender) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		var due <-chan time.Time
		if wait := s.maintain(); wait > 0 {
			timer.Reset(wait)
			due = timer.C
		}
		select {
		case <-s.wake:
		case <-due:
		case <-s.ctx.Done():
			return
		}
	}
}

func (s *Sender) wakeUp() { task.Signal(s.wake) }

// maintainBy schedules maintenance no later than at. It rarely wakes the loop, although
// under load queues empty and fill thousands of times a second.
func (s *Sender) maintainBy(at time.Duration) {
	if s.maintainAt == 0 || at < s.maintainAt {
		s.maintainAt = at
		s.wakeUp()
	}
}

// maintain locks mu, expires batches, marks overdue links, and starts the fetches of
// metadata and producer ids that queues wait for. It returns the time until the next pass,
// or 0 if all queues were idle at the last one.
func (s *Sender) maintain() (wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return 0
	}
	now, wantID := s.now(), false
	if len(s.active) > 0 {
		wait = s.config.DeliveryTimeout
	}
	for _, l := range s.links {
		if len(l.inFlight) == 0 {
			continue
		}
		left := l.inFlight[0].sent + retry.OverdueAfter - now
		if l.overdue = left <= 0; l.overdue {
			s.metadata.wanted, left = true, retry.OverdueAfter
		}
		wait = min(wait, left)
	}
	busy := s.active[:0]
	for _, q := range s.active {
		q.cause = s.cause(q)
		next := q.expire(now, s.config.DeliveryTimeout, s.abandon)
		wantID = s.assignID(q) || wantID
		s.collect(q)
		if q.idle() {
			q.active = false
			continue
		}
		busy = append(busy, q)
		if next > 0 {
			wait = min(wait, next-now)
		}
		s.metadata.wanted = s.metadata.wanted || q.seeksLeader()
	}
	clear(s.active[len(busy):])
	s.active = busy
	if s.metadata.wanted && !s.metadata.running {
		s.metadata.wanted, s.metadata.running = false, true
		names := slices.Collect(maps.Keys(s.topics))
		s.loops.Go(func() { s.refresh(names) })
	}
	if wantID && !s.identity.fetching {
		s.identity.fetching = true
		s.loops.Go(s.fetchID)
	}
	s.maintainAt = 0
	if wait > 0 {
		s.maintainAt = now + wait
	}
	s.deliver()
	return wait
}
