package tier

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A dispatcher wakes the archivers whose replicas have changed or have reached a deadline.
type dispatcher struct {
	tier    *Tier
	seen    conditions
	sawHold atomic.Bool // an archiver has found RetentionHeld
}

// conditions is what concerns every archiver.
type conditions struct {
	key   objstore.KeyID
	level coord.Level
}

func (d *dispatcher) run() {
	t := d.tier
	due := t.Watch.Take(nil, t.Now())
	now := conditions{t.Keys.Current(), t.Image().Level()}
	released := d.sawHold.Load() && !t.RetentionHeld() && d.sawHold.Swap(false)
	t.mu.Lock()
	defer t.mu.Unlock()
	if now != d.seen || released {
		d.seen = now
		for _, id := range slices.SortedFunc(maps.Keys(t.archivers), comparePartitions) {
			t.archivers[id].task.Wake()
		}
	}
	for _, p := range due {
		if a := t.archivers[p.ID()]; a != nil {
			a.task.Wake()
		}
	}
}

func (t *Tier) wake(id wire.PartitionID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if a := t.archivers[id]; a != nil {
		a.task.Wake()
	}
}

// maybeRest follows a step that has found nothing to commit. Unless the archiver waits for something that
// causes no event, it stops polling until the next deadline.
func (a *archiver) maybeRest(v *repl.View, c *coord.TopicConfig, ptr pointer, now mem.Now) {
	unsettled := max(ptr.next(), v.Start) < min(v.Stable, v.Log.ActiveBase())
	rotating := objstore.KeyOf(a.headKey) != a.Keys.Current()
	sweepWaits := a.sweepWaits(ptr, now)
	scanning := a.sweeping.due && !sweepWaits || a.indexingDue(ptr)
	if unsettled || rotating || a.retaining || scanning || a.erasing != nil || a.purging.failure.Load() != nil {
		return
	}
	next := v.Log.NextAge(now, c.LocalRetentionAge, c.RetentionAge)
	for _, age := range [...]time.Duration{c.RetentionAge, c.RetentionAge + c.RetentionGrace()} {
		if left := age.Milliseconds() - now.Age(ptr.oldest.maxAppend); ptr.manifest.key != "" && age > 0 && left > 0 {
			next = min(next, now.Wall+left)
		}
	}
	a.Watch.AddAt(a.p, next)
	if a.deletesVersions() && a.purging.swept <= ptr.generation && !sweepWaits {
		a.task.WakeAt(max(a.purging.next, now.Mono+pollEvery))
	}
	a.resting = true
}

func (a *archiver) indexingDue(ptr pointer) bool {
	s := &a.indexing
	a.mu.Lock()
	defer a.mu.Unlock()
	return !s.spec.IsZero() && (s.next < ptr.manifest.end && !a.awaitsTurn || len(s.wanted) > 0)
}
