package repl

import (
	"iter"
	"time"
)

// A schedule finds the partitions of one directory whose periodic work is due.
// It does not touch the others: with thousands of them, the cache misses would
// be most of an idle broker's CPU time.
type schedule struct {
	source  []*Partition // the result of Set.Partitions that entries stem from
	entries []scheduleEntry
}

type scheduleEntry struct {
	p  *Partition
	at place
}

// update takes the partitions of dir from all, a result of Set.Partitions.
func (s *schedule) update(all []*Partition, dir *directory) {
	if len(all) == len(s.source) && (len(all) == 0 || &all[0] == &s.source[0]) {
		return
	}
	s.source, s.entries = all, nil
	for _, p := range all {
		if p.dir == dir {
			s.entries = append(s.entries, scheduleEntry{p, placeOf(p.id)})
		}
	}
}

// passed yields the partitions whose place in period lies after from, up to now.
// Adjacent intervals yield each partition once per period.
func (s *schedule) passed(from, now, period time.Duration) iter.Seq[*Partition] {
	return func(yield func(*Partition) bool) {
		end := placeAt(now, period)
		width, all := end-placeAt(from, period), now-from >= period
		for _, e := range s.entries {
			if (all || end-e.at < width) && !yield(e.p) {
				return
			}
		}
	}
}

func placeAt(t, period time.Duration) place {
	return place(int64(float64((t%period+period)%period) / float64(period) * (1 << 32)))
}
