package repl

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/flush"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

// signals say why an event loop has to iterate, and whether it has an owner.
type signals uint32

const (
	dueTasks    signals = 1 << iota // the inbox has tasks
	dueResults                      // the cursor has results or a high watermark from the leader
	dueProgress                     // a flush has ended, or a follower's position commits records
	dueUpkeep                       // anything else; see upkeep.go
	dueClose                        // never cleared, so that the loop's own goroutine gets it for good
	owned                           // a goroutine runs the loop, or has been handed it
)

// A handler does the work of an event loop. Partition is the implementation.
type handler interface {
	iterate(due signals, now mem.Now) (flushDue bool)
	afterIteration()
	goOffline(why error)
	quiesce() (idle bool)
	shutDown()
}

// An eventLoop decides which goroutine works on a partition: the loop's owner. A goroutine
// that signals an idle loop becomes its owner. The owner gives the loop up only while no
// signal is set, so none is lost.
//
// Any goroutine may call the methods, unless they say otherwise. The capitalized ones
// implement the Loop interfaces of the internal packages.
type eventLoop struct {
	state    atomic.Uint32 // signals
	flushDue atomic.Bool   // an iteration has planned a flush, which has yet to be started

	// Owner only.
	withUpkeep bool          // this iteration includes the upkeep; between iterations, the last one did
	unsettled  bool          // the next iteration must include the upkeep, even without dueUpkeep
	err        error         // why the partition is offline; never cleared
	timerAt    time.Duration // when timer fires; 0: it is not set
	lastAt     time.Duration // the time of the last iteration
	iterations int64
	tasks      []task // of the running iteration; handled work is removed, so a panic fails only the rest

	rt      *sched.Runtime
	config  *SetConfig
	handler handler
	flush   *flush.Log
	closing atomic.Pointer[wire.Error] // why the inbox is closed; set once

	inbox     inbox
	taskSpace [2][1]task  // the first memory of tasks and of the inbox, beside what else a write touches
	pressure  mem.Breaker // refuses writes while the inbox is nearly full

	guard       *sched.Guard // for the partition's work outside the loop
	onSignal    func()       // set in a manual set
	completions completionQueue
	timer       mem.Timer // calls Wake

	started   sync.Once     // starts the loop's own goroutine
	handed    chan struct{} // passes the loop to that goroutine
	closeWake chan struct{} // wakes it once it keeps the loop for good
	stopped   chan struct{} // closed when it has ended
}

func (l *eventLoop) init(rt *sched.Runtime, c *SetConfig, h handler, guard *sched.Guard, f *flush.Log) {
	*l = eventLoop{
		rt: rt, config: c, handler: h, guard: guard, flush: f,
		withUpkeep: true, unsettled: true,
		handed:    make(chan struct{}, 1),
		closeWake: make(chan struct{}, 1),
		stopped:   make(chan struct{}),
	}
	l.tasks, l.inbox.tasks = l.taskSpace[0][:0], l.taskSpace[1][:0]
	l.timer.F = l.Wake
}

// signal asks for an iteration. If owner is true, the loop was idle and the caller must
// now iterate or hand it off. In a manual set, only step owns the loop.
func (l *eventLoop) signal(due signals) (owner bool) {
	if l.rt.Manual() {
		l.state.Or(uint32(due))
		l.onSignal()
		return false
	}
	old := signals(l.state.Or(uint32(due | owned)))
	if old&dueClose != 0 {
		l.WakeClosing()
	}
	return old&owned == 0
}

// pending returns the signals that no iteration has taken yet.
func (l *eventLoop) pending() signals { return signals(l.state.Load()) &^ owned }

// take clears the signals and returns them, and moves the inbox to l.tasks. Owner only.
func (l *eventLoop) take() signals {
	due := signals(l.state.And(uint32(owned|dueClose))) &^ owned
	if due&(dueTasks|dueClose) != 0 {
		l.tasks = l.inbox.swap(l.tasks)
		due |= l.pending() & dueUpkeep // or a task could overtake an Assign that has returned meanwhile
	}
	return due
}

// iterate runs one iteration for what take has returned. Owner only.
func (l *eventLoop) iterate(due signals, now mem.Now) {
	l.lastAt = now.Mono
	l.iterations++
	if l.handler.iterate(due, now) {
		l.flushDue.Store(true)
	}
	clear(l.tasks) // do not keep the writers' memory alive
	l.tasks = emptied(l.tasks)
}

// release gives up the loop, unless it has been signalled since take. Owner only.
func (l *eventLoop) release() bool { return l.state.CompareAndSwap(uint32(owned), 0) }

// iterateInline runs one iteration, and leaves what arrived meanwhile to the loop's own
// goroutine. The caller must be the owner, and ceases to be.
//
// round is the time of the caller's round over several partitions, or zero to read the clock.
// Tasks and the upkeep always read it.
func (l *eventLoop) iterateInline(round mem.Now) {
	due, now := l.take(), round
	if due&^(dueResults|dueProgress) != 0 || l.unsettled || now.Mono <= l.lastAt {
		now = l.rt.Now()
	}
	l.iterate(due, now)
	if !l.release() {
		l.handOff()
	}
}

// handOff passes ownership from the caller to the loop's own goroutine.
func (l *eventLoop) handOff() {
	l.start()
	l.handed <- struct{}{}
}

// Wake causes an iteration with upkeep on another goroutine. It does not block.
func (l *eventLoop) Wake() {
	if l.signal(dueUpkeep) {
		l.handOff()
	}
}

// Poll causes an iteration with upkeep, on the calling goroutine if the loop is idle.
func (l *eventLoop) Poll() { l.runIfIdle(dueUpkeep) }

func (l *eventLoop) runIfIdle(due signals) {
	if l.signal(due) {
		l.iterateInline(mem.Now{})
		l.AfterIteration()
	}
}

// Iterate causes an iteration for the progress of a flush or a follower, on the calling goroutine
// if the loop is idle. The caller must then call AfterIteration. round is as for iterateInline.
func (l *eventLoop) Iterate(round mem.Now) {
	if l.signal(dueProgress) {
		l.iterateInline(round)
	}
}

// TakeFlush reports whether an iteration has planned a flush, which the caller must then start.
func (l *eventLoop) TakeFlush() bool { return l.flushDue.Load() && l.flushDue.Swap(false) }

// AfterIteration does the work that iterations left for outside the loop.
func (l *eventLoop) AfterIteration() { l.handler.afterIteration() }

// Post runs f in the loop, even if the partition is offline or the inbox is full.
// It returns false, and f never runs, if the partition is closed.
func (l *eventLoop) Post(f func(mem.Now)) bool {
	ok := l.completions.push(f)
	if ok {
		l.Poll()
	}
	return ok
}

// Send queues a message of the checkpointer, like submit.
func (l *eventLoop) Send(m checkpoint.Message) bool { return l.submit(&request{message: m}) }

// submit queues r, and handles it on the calling goroutine if the loop is idle.
// It returns false if the inbox is full or closed.
func (l *eventLoop) submit(r *request) bool {
	ok := l.inbox.push(task{request: r}, 0, l.config)
	if ok {
		l.runIfIdle(dueTasks)
	}
	return ok
}

// setTimer causes an iteration with upkeep at or before at, unless that is 0. A timer that is no
// longer needed is cheaper to leave running, but for an unused partition it would
// start the loop's goroutine. Owner only.
func (l *eventLoop) setTimer(at time.Duration, unused bool, now mem.Now) {
	if l.timerAt <= now.Mono {
		l.timerAt = 0
	}
	switch {
	case at > 0 && (l.timerAt == 0 || at < l.timerAt):
		l.timerAt = at
		l.rt.Wheel.Set(&l.timer, at)
	case at == 0 && l.timerAt > 0 && unused:
		l.stopTimer()
	}
}

// asksForUpkeep reports whether the signals, a task, a deadline or the last iteration do. The timer's own
// signal may come too late, since this iteration sets it anew. Owner only.
func (l *eventLoop) asksForUpkeep(due signals, now mem.Now) bool {
	return l.unsettled || due&(dueUpkeep|dueClose) != 0 || l.timerAt != 0 && l.timerAt <= now.Mono ||
		slices.ContainsFunc(l.tasks, func(t task) bool { return t.request != nil })
}

// stopTimer cancels setTimer. Owner only.
func (l *eventLoop) stopTimer() {
	l.timerAt = 0
	l.rt.Wheel.Stop(&l.timer)
}

// Err returns why the partition is offline, or nil. Owner only.
func (l *eventLoop) Err() error { return l.err }

// Abort takes the partition offline. Owner only.
func (l *eventLoop) Abort(why error) { l.handler.goOffline(why) }

// beginClose refuses new tasks with why. The loop finishes the queued ones and ends.
func (l *eventLoop) beginClose(why *wire.Error) {
	l.closing.CompareAndSwap(nil, why)
	l.inbox.close()
	if !l.rt.Manual() && l.signal(dueClose) {
		l.handOff()
	}
}

// Closing reports whether beginClose was called.
func (l *eventLoop) Closing() bool { return l.closing.Load() != nil }

// WakeClosing wakes a closing loop that waits for background work.
func (l *eventLoop) WakeClosing() {
	select {
	case l.closeWake <- struct{}{}:
	default:
	}
}
