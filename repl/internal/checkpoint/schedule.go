package checkpoint

import (
	"iter"
	"time"

	"github.com/teralog/teralog/repl/internal/sched"
)

// A schedule finds the logs of one directory whose periodic work is due.
// It does not touch the others: with thousands of them, the cache misses would
// be most of an idle broker's CPU time.
type schedule struct {
	source  []*Log // the result of Config.Logs that entries stem from
	entries []scheduleEntry
}

type scheduleEntry struct {
	log   *Log
	phase sched.Phase
}

// update takes the logs of owner from all, a result of Config.Logs.
func (s *schedule) update(all []*Log, owner *Checkpointer) {
	if len(all) == len(s.source) && (len(all) == 0 || &all[0] == &s.source[0]) {
		return
	}
	s.source, s.entries = all, nil
	for _, l := range all {
		if l.owner == owner {
			s.entries = append(s.entries, scheduleEntry{l, sched.PhaseOf(l.name.ID)})
		}
	}
}

// passed yields the logs whose phase in period lies after from, up to now.
// Adjacent intervals yield each log once per period.
func (s *schedule) passed(from, now, period time.Duration) iter.Seq[*Log] {
	return func(yield func(*Log) bool) {
		end := sched.PhaseAt(now, period)
		width, all := end-sched.PhaseAt(from, period), now-from >= period
		for _, e := range s.entries {
			if (all || end-e.phase < width) && !yield(e.log) {
				return
			}
		}
	}
}
