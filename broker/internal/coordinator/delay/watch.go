package delay

import "slices"

// sweepMillis is how often the tick visits all targets.
const sweepMillis = 60_000

// A watchList holds the targets that need the tick before the next sweep.
type watchList struct {
	targets   []*target
	sweptAt   int64 // by the clock of due times, so a step brings a sweep
	deletions int64 // the coordinator's, as of then
}

// TopicsDeleted has the next ticks look for the records of deleted topics.
func (c *Coordinator) TopicsDeleted() { c.deletions.Add(1) }

func (w *watchList) add(t *target) {
	if !t.watched {
		t.watched, w.targets = true, append(w.targets, t)
	}
}

// sweep adds all targets if that is due.
func (w *watchList) sweep(all []*target, now, deletions int64) {
	if now < w.sweptAt || now >= w.sweptAt+sweepMillis || deletions != w.deletions {
		w.sweptAt, w.deletions = now, deletions
		for _, t := range all {
			w.add(t)
		}
	}
}

// prune removes the targets that can wait for the next sweep. So can the merge of a window, given mergeLead.
func (w *watchList) prune() {
	w.targets = slices.DeleteFunc(w.targets, func(t *target) bool {
		near := t.hasPermitted() && t.nextDue() < w.sweptAt+sweepMillis+soonMillis
		t.watched = near || t.intent != nil || t.inTxn() || len(t.copies)+len(t.denials) > 0
		return !t.watched
	})
}
