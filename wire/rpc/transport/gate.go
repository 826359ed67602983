package transport

import (
	"sync"
	"sync/atomic"
)

// A Gate holds back responses until what they depend on has happened, such as a flush.
// The zero Gate and a nil one are open. It is safe for concurrent use.
type Gate struct {
	latch atomic.Pointer[Latch]
	err   atomic.Pointer[error]
}

// Gated is a session whose connection sends through a Gate.
type Gated interface{ Gate() *Gate }

// Hold makes all responses that are not on their way yet wait for l. It replaces the
// previous latch, so any Fail on account of that one must precede the release of l.
func (g *Gate) Hold(l *Latch) { g.latch.Store(l) }

// Fail closes the gate for good.
func (g *Gate) Fail(err error) { g.err.CompareAndSwap(nil, &err) }

// Latch returns what a response must wait for now, or nil. Check Err afterwards.
func (g *Gate) Latch() *Latch {
	if g == nil {
		return nil
	}
	if l := g.latch.Load(); !l.Released() {
		return l
	}
	return nil
}

// Err returns the argument of the first Fail, or nil.
func (g *Gate) Err() error {
	if g == nil || g.err.Load() == nil {
		return nil
	}
	return *g.err.Load()
}

// Wait blocks until a response may go, or returns why it never may.
func (g *Gate) Wait() error {
	g.Latch().wait()
	return g.Err()
}

// Then is Wait with a callback, which must not block.
func (g *Gate) Then(done func(error)) {
	if l := g.Latch(); l == nil || !l.subscribe(func() { done(g.Err()) }) {
		done(g.Err())
	}
}

// A Latch is an event for which any number of gates wait. Its owner must release it
// once, and within a bounded time, since closing a connection does not end the wait.
type Latch struct {
	released chan struct{}

	mu        sync.Mutex
	callbacks []func() // bounded by the requests in flight
}

// NewLatch returns a latch that is not released.
func NewLatch() *Latch { return &Latch{released: make(chan struct{})} }

// Release ends the waits, and runs the callbacks of Gate.Then. l may be nil.
func (l *Latch) Release() {
	if l == nil {
		return
	}
	l.mu.Lock()
	close(l.released)
	callbacks := l.callbacks
	l.callbacks = nil
	l.mu.Unlock()
	for _, f := range callbacks {
		f()
	}
}

// Released is also true for nil.
func (l *Latch) Released() bool {
	if l == nil {
		return true
	}
	select {
	case <-l.released:
		return true
	default:
		return false
	}
}

func (l *Latch) wait() {
	if l != nil {
		<-l.released
	}
}

// subscribe returns false if l is already released.
func (l *Latch) subscribe(f func()) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Released() {
		return false
	}
	l.callbacks = append(l.callbacks, f)
	return true
}
