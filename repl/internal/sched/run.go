package sched

import (
	"log/slog"
	"time"

	"github.com/teralog/teralog/mem"
)

// A Runtime provides time and goroutines to one set of partitions. It is safe
// for concurrent use unless it is manual.
type Runtime struct {
	Wheel *mem.Wheel // all timers; their functions must not block
	Log   *slog.Logger

	clock   *mem.Clock    // nil if manual
	stopped chan struct{} // closed by Stop

	// Only if manual:
	now     mem.Now  // of the last Advance
	spawned []func() // not yet run, oldest first
	task    *Task    // that runs now, or nil
}

// NewRuntime returns a runtime, which is manual if clock is nil.
func NewRuntime(clock *mem.Clock, log *slog.Logger) *Runtime {
	return &Runtime{Wheel: mem.NewWheel(), Log: log, clock: clock, stopped: make(chan struct{})}
}

// Manual reports whether a test or the simulator drives the runtime.
func (r *Runtime) Manual() bool { return r.clock == nil }

// Now returns the current time.
func (r *Runtime) Now() mem.Now {
	if r.Manual() {
		return r.now
	}
	return r.clock.Now()
}

// Mono returns the current time on the monotonic clock.
func (r *Runtime) Mono() time.Duration { return r.Now().Mono }

// Spawn runs f in the background.
func (r *Runtime) Spawn(f func()) {
	if r.Manual() {
		r.spawned = append(r.spawned, f)
		return
	}
	go f()
}

// Advance sets a manual runtime's time and fires the timers that are due.
func (r *Runtime) Advance(now mem.Now) {
	if !r.Manual() {
		panic("BUG: a set with loops is stepped")
	}
	r.now = now
	r.Wheel.Advance(now.Mono)
}

// RunSpawned runs a manual runtime's background work until none is left.
func (r *Runtime) RunSpawned() {
	for len(r.spawned) > 0 {
		f := r.spawned[0]
		r.spawned = r.spawned[1:]
		f()
	}
}

// Task returns what a manual runtime is doing for a partition, or nil.
func (r *Runtime) Task() *Task { return r.task }

// Stop tells the background loops to end. It is called once.
func (r *Runtime) Stop() { close(r.stopped) }

// Stopped returns a channel that Stop closes.
func (r *Runtime) Stopped() <-chan struct{} { return r.stopped }
