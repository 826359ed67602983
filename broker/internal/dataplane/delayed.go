package dataplane

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// delayedFetches holds one shard's fetches that wait for records.
type delayedFetches struct {
	woken *work.Queue // has capacity for all of them
	wheel *mem.Wheel

	mu        sync.Mutex
	fetches   []*Fetch
	draining  bool
	nextSweep time.Duration
}

// delay is the waiting state of a fetch.
type delay struct {
	list    *delayedFetches // nil unless waiting
	slot    int             // in list.fetches, under its mutex
	waiters []*repl.Waiter
	armed   int // leading waiters in use
	timer   mem.Timer
	state   atomic.Int32

	onResume, onPanic func() // bound once
}

// The goroutine that moves a fetch from asleep to awake owns it.
const (
	awake int32 = iota
	asleep
	wokenEarly
)

// add returns errDelayed if the list is full and SHUTTING_DOWN after Drain. A
// full list wakes the fetches of closed connections, at most once a second.
func (l *delayedFetches) add(f *Fetch, limit int, now time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.draining:
		return wire.CodeShuttingDown
	case len(l.fetches) < limit:
		f.list, f.slot = l, len(l.fetches)
		l.fetches = append(l.fetches, f)
		return nil
	case now >= l.nextSweep:
		l.nextSweep = now + time.Second
		for _, other := range l.fetches {
			if other.cancelled() {
				other.wake()
			}
		}
	}
	return errDelayed
}

func (l *delayedFetches) remove(f *Fetch) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(l.fetches) - 1
	last := l.fetches[n]
	l.fetches[f.slot], last.slot = last, f.slot
	l.fetches[n], l.fetches = nil, l.fetches[:n]
	f.list = nil
}

// Delayed returns the number of fetches waiting for records.
func (d *Plane) Delayed() (n int) {
	for i := range d.shards {
		l := &d.shards[i].delayed
		l.mu.Lock()
		n += len(l.fetches)
		l.mu.Unlock()
	}
	return n
}

// Drain completes the waiting fetches and keeps later ones from waiting.
func (d *Plane) Drain() {
	for i := range d.shards {
		l := &d.shards[i].delayed
		l.mu.Lock()
		l.draining = true
		for _, f := range l.fetches {
			f.wake()
		}
		l.mu.Unlock()
	}
}

// addDelayed puts f in any shard that has space.
func (d *Plane) addDelayed(f *Fetch, now time.Duration) error {
	n, first := len(d.shards), d.pickShard()
	for i := range n {
		i = (first + i) % n
		if err := d.shards[i].delayed.add(f, (d.MaxDelayed+i)/n, now); err != errDelayed {
			return err
		}
	}
	return errDelayed
}

// wait suspends f until a partition has more records or the deadline passes.
//
// A wake-up may arrive before f is asleep:
//
//	fetch      registers its waiters
//	partition  appends and calls wake, which only sets wokenEarly
//	fetch      sees wokenEarly and enqueues itself
//
// One may also reach a Fetch that was reused, which costs one extra pass.
func (f *Fetch) wait(now mem.Now) {
	if f.timer.F == nil {
		f.timer.F, f.onResume, f.onPanic = f.wake, f.resume, f.abort
	}
	if err := f.plane.addDelayed(f, now.Mono); err == errDelayed {
		f.refuse(err)
		return
	} else if err != nil {
		f.deliver()
		return
	}
	f.armWaiters()
	f.dropSpans()
	deadline := f.deadline
	for _, download := range f.pending {
		use := f.uses.Load()
		download.Notify(func() {
			if f.uses.Load() == use { // a download may outlast its request
				f.wake()
			}
		})
	}
	if len(f.pending) > 0 && deadline <= now.Mono {
		deadline = f.began + minRemoteWait
	}
	if f.Rack != "" {
		deadline = min(deadline, now.Mono+replicaRecheck)
	}
	f.list.wheel.Set(&f.timer, deadline)
	if !f.state.CompareAndSwap(awake, asleep) {
		f.schedule()
	}
}

func (f *Fetch) armWaiters() {
	f.armed = len(f.partitions)
	for len(f.waiters) < f.armed {
		f.waiters = append(f.waiters, &repl.Waiter{Wake: f.timer.F})
	}
	for i, p := range f.partitions {
		// MinBytes cannot be reached unless some partition gains its share.
		w := f.waiters[i]
		w.From, w.MinBytes = f.Results[i].Committed, int(f.MinBytes-f.total)/f.armed
		if p.Await(w) != nil {
			f.wake() // the next pass reports why
		}
	}
}

func (f *Fetch) wake() {
	for {
		if f.state.CompareAndSwap(asleep, awake) {
			f.schedule()
			return
		}
		if f.state.CompareAndSwap(awake, wokenEarly) || f.state.Load() == wokenEarly {
			return
		}
	}
}

func (f *Fetch) schedule() {
	if f.Woken != nil {
		f.Woken()
	} else {
		f.list.woken.Submit(f.onResume, f.onPanic)
	}
}

// Resume continues the fetch, once for each call of Woken.
func (f *Fetch) Resume() {
	if !f.plane.Work.Guard("a fetch", f.onResume) {
		f.abort()
	}
}

func (f *Fetch) resume() {
	if f.Resumed != nil {
		f.Resumed()
	}
	if err := f.stopWaiting(); err != nil {
		f.refuse(err)
		return
	}
	f.allowed = nonBlocking
	f.serve()
}

// stopWaiting undoes wait. It returns BUSY if a partition had too many waiters.
func (f *Fetch) stopWaiting() (err error) {
	if l := f.list; l != nil {
		l.wheel.Stop(&f.timer)
		l.remove(f)
	}
	for _, w := range f.waiters[:f.armed] {
		if !w.Cancel() {
			err = cmp.Or(err, w.Err())
		}
	}
	f.armed = 0
	f.state.Store(awake)
	return err
}
