package task

import (
	"container/list"
	"errors"
	"iter"
	"sync"
	"time"
)

// An Executor runs the coroutines of a Group. Its methods must not block, and may be called anywhere.
type Executor interface {
	// Post runs f later. It drops f only when the process is stopping.
	Post(f func())
	// After calls f, which does not block, once d has passed.
	After(d time.Duration, f func()) (cancel func())
	// Panicked reports a panic. It is called on the stack that panicked.
	Panicked(value any)
}

// A Group holds the coroutines of one executor. It is safe for concurrent use. The callers of
// Go bound their number.
type Group struct {
	executor Executor

	mu        sync.Mutex
	suspended list.List // of *Coro; ordered, so that Close is deterministic
	closed    bool
}

// A Coro is a running coroutine. Only that coroutine may use it.
type Coro struct {
	group *Group
	next  func() (struct{}, bool)
	stop  func()
	yield func(struct{}) bool

	// Guarded by group.mu:
	entry *list.Element // in group.suspended; nil while it runs
	woken bool          // its wait ended before it was suspended
}

// ErrPanic is the result of a function that panicked.
var ErrPanic = errors.New("internal error; see the broker's log")

// cancellation is the panic that unwinds a coroutine of a closed group.
type cancellation struct{}

// NewGroup returns a group without coroutines.
func NewGroup(e Executor) *Group { return &Group{executor: e} }

// Go starts f in a later job of the executor. Its last job calls done with f's result, or with ErrPanic.
func (g *Group) Go(f func(*Coro) error, done func(error)) {
	g.executor.Post(func() {
		co := &Coro{group: g}
		co.next, co.stop = iter.Pull(func(yield func(struct{}) bool) {
			defer func() {
				if v := recover(); v != nil && v != (cancellation{}) {
					g.executor.Panicked(v)
				}
			}()
			co.yield = yield
			done(co.Try(func() error { return f(co) }))
		})
		if !co.resume() {
			co.stop()
		}
	})
}

// Close cancels the coroutines: those that wait at once, and those that run at their next wait. That
// wait does not return, and done is not called. Only deferred calls run, possibly on the caller's
// goroutine and while the awaited operation still uses its arguments.
func (g *Group) Close() {
	g.mu.Lock()
	g.closed = true
	var all []*Coro
	for g.suspended.Len() > 0 {
		all = append(all, g.suspended.Remove(g.suspended.Front()).(*Coro))
	}
	g.mu.Unlock()
	for _, co := range all {
		co.stop()
	}
}

// Try calls f. It reports a panic to the executor, and returns ErrPanic for it.
func (co *Coro) Try(f func() error) (err error) {
	defer func() {
		switch v := recover(); v {
		case nil:
		case cancellation{}:
			panic(v)
		default:
			co.group.executor.Panicked(v)
			err = ErrPanic
		}
	}()
	return f()
}

// resume runs the coroutine up to its next wait. It does nothing and returns false if the group is closed.
func (co *Coro) resume() bool {
	g := co.group
	g.mu.Lock()
	closed := g.closed
	if co.entry != nil {
		g.suspended.Remove(co.entry)
	}
	co.entry, co.woken = nil, false
	g.mu.Unlock()
	if closed {
		return false
	}
	if _, waits := co.next(); waits && !co.suspend() {
		co.stop()
	}
	return true
}

// suspend follows a yield, and returns false if the group is closed. The later of suspend and wake
// posts the next job, or a second worker could resume a coroutine that still runs.
func (co *Coro) suspend() bool {
	g := co.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	co.entry = g.suspended.PushBack(co)
	co.maybePost()
	return true
}

func (co *Coro) wake() {
	co.group.mu.Lock()
	defer co.group.mu.Unlock()
	co.woken = true
	co.maybePost()
}

func (co *Coro) maybePost() {
	if co.woken && co.entry != nil {
		co.group.executor.Post(func() { co.resume() })
	}
}
