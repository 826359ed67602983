package sched

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"sync/atomic"
)

// ErrPanic marks a recovered panic. It is the fault of one partition, not of its disk.
var ErrPanic = errors.New("internal error in a partition task")

// A Guard confines panics in background work to one partition. It is safe for
// concurrent use.
type Guard struct {
	rt    *Runtime
	name  Name
	wake  func()                // wakes the partition's event loop
	first atomic.Pointer[error] // set once
}

// NewGuard returns a guard that calls wake after each panic.
func NewGuard(rt *Runtime, name Name, wake func()) *Guard {
	return &Guard{rt: rt, name: name, wake: wake}
}

// Run calls work. If that panics, the error wraps ErrPanic, and the event loop
// is woken to find the panic in Err and take the partition offline.
func (g *Guard) Run(what string, work func() error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			why := g.LogPanic(what, v)
			g.first.CompareAndSwap(nil, &why)
			g.wake()
			err = fmt.Errorf("%w: %w", ErrPanic, why)
		}
	}()
	if g.rt.Manual() {
		defer g.Enter(what)()
	}
	return work()
}

// A Task is one iteration of a partition's event loop, or one call of its Guard.Run.
type Task struct {
	Name
	What string
}

// Enter makes a new task the current one of a manual runtime, until leave is called.
func (g *Guard) Enter(what string) (leave func()) {
	outer := g.rt.task
	g.rt.task = &Task{g.name, what}
	return func() { g.rt.task = outer }
}

// Err returns the first panic that Run recovered, or nil.
func (g *Guard) Err() error {
	if err := g.first.Load(); err != nil {
		return *err
	}
	return nil
}

// LogPanic logs the recovered value v with the stack, and returns it as an error.
func (g *Guard) LogPanic(what string, v any) error {
	why := fmt.Errorf("panic: %v", v)
	g.rt.Log.Error("panic in a partition's "+what, "topic", g.name.Topic, "part", g.name.ID.Partition,
		"err", why, slog.String("stack", string(debug.Stack())))
	return why
}
