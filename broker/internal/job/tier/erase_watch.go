package tier

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// evictEvery is how long a cache keeps a block with a record of an open part. The leader waits longer
// between its deletions and its confirmation, so a broker whose metadata lags has no such block either.
const evictEvery = time.Second

// An erasureWatch follows the open parts of erasures on every broker. It evicts their blocks and wakes
// their archivers, and does not run while there is none.
type erasureWatch struct {
	tier *Tier
	task *work.Task

	mu      sync.Mutex
	parts   map[wire.PartitionID]map[string]erased.Part // by key; a finished one stays until its last eviction
	cleaned map[string]time.Duration                    // by the key of an open part: since when this broker has seen the store at erased.Cleaned
}

func (w *erasureWatch) start(t *Tier) {
	w.tier, w.parts, w.cleaned = t, map[wire.PartitionID]map[string]erased.Part{}, map[string]time.Duration{}
	w.task = t.Work.NewQueue("the eviction of erased records", 1, 1).NewTask(w.run)
}

// follow takes in the parts that are new since old, which is nil at the start.
func (w *erasureWatch) follow(old, image *coord.Image) {
	w.add(old, image, erased.OpenTable)
	if old != nil { // this broker may have missed the time when they were open
		w.add(old, image, erased.FinishedTable)
	}
}

func (w *erasureWatch) add(old, image *coord.Image, table string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for key := range image.ChangedKeys(old, table) {
		if item, found := image.Get(table, key); found {
			p := erased.PartOf(item)
			if w.parts[p.Partition] == nil {
				w.parts[p.Partition] = map[string]erased.Part{}
			}
			w.parts[p.Partition][key] = p
			w.task.Wake()
		}
	}
}

// of returns the parts of a partition, which may include finished ones.
func (w *erasureWatch) of(id wire.PartitionID) (parts []erased.Part) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(w.parts[id])) {
		parts = append(parts, w.parts[id][key])
	}
	return parts
}

// cleanedSince returns from when on the tree has lacked the records of all of some parts, at the latest. It outlasts changes of the leader.
func (w *erasureWatch) cleanedSince(parts []erased.Part) (since time.Duration, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range parts {
		at, found := w.cleaned[p.Key()]
		if !found {
			return 0, false
		}
		since = max(since, at)
	}
	return since, true
}

func (w *erasureWatch) run() {
	w.mu.Lock()
	ids := slices.SortedFunc(maps.Keys(w.parts), comparePartitions)
	w.mu.Unlock()
	for _, id := range ids {
		w.visit(id)
	}
	if len(ids) > 0 {
		w.task.WakeAt(w.tier.Now().Mono + evictEvery)
	}
}

func (w *erasureWatch) visit(id wire.PartitionID) {
	t, parts := w.tier, w.of(id)
	image := t.Image()
	w.noteCleaned(image, parts)
	if topic := image.TopicByID(id.Topic); topic == nil || topic.Config.Tiered && !topic.Config.Held() {
		t.wake(id)
		e := newErasurePass(parts, pointer{})
		if !t.blocks.evict(id, func(base, end wire.Offset) bool { return base < e.purgeTo || len(e.rest.Within(base, end)) > 0 }) {
			return
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range parts {
		key := p.Key()
		if _, open := image.Get(erased.OpenTable, key); !open {
			delete(w.parts[id], key)
		}
	}
	if len(w.parts[id]) == 0 {
		delete(w.parts, id)
	}
}

func (w *erasureWatch) noteCleaned(image *coord.Image, parts []erased.Part) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range parts {
		key := p.Key()
		_, open := image.Get(erased.OpenTable, key)
		if _, known := w.cleaned[key]; !open || !erased.ProgressOf(image, p).Unreadable() {
			delete(w.cleaned, key)
		} else if !known {
			w.cleaned[key] = w.tier.Now().Mono
		}
	}
}

func comparePartitions(a, b wire.PartitionID) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}
