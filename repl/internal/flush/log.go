package flush

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// retryDelay is the pause after a flush ran out of space or descriptors.
const retryDelay = 100 * time.Millisecond

// A Loop is the event loop that owns a Log.
type Loop interface {
	// Iterate makes the loop run, on the calling goroutine if it is idle. round is the
	// time of the caller's round over several logs, or zero.
	Iterate(round mem.Now)
	// TakeFlush reports whether the loop has planned a flush, which the caller must then start.
	TakeFlush() bool
	// AfterIteration does the work that an iteration left for outside the loop, and starts
	// a planned flush that was not taken.
	AfterIteration()
}

// A Log is one log as its directory's scheduler sees it. Only the event loop may
// call its methods, except those that start a planned flush.
type Log struct {
	State

	id        wire.PartitionID
	log       *storage.Log
	scheduler *Scheduler
	guard     *sched.Guard
	loop      Loop
	dirty     dirtyBytes

	// Scheduler.mu guards these.
	merged      *mergedFlush // whose syncfs its flush waits for, or nil
	rounds      int32        // of the journal that its flush is in; the last to finish ends the flush
	awaitsRound bool         // one of them has not begun
	refused     bool         // one of them could not take it, so it must end for the log's own fsync to begin

	extended atomic.Bool  // StartExtension has work
	reached  atomic.Int64 // by those rounds that have finished; Collect clears it

	// The flush goroutine writes result and then sets finished; Collect clears it.
	finished atomic.Bool
	result   result
}

// A result is the outcome of one flush.
type result struct {
	to  wire.Offset // durable below, unless err is set
	err error
}

// Init prepares l for log, which is in the directory of s and must be durable up to its end.
func (l *Log) Init(s *Scheduler, id wire.PartitionID, log *storage.Log, p Policy, guard *sched.Guard, loop Loop) {
	state := NewState(p, sched.PhaseOf(id), log.View().End())
	*l = Log{State: state, id: id, log: log, scheduler: s, guard: guard, loop: loop}
}

// Appended records an append of n bytes that moved the log end to end.
func (l *Log) Appended(end wire.Offset, n int64, now mem.Now) {
	l.appended(end, n, now)
	l.scheduler.writeBack.dirtied(l, n)
}

// Plan is State.Plan, in step with the other logs while their flushes are merged. Instead
// of planning another flush it may extend the running one, so StartExtension must follow.
func (l *Log) Plan(awaited bool, now mem.Now) (due bool, next time.Duration) {
	l.aligned = l.scheduler.aligned(now.Mono)
	if awaited || l.Syncing() {
		l.Withdraw()
	}
	if l.wantsExtension() && l.scheduler.extend(l) {
		l.requestedEnd = l.end
	}
	return l.State.Plan(awaited, now)
}

// Collect takes the result of a finished flush or the progress of an extended one, and reports
// whether that made records durable. For an offline partition it never does.
func (l *Log) Collect(offline bool, now mem.Now) bool {
	finished := l.finished.Load() // first, since all progress precedes it
	if !finished && l.reached.Load() == 0 {
		return false
	}
	to := max(wire.Offset(l.reached.Swap(0)), l.flushed)
	var r result
	if finished {
		r = l.result
		l.finished.Store(false)
	}
	switch {
	case finished && (offline || storage.Shortage(r.err)):
		l.scheduler.disk.NoteFull(r.err, now)
		l.running, l.retryAt = false, now.Mono+retryDelay
		return false
	case offline || r.err != nil:
		return false
	case finished:
		l.done(max(to, r.to))
		l.recordWait(now)
	case l.advance(to):
		l.recordWait(now)
	}
	l.scheduler.writeBack.cleaned(l, l.durable)
	return true
}

func (l *Log) recordWait(now mem.Now) {
	if !l.background {
		l.scheduler.awaited.Record(now.Mono - l.plannedAt)
	}
	l.plannedAt = now.Mono
}

// Reset records that a close or a log edit left the log durable up to its end.
func (l *Log) Reset(end wire.Offset) {
	l.running, l.required, l.deferred = false, 0, wire.OffsetRange{}
	l.end, l.flushed, l.durable = end, end, l.written
	l.scheduler.writeBack.cleaned(l, l.written)
}

// Abandon stops counting an offline log's bytes against the directory's dirty limit.
func (l *Log) Abandon() { l.scheduler.writeBack.cleaned(l, l.dirty.written.Load()) }

// sync flushes the log. It blocks.
func (l *Log) sync() (r result) {
	r.err = l.guard.Run("flush", func() (err error) {
		r.to, err = l.log.Flush()
		return err
	})
	return r
}

// complete hands r to the event loop. The caller must then call Loop.AfterIteration, which
// starts the next flush. round is as for Loop.Iterate.
func (l *Log) complete(r result, round mem.Now) {
	l.scheduler.noteError(r.err)
	if l.finished.Load() {
		panic(fmt.Sprintf("BUG: the flush to offset %d finished before the one to %d was collected", r.to, l.result.to))
	}
	l.result = r
	l.finished.Store(true)
	l.loop.Iterate(round)
}

// noteError fails the directory for the error of a flush, unless that concerns one log or may pass.
func (s *Scheduler) noteError(err error) {
	if err != nil && !errors.Is(err, sched.ErrPanic) && !storage.Shortage(err) {
		s.disk.Fail(err)
	}
}
