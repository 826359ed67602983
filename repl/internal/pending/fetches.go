package pending

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/wire"
)

// Fetches holds the delayed fetches of one partition. It has its own mutex: if a
// thousand consumers registered through the event loop, a write would wait behind
// them or find the queue full.
type Fetches struct {
	limit    int
	deferred wakeList // satisfied and not yet woken

	mu     sync.Mutex
	list   []entry // at most limit, including stale ones
	swept  int     // len(list) after stale entries were last removed
	closed bool

	// The arguments of the last Advance. They satisfy no entry of list.
	highWatermark wire.Offset
	volume        int64
}

// Init prepares q for at most limit fetches.
func (q *Fetches) Init(limit int, highWatermark wire.Offset) {
	*q = Fetches{limit: limit, highWatermark: highWatermark}
}

// Add calls wake once minBytes are committed beyond from, unless w is cancelled.
// If the high watermark is already past from, it calls wake at once. Otherwise:
//
//	fetch  reads a high watermark of 41, too low
//	loop   commits 41 and wakes the fetches: none yet
//	fetch  registers for 41 and sleeps until its deadline
//
// Such a fetch is woken whatever minBytes says, because the bytes it missed are
// unknown. Likewise, one that is ahead of Advance is woken by the first new byte.
func (q *Fetches) Add(w *Wait, from wire.Offset, minBytes int, wake func()) {
	e := entry{wait: w, ticket: w.begin(), notify: wake, from: from}
	if status := q.insert(e, int64(max(1, minBytes))); status != waiting {
		e.wake(status)
	}
}

// insert returns waiting if it has added e, and otherwise the status to wake it with.
func (q *Fetches) insert(e entry, minBytes int64) (status uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || q.highWatermark > e.from {
		return ended
	}
	if e.from == q.highWatermark {
		e.volume = q.volume + minBytes
	}
	if len(q.list) >= min(q.limit, 2*q.swept+8) {
		q.sweep()
	}
	if len(q.list) >= q.limit {
		return refused
	}
	q.list = append(q.list, e)
	return waiting
}

// sweep removes stale entries. It runs when the list has doubled, so its amortized
// cost is constant. q.mu is held.
func (q *Fetches) sweep() {
	q.list = slices.DeleteFunc(q.list, func(e entry) bool { return !e.live() })
	q.swept = len(q.list)
}

// Advance records the high watermark and the bytes committed so far. If that satisfies
// a single fetch, it is woken. Several are left to WakeDeferred, so that the producer
// gets its response first: waking a thousand takes far longer than an append, and
// even the second competes with that response for a CPU.
func (q *Fetches) Advance(highWatermark wire.Offset, volume int64) {
	if e, only := q.takeSatisfied(highWatermark, volume); only {
		e.wake(ended)
	}
}

// takeSatisfied returns the only satisfied entry, or defers all if there are several.
func (q *Fetches) takeSatisfied(highWatermark wire.Offset, volume int64) (first entry, only bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if highWatermark == q.highWatermark && volume == q.volume {
		return first, false
	}
	q.highWatermark, q.volume = highWatermark, volume
	several := false
	q.list = slices.DeleteFunc(q.list, func(e entry) bool {
		enough := highWatermark > e.from && volume >= e.volume
		switch {
		case !enough:
		case first.wait == nil:
			first = e
		case !several:
			several = true
			q.deferred.add(first)
			fallthrough
		default:
			q.deferred.add(e)
		}
		return enough || !e.live()
	})
	q.swept = len(q.list)
	return first, first.wait != nil && !several
}

// HasDeferred reports whether WakeDeferred has work.
func (q *Fetches) HasDeferred() bool { return q.deferred.left.Load() > 0 }

// WakeDeferred wakes the fetches that Advance left. If one panics, the next call
// wakes the rest.
func (q *Fetches) WakeDeferred() {
	for q.HasDeferred() {
		if e, ok := q.deferred.take(); ok {
			e.wake(ended)
		}
	}
}

// WakeAll wakes every fetch, so that it sees a new role or log start.
func (q *Fetches) WakeAll() {
	q.mu.Lock()
	list := q.list
	q.list, q.swept = nil, 0
	q.mu.Unlock()
	for _, e := range list {
		e.wake(ended)
	}
}

// Close wakes every fetch, and later ones as they are added.
func (q *Fetches) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.WakeAll()
}

// A wakeList is a queue that several goroutines may drain at once.
type wakeList struct {
	left atomic.Int32 // entries not yet taken, at the end of list; written under mu

	mu   sync.Mutex
	list []entry
}

// A drained wakeList keeps memory for minKeptEntries plus four times its last
// length, since those consumers will be back.
const minKeptEntries = 64

func (l *wakeList) add(e entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.list = append(l.list, e)
	l.left.Add(1)
}

func (l *wakeList) take() (e entry, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := int(l.left.Load())
	if n == 0 {
		return e, false
	}
	e = l.list[len(l.list)-n]
	l.list[len(l.list)-n] = entry{}
	if l.left.Add(-1) == 0 {
		if cap(l.list) > minKeptEntries+4*len(l.list) {
			l.list = nil
		}
		l.list = l.list[:0]
	}
	return e, true
}
