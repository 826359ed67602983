package repl

import (
	"container/heap"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
)

// A Watch tells one service which replicas need a look, so that idle ones cost it nothing. A replica
// is due when it is opened, when its View, role or settings change, when a reader meets damage,
// when its recovery point is saved, at Set.Notify, and when the service has asked for it. A Watch holds each hosted replica
// at most once. It is safe for concurrent use.
type Watch struct {
	bit uint64 // in Partition.due

	mu     sync.Mutex
	queues []*watchQueue
}

// A watchQueue is a Watch's part for one directory.
type watchQueue struct {
	dir     *storage.Dir
	due     []*Partition
	dropped int // at least as many as due has
	alarms  alarms
	takenAt int64 // wall time
}

// watches lists those of a Set, by their bits.
type watches struct {
	all       [64]*Watch
	count     int           // guarded by Set.mu
	following atomic.Uint64 // the bits of those that every change concerns
	noPoints  atomic.Uint64 // the bits of those among them that recovery points do not concern
}

// Watch returns a watch in which every replica is due. It lasts as long as the set, which can have about 60.
func (s *Set) Watch() *Watch {
	w := s.newWatch()
	s.watches.following.Or(w.bit)
	for _, p := range s.Partitions() {
		w.Add(p)
	}
	return w
}

// WatchWithoutPoints is Watch for a service that does not wait for recovery points. Those are
// saved in turns, so they go on for a minute after the last write.
func (s *Set) WatchWithoutPoints() *Watch {
	w := s.Watch()
	s.watches.noPoints.Or(w.bit)
	return w
}

// newWatch returns one that only Add and AddAt fill.
func (s *Set) newWatch() *Watch {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &Watch{bit: 1 << s.watches.count}
	s.watches.all[s.watches.count] = w
	s.watches.count++
	return w
}

// Notify makes a replica due in every Watch, after a change of something else that its services
// depend on. Any goroutine may call it.
func (s *Set) Notify(p *Partition) { s.notifyExcept(p, 0) }

func (s *Set) notifyExcept(p *Partition, bitsLeftOut uint64) {
	for missing := s.watches.following.Load() &^ bitsLeftOut &^ p.due.Load(); missing != 0; missing &= missing - 1 {
		s.watches.all[bits.TrailingZeros64(missing)].Add(p)
	}
}

func (w *Watch) queueOf(p *Partition) *watchQueue {
	for _, q := range w.queues {
		if q.dir == p.Dir() {
			return q
		}
	}
	w.queues = append(w.queues, &watchQueue{dir: p.Dir(), alarms: alarms{index: map[*Partition]int{}}})
	return w.queues[len(w.queues)-1]
}

// Add makes a replica due at the next Take.
func (w *Watch) Add(p *Partition) {
	if p.due.Load()&w.bit == 0 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.add(p)
	}
}

func (w *Watch) add(p *Partition) {
	if p.hosted.Load() && p.due.Or(w.bit)&w.bit == 0 {
		q := w.queueOf(p)
		q.due = append(q.due, p)
	}
}

// AddAt makes a replica due at a wall time in milliseconds, or when the clock is set back. It
// replaces the replica's earlier AddAt; math.MaxInt64 only cancels that.
func (w *Watch) AddAt(p *Partition, wall int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	a := &w.queueOf(p).alarms
	switch i, set := a.index[p]; {
	case wall == math.MaxInt64 || !p.hosted.Load():
		a.remove(p)
	case !set:
		heap.Push(a, alarm{p, wall})
	case a.heap[i].wall != wall:
		a.heap[i].wall = wall
		heap.Fix(a, i)
	}
}

// setBackMillis is by how much the times of two calls of Take may be out of order.
const setBackMillis = 1000

// Take returns the replicas that are due in a directory, or in all if that is nil. The caller must
// read their state afterwards. The order depends only on the set's history.
func (w *Watch) Take(dir *storage.Dir, now mem.Now) (due []*Partition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, q := range w.queues {
		if dir != nil && q.dir != dir {
			continue
		}
		for a := &q.alarms; a.Len() > 0 && (a.heap[0].wall <= now.Wall || now.Wall < q.takenAt-setBackMillis); {
			w.add(heap.Pop(a).(alarm).p)
		}
		for _, p := range q.due {
			if p.due.And(^w.bit); p.hosted.Load() {
				due = append(due, p)
			}
		}
		clear(q.due)
		q.due, q.dropped, q.takenAt = emptied(q.due), 0, now.Wall
	}
	return due
}

// forget follows the end of p.hosted. It keeps a Watch that is never read from holding closed logs.
func (w *Watch) forget(p *Partition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	q := w.queueOf(p)
	q.alarms.remove(p)
	if q.dropped++; q.dropped > len(q.due)/16 {
		q.due, q.dropped = slices.DeleteFunc(q.due, func(p *Partition) bool { return !p.hosted.Load() }), 0
	}
}

type alarm struct {
	p    *Partition
	wall int64
}

// alarms implements heap.Interface, with the earliest first.
type alarms struct {
	heap  []alarm
	index map[*Partition]int
}

func (a *alarms) Len() int           { return len(a.heap) }
func (a *alarms) Less(i, j int) bool { return a.heap[i].wall < a.heap[j].wall }

func (a *alarms) Swap(i, j int) {
	a.heap[i], a.heap[j] = a.heap[j], a.heap[i]
	a.index[a.heap[i].p], a.index[a.heap[j].p] = i, j
}

func (a *alarms) Push(x any) {
	a.index[x.(alarm).p] = len(a.heap)
	a.heap = append(a.heap, x.(alarm))
}

func (a *alarms) Pop() any {
	n := len(a.heap) - 1
	last := a.heap[n]
	a.heap = slices.Delete(a.heap, n, n+1)
	delete(a.index, last.p)
	return last
}

func (a *alarms) remove(p *Partition) {
	if i, ok := a.index[p]; ok {
		heap.Remove(a, i)
	}
}
