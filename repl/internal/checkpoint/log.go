package checkpoint

import (
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Message asks a partition's event loop for its part of the work.
type Message struct {
	Kind Kind

	// Of Saved:
	point      storage.Point
	generation int64
}

// A Kind says what a Message asks for.
type Kind uint8

// The kinds of messages.
const (
	Retain  Kind = iota + 1 // apply retention, and roll an idle segment
	Capture                 // call Log.Capture
	Saved                   // call Log.Saved
)

// A Loop is the event loop that owns a log.
type Loop interface {
	// Send queues m. It returns false if the queue is full or closed.
	Send(m Message) bool
	// Wake makes the loop run.
	Wake()
	// WakeClosing makes the loop run only if it is waiting to close the log.
	WakeClosing()
	// Closing reports whether the partition is being closed.
	Closing() bool
}

// A Publisher shows a log to other goroutines.
type Publisher interface {
	// LogView returns the published log, and an error if the partition is offline.
	LogView() (*storage.View, error)
	// ReportDamage reports the damage that reads have found since the last call.
	ReportDamage()
}

// A Log is the checkpoint state of one log. Its methods are for the event loop,
// unless they say otherwise.
type Log struct {
	name      sched.Name
	log       *storage.Log
	owner     *Checkpointer
	guard     *sched.Guard
	loop      Loop
	publisher Publisher

	// Shared. The loop fills the two pointers; the side that swaps one out owns its value.
	captured   atomic.Pointer[storage.Checkpoint] // to be fsynced
	obsolete   atomic.Pointer[storage.Doomed]     // segments to be unlinked
	changed    atomic.Bool                        // the log needs another checkpoint
	behind     atomic.Int64                       // bytes flushed since the last one; at least 1 if it is outdated
	trimmed    atomic.Bool                        // the log start is ahead of durableStart
	quiescing  atomic.Bool                        // an edit waits for the checkpointer, which must wake the loop
	generation atomic.Int64                       // recovery points of earlier generations are void
	listed     atomic.Bool                        // it is in the schedule
	progress   progress

	// Guarded by Checkpointer.mu.
	inUse  bool // a checkpoint or an unlink is running; never both
	queued bool // the log is in Checkpointer.unlinkQueue

	postponedUnlink storage.Doomed // a shortage has kept them; older than obsolete

	// Owned by the checkpointer.
	retain      bool  // a Retain message is to be sent
	due         bool  // a Capture message is to be sent
	credit      int64 // towards its turn in dueByVolume
	undelivered bool  // the log has an entry in Checkpointer.points

	// Owned by the event loop.
	durableStart wire.Offset         // the log start that survives a crash
	written      int64               // the argument of the last Flushed
	flushedIn    segmentAndEpoch     // at that call
	postponed    bool                // the last Capture message was skipped
	uncommitted  bool                // the last checkpoint had records above the high watermark
	reclaimed    *storage.Checkpoint // taken back from captured while closing
}

// Init prepares l for a log that was just opened in c's directory. It gets no message before MarkChanged.
func (l *Log) Init(c *Checkpointer, name sched.Name, log *storage.Log, guard *sched.Guard, loop Loop, p Publisher) {
	*l = Log{name: name, log: log, owner: c, guard: guard, loop: loop, publisher: p, durableStart: log.View().Start()}
	l.credit = int64(sched.PhaseOf(name.ID)) * maxBehindPeriods >> 32 // spreads the turns
}

// MarkChanged asks for another checkpoint. Any goroutine may call it.
func (l *Log) MarkChanged() {
	l.changed.Store(true)
	l.enlist()
}

// WantRetain asks for a Retain message at the log's next phase. It is for Config.BeforeRound.
func (l *Log) WantRetain() {
	l.retain = true
	l.enlist()
}

// MarkTrimmed asks for a checkpoint with priority, because the log start has moved.
func (l *Log) MarkTrimmed() {
	l.MarkChanged()
	l.trimmed.Store(true)
}

// DurableStart returns the log start that survives a crash.
func (l *Log) DurableStart() wire.Offset { return l.durableStart }

// SetHighWatermark sets the high watermark of the next recovery point.
func (l *Log) SetHighWatermark(highWatermark, end wire.Offset) {
	l.log.SetHighWatermark(highWatermark)
	l.uncommitted = highWatermark < end
}

// HighWatermarkMoved has the new value saved. If the last checkpoint had uncommitted
// records, another falls due, which can remove more producer snapshots.
func (l *Log) HighWatermarkMoved(to wire.Offset) {
	l.progress.highWatermark.Store(int64(to))
	l.markProgress()
	if l.uncommitted {
		l.uncommitted = false
		l.fallBehind(0)
	}
}

// Captured reports whether a checkpoint awaits the checkpointer. Any goroutine may call it.
func (l *Log) Captured() bool { return l.captured.Load() != nil }

// AcceptCapture decides whether to act on a Capture message. A checkpoint that will
// be cheaper later is postponed, but never twice in a row: trims and the space of
// old segments wait for it.
func (l *Log) AcceptCapture(cheaperLater bool) bool {
	if l.Captured() {
		return false
	}
	l.postponed = cheaperLater && !l.postponed
	return !l.postponed
}

// Capture leaves a checkpoint for the checkpointer. It follows AcceptCapture.
func (l *Log) Capture(now mem.Now) {
	l.changed.Store(false)
	l.catchUp()
	l.captured.Store(l.log.Checkpoint(now))
	l.enlist()
	l.owner.anyCaptured.Store(true)
}

// maxUnlinkBytes is roughly how much of one log is unlinked at a time. It bounds
// how long the other logs wait.
const maxUnlinkBytes = 1 << 30

// Saved handles the message that a recovery point is durable. No crash can bring
// back the segments below its start, so they are handed over for unlinking. Any
// that remain follow with the next recovery point.
func (l *Log) Saved(m Message) {
	if m.generation != l.Generation() {
		return
	}
	l.log.Checkpointed(m.point)
	l.setDurableStart(m.point.Start)
	if l.hasObsolete() {
		l.MarkChanged()
		return
	}
	if segments := l.log.TakeDoomed(maxUnlinkBytes); len(segments) > 0 {
		l.MarkChanged()
		l.obsolete.Store(&segments)
		l.enlist()
		l.owner.anyObsolete.Store(true)
	}
}

func (l *Log) hasObsolete() bool { return l.obsolete.Load() != nil }

func (l *Log) setDurableStart(start wire.Offset) {
	l.durableStart = start
	l.trimmed.Store(start < l.log.View().Start())
}

// Edited records a log edit, which may have moved the log start either way.
func (l *Log) Edited() {
	l.forgetProgress()
	l.setDurableStart(min(l.durableStart, l.log.View().Start()))
}

// Generation counts the calls of Invalidate. Background work compares it to detect
// that the log has been rewritten meanwhile. Any goroutine may call it.
func (l *Log) Generation() int64 { return l.generation.Load() }

// Invalidate voids the recovery points not yet delivered. Any goroutine may call it.
func (l *Log) Invalidate() { l.generation.Add(1) }

// AwaitSave waits for a write of recovery points that may have begun before
// Invalidate. It blocks, so the event loop must not call it.
func (l *Log) AwaitSave() {
	l.owner.saving <- struct{}{}
	<-l.owner.saving
}

// Discard drops a checkpoint that the checkpointer has not started.
func (l *Log) Discard() {
	if c := l.captured.Swap(nil); c != nil {
		c.Discard()
		l.MarkChanged()
	}
}

// InUse reports whether the checkpointer is working on the log's files. Take back
// its work first, with Discard or Reclaim, or it may start right afterwards.
func (l *Log) InUse() bool {
	c := l.owner
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.inUse
}

// Quiesce reports whether the checkpointer has finished with the log. Until
// EndQuiesce, it wakes the loop whenever it finishes something.
func (l *Log) Quiesce() bool {
	l.quiescing.Store(true)
	l.Discard()
	c := l.owner
	c.mu.Lock()
	defer c.mu.Unlock()
	l.leavePostponed()
	c.queueUnlink(l) // the next round may be behind a syncfs
	return !l.hasObsolete() && !l.inUse
}

// EndQuiesce ends the wake-ups that Quiesce asked for.
func (l *Log) EndQuiesce() { l.quiescing.Store(false) }

// Reclaim takes back the work that the checkpointer has not started, before a close.
func (l *Log) Reclaim() {
	l.forgetProgress()
	l.catchUp()
	if c := l.captured.Swap(nil); c != nil {
		l.reclaimed = c
	}
	if segments := l.obsolete.Swap(nil); segments != nil {
		segments.Leave()
	}
	l.owner.mu.Lock()
	defer l.owner.mu.Unlock()
	l.leavePostponed()
}

// SyncReclaimed fsyncs the checkpoint that Reclaim took back, if any. It ignores a
// shortage of space or descriptors.
func (l *Log) SyncReclaimed() error {
	if l.reclaimed == nil {
		return nil
	}
	if _, err := l.reclaimed.Run(); !storage.Shortage(err) {
		return err
	}
	return nil
}
