package repl

import (
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/isr"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// TakeFollowerDelays returns the longest that records of this node's leaders have waited
// for a follower since the last call, inside and outside the ISR; 0 if none has waited.
// Waits outside the ISR do not count while the follower is at its catch-up rate.
// Any goroutine may call it.
func (s *Set) TakeFollowerDelays(follower wire.NodeID) (inSync, outside time.Duration) {
	d := s.delaysOf(follower)
	inSync, outside = d.InSync.Take(), d.Outside.Take()
	if s.fetchServer.Throttled(follower) {
		outside = 0
	}
	return inSync, outside
}

func (s *Set) delaysOf(follower wire.NodeID) *isr.Delays {
	d, ok := s.delays.Load(follower)
	if !ok {
		d, _ = s.delays.LoadOrStore(follower, new(isr.Delays))
	}
	return d.(*isr.Delays)
}

// TakeDiskDelays returns the longest flush in dir that an acknowledgement depended on since
// the last call, the age of the oldest running flush or append, and for how long the disk has
// blocked an append or completed nothing. Each is 0 if there is none. Any goroutine may call it.
func (s *Set) TakeDiskDelays(dir *storage.Dir, now mem.Now) (flush, busy, stalled time.Duration) {
	d := s.directory(dir)
	busy, stalled = d.disk.Waits(now, d.busySince(now))
	appending := time.Duration(d.appendAge.Load())
	if appending > 0 { // otherwise the periodic check is often enough
		appending = d.oldestAppend(now)
	}
	return d.flusher.TakeAwaited(), max(busy, appending), max(stalled, appending)
}

// SetStalled says whether the leaders in dir may be replaced without notice because its disk
// stalls. While they may, those with in-sync followers acknowledge acks=1 writes only once
// they are committed. Any goroutine may call it.
func (s *Set) SetStalled(dir *storage.Dir, stalled bool) {
	d := s.directory(dir)
	if d.stalled.Swap(stalled) == stalled {
		return
	}
	s.backfills.Refresh()
	if stalled {
		return
	}
	for _, p := range s.Partitions() {
		if p.dir == d {
			p.loop.Wake()
		}
	}
}
