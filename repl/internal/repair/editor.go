package repair

import (
	"errors"
	"fmt"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// An Edit removes or skips records.
type Edit struct {
	Work func() error // runs on a worker, which owns the log
	Done func()       // runs in the loop after success
}

// An Editor runs one job at a time on a log: an Edit, or other disk work that
// leaves the log with the event loop. Its methods are for the loop, except WithLog.
type Editor struct {
	target  *Target
	workers *sched.Pool

	scheduled *Edit                  // not yet started, or nil
	running   bool                   // a job's result has not reached the loop
	ownsLog   bool                   // that job is an edit, so the loop must not touch the log
	retryAt   time.Duration          // after a failure, no job starts before
	deferred  []func(mem.Now, error) // calls of WithLog that wait for the edit
}

// NewEditor returns an idle editor.
func NewEditor(t *Target, workers *sched.Pool) *Editor { return &Editor{target: t, workers: workers} }

// Running reports whether a job is running.
func (e *Editor) Running() bool { return e.running }

// OwnsLog reports whether an edit is running. The loop must not touch the log then.
func (e *Editor) OwnsLog() bool { return e.ownsLog }

// Ready reports whether a job may start.
func (e *Editor) Ready(now mem.Now) bool { return !e.running && e.retryAt <= now.Mono }

// Idle reports whether no job runs, is scheduled or waits for the end of a pause.
func (e *Editor) Idle(now mem.Now) bool { return e.Ready(now) && e.scheduled == nil }

// Deadline returns when the pause after the last failure ends.
func (e *Editor) Deadline() time.Duration { return e.retryAt }

// Schedule makes edit the next one. The loop must plan no flush until it has ended.
func (e *Editor) Schedule(edit Edit) { e.scheduled = &edit }

// Scheduled reports whether an edit is waiting to start.
func (e *Editor) Scheduled() bool { return e.scheduled != nil }

// Cancel drops an edit that has not started.
func (e *Editor) Cancel() {
	e.scheduled = nil
	e.target.Checkpoints.EndQuiesce()
}

// Quiesce reports whether the scheduled edit may start. If not, the end of the
// flush or checkpoint that prevents it wakes the loop.
func (e *Editor) Quiesce(flushing bool) bool { return e.target.Checkpoints.Quiesce() && !flushing }

// StartEdit hands the log to the scheduled edit. It follows Ready and Quiesce.
// returned runs in the loop as soon as that owns the log again. edited says that
// the edit succeeded and the partition is online.
func (e *Editor) StartEdit(returned func(edited bool)) {
	t, edit := e.target, e.scheduled
	e.scheduled, e.ownsLog = nil, true
	t.Checkpoints.EndQuiesce()
	t.Checkpoints.Invalidate()
	work := func() error {
		t.Checkpoints.AwaitSave()
		return edit.Work()
	}
	e.StartJob("truncation", work, func(now mem.Now, err error) {
		e.ownsLog = false
		t.Checkpoints.MarkChanged()
		online := t.Loop.Err() == nil
		returned(online && err == nil)
		switch {
		case !online:
		case err == nil:
			edit.Done()
		case !harmless(err):
			t.Loop.Abort(err)
		}
		e.RunDeferred(now)
	})
}

// StartJob runs work on a worker, then done in the loop. It follows Ready. An
// error that is neither harmless nor an interruption fails the directory.
func (e *Editor) StartJob(what string, work func() error, done func(now mem.Now, err error)) {
	t := e.target
	e.running = true
	e.workers.Submit(func() {
		err := t.Disk.Err()
		if err == nil {
			err = t.Guard.Run(what, work)
		}
		if err != nil && !errors.Is(err, sched.ErrPanic) && !errors.Is(err, storage.ErrInterrupted) && !harmless(err) {
			t.Disk.Fail(fmt.Errorf("%s of %v: %w", what, t.Name, err))
		}
		t.Loop.Post(func(now mem.Now) {
			e.running = false
			if err != nil {
				e.retryAt = now.Mono + disk.ShortageRetry
			}
			done(now, err)
		})
	})
}

// harmless reports whether a failed job left the log as it was.
func harmless(err error) bool {
	return storage.Shortage(err) || errors.Is(err, wire.ErrCorrupt) && !errors.Is(err, storage.ErrBroken)
}

// WithLog runs f in the event loop once no edit owns the log. If err is not nil,
// the partition is offline and f must not touch the log. WithLog returns false, and
// f never runs, if the loop is closed. Any goroutine may call it.
func (e *Editor) WithLog(f func(now mem.Now, err error)) bool {
	return e.target.Loop.Post(func(now mem.Now) {
		if e.ownsLog && e.target.Loop.Err() == nil {
			e.deferred = append(e.deferred, f)
			return
		}
		f(now, e.target.Loop.Err())
	})
}

// RunDeferred makes the waiting calls of WithLog. The loop calls it on going
// offline, because the edit may never return.
func (e *Editor) RunDeferred(now mem.Now) {
	for len(e.deferred) > 0 {
		f := e.deferred[0]
		e.deferred = e.deferred[1:]
		f(now, e.target.Loop.Err())
	}
}
