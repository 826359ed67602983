package checkpoint

import (
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/repl/internal/sched"
)

// A schedule holds the logs of one directory that have work, so that a round does not touch the others.
type schedule struct {
	mu    sync.Mutex
	added []*Log // since the last update

	logs []*Log // owned by the goroutine that calls Round
}

// enlist puts l in the schedule. It follows each change that makes hasWork true. Any goroutine may call it.
func (l *Log) enlist() {
	if s := &l.owner.schedule; !l.listed.Load() && !l.listed.Swap(true) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.added = append(s.added, l)
	}
}

func (l *Log) hasWork() bool {
	return !l.loop.Closing() && (l.retain || l.due || l.changed.Load() || l.behind.Load() > 0 ||
		l.progress.unsaved.Load() || l.Captured() || l.hasObsolete())
}

// prune drops the logs without work.
func (s *schedule) prune() {
	s.logs = slices.DeleteFunc(s.logs, func(l *Log) bool {
		if l.hasWork() {
			return false
		}
		if l.listed.Store(false); l.hasWork() {
			l.enlist()
		}
		return true
	})
}

// update returns the logs, with all that were enlisted before the call.
func (s *schedule) update() []*Log {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.logs, s.added = append(s.logs, s.added...), nil
	return s.logs
}

// passed yields the logs whose phase in period lies after from, up to now.
// Adjacent intervals yield each log once per period.
func (s *schedule) passed(from, now, period time.Duration) iter.Seq[*Log] {
	return func(yield func(*Log) bool) {
		end := sched.PhaseAt(now, period)
		width, all := end-sched.PhaseAt(from, period), now-from >= period
		for _, l := range s.logs {
			if (all || end-sched.PhaseOf(l.name.ID) < width) && !yield(l) {
				return
			}
		}
	}
}
