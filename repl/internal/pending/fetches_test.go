package pending

import (
	"sync"
	"sync/atomic"
	"testing"

	"github.com/teralog/teralog/wire"
)

// A waiter is a fetch, like repl.Waiter.
type waiter struct {
	Wait
	From     wire.Offset
	MinBytes int
	Wake     func()
}

func (w *waiter) await(q *Fetches) { q.Add(&w.Wait, w.From, w.MinBytes, w.Wake) }

// progress is what is committed, in offsets and bytes.
type progress struct {
	committed wire.Offset
	volume    int64
}

func TestFetches(t *testing.T) {
	f := func(from wire.Offset, minBytes int, when progress, then ...progress) (woken int) {
		t.Helper()
		q := newFetches(8, 0)
		w := &waiter{From: from, MinBytes: minBytes, Wake: func() { woken++ }}
		q.Advance(when.committed, when.volume)
		w.await(q)
		for _, p := range then {
			q.Advance(p.committed, p.volume)
		}
		if woken > 1 || w.Err() != nil || woken == 1 == w.Cancel() {
			t.Fatalf("woken %d times with %v", woken, w.Err())
		}
		return woken
	}
	woken := func(n int) {
		t.Helper()
		if n != 1 {
			t.Fatal("not woken")
		}
	}
	asleep := func(n int) {
		t.Helper()
		if n != 0 {
			t.Fatal("woken too early")
		}
	}

	asleep(f(5, 0, progress{5, 500}))
	asleep(f(5, 0, progress{5, 500}, progress{5, 500}))
	woken(f(5, 0, progress{5, 500}, progress{6, 501}))
	asleep(f(5, 100, progress{5, 500}, progress{6, 599}))
	woken(f(5, 100, progress{5, 500}, progress{6, 599}, progress{7, 600}, progress{8, 700}))
	woken(f(4, 100, progress{5, 500}))                     // records arrived before it registered
	asleep(f(9, 1, progress{5, 500}, progress{9, 900}))    // a fetch ahead of the log
	woken(f(9, 1000, progress{5, 500}, progress{10, 901})) // is woken once the log passes it
}

func TestFetchesAll(t *testing.T) {
	q := newFetches(8, 0)
	woken := 0
	w := &waiter{Wake: func() { woken++ }}
	cancelled := &waiter{Wake: func() { t.Error("a cancelled waiter was woken") }}
	w.await(q)
	cancelled.await(q)
	if !cancelled.Cancel() || cancelled.Cancel() {
		t.Fatal("a waiter can be cancelled once")
	}
	q.WakeAll()
	if woken != 1 || len(q.list) != 0 {
		t.Fatalf("woken %d times, %d left", woken, len(q.list))
	}
	w.await(q)
	if q.Advance(1, 1); woken != 2 {
		t.Fatalf("woken %d times", woken)
	}
}

// TestFetchesReuse adds one waiter again after it was cancelled: the entry of
// the first time must not wake the second.
func TestFetchesReuse(t *testing.T) {
	q := newFetches(8, 0)
	woken := 0
	w := &waiter{From: 0, Wake: func() { woken++ }}
	w.await(q)
	w.Cancel()
	w.From = 10
	w.await(q)
	if q.Advance(10, 100); woken != 0 {
		t.Fatal("the cancelled entry woke the new one")
	}
	if q.Advance(11, 101); woken != 1 {
		t.Fatal("the new entry was lost")
	}
}

// Several satisfied fetches are deferred, and can still be cancelled.
func TestFetchesMany(t *testing.T) {
	const n = 80
	q := newFetches(n, 0)
	woken := 0
	all := make([]*waiter, n)
	for i := range all {
		all[i] = &waiter{Wake: func() { woken++ }}
		all[i].await(q)
	}
	q.Advance(1, 1)
	if left := q.deferred.left.Load(); woken != 0 || left != n || len(q.list) != 0 {
		t.Fatalf("%d woken, %d to be woken, %d waiting", woken, left, len(q.list))
	}
	if !all[n-1].Cancel() {
		t.Fatal("a deferred fetch cannot be cancelled")
	}
	if q.WakeDeferred(); woken != n-1 {
		t.Fatalf("%d of %d woken", woken, n-1)
	}
}

// TestFetchesPanic: of several to be woken one panics, and the next call wakes
// those behind it.
func TestFetchesPanic(t *testing.T) {
	q := newFetches(3, 0)
	woken := 0
	for _, wake := range []func(){func() { woken++ }, func() { panic("one") }, func() { woken++ }} {
		(&waiter{Wake: wake}).await(q)
	}
	q.Advance(1, 1)
	func() {
		defer func() { recover() }()
		q.WakeDeferred()
	}()
	if q.WakeDeferred(); woken != 2 {
		t.Fatalf("%d of 2 woken", woken)
	}
}

// TestFetchesBounded adds far more than fit, most of them cancelled.
func TestFetchesBounded(t *testing.T) {
	q := newFetches(100, 0)
	for range 10_000 {
		w := &waiter{Wake: func() { t.Error("woken") }}
		w.await(q)
		w.Cancel()
		if len(q.list) > 100 {
			t.Fatalf("%d entries", len(q.list))
		}
	}
	refused := 0
	for range 110 {
		w := &waiter{}
		w.Wake = func() {
			if refused++; w.Err() != errTooManyFetches {
				t.Errorf("woken with %v", w.Err())
			}
		}
		w.await(q)
	}
	if refused != 10 || len(q.list) != 100 {
		t.Fatalf("%d refused, %d waiting", refused, len(q.list))
	}
}

func TestWaitUsedTwice(t *testing.T) {
	defer func() {
		if recover() == nil {
			t.Fatal("waiting twice at once")
		}
	}()
	w := &waiter{}
	w.begin()
	w.begin()
}

// TestWaitOneClaim lets a wake and a cancel race: one of them wins.
func TestWaitOneClaim(t *testing.T) {
	for range 2000 {
		var wins atomic.Int32
		w := &waiter{Wake: func() { wins.Add(1) }}
		q := newFetches(8, 0)
		w.await(q)
		var both sync.WaitGroup
		both.Go(func() { q.Advance(1, 1) })
		both.Go(func() {
			if w.Cancel() {
				wins.Add(1)
			}
		})
		both.Wait()
		if wins.Load() != 1 {
			t.Fatalf("%d winners", wins.Load())
		}
	}
}

func TestWakeListKeepsMemoryWhileNeeded(t *testing.T) {
	q := newFetches(0, 0)
	wake := func(n int) (kept int) {
		for range n {
			q.deferred.add(entry{wait: new(Wait), notify: func() {}})
		}
		q.WakeDeferred()
		return cap(q.deferred.list)
	}
	if many, few := wake(1000), wake(2); many < 1000 || few > minKeptEntries {
		t.Fatalf("capacity %d after 1,000 fetches, %d after 2", many, few)
	}
}

func TestReusedWaitHasItsOwnMinimum(t *testing.T) {
	q, wakes := newFetches(10, 5), 0
	w := &waiter{From: 5, MinBytes: 10, Wake: func() { wakes++ }}
	w.await(q)
	want(t, "cancelled", w.Cancel(), true)
	w.MinBytes = 20
	w.await(q)
	q.Advance(6, 19)
	want(t, "wake-ups below the minimum", wakes, 0)
	q.Advance(6, 20)
	want(t, "wake-ups", wakes, 1)
	want(t, "entries", len(q.list), 0)
}

func TestClosedFetchesWakeAtOnce(t *testing.T) {
	q, wakes := newFetches(10, 0), 0
	w := &waiter{Wake: func() { wakes++ }}
	w.await(q)
	q.Close()
	w.await(q)
	want(t, "wake-ups", wakes, 2)
}

func newFetches(limit int, highWatermark wire.Offset) *Fetches {
	q := new(Fetches)
	q.Init(limit, highWatermark)
	return q
}
