package repl

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/flush"
	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A localLog is a partition's log together with its offsets. Its methods keep the
// flush and checkpoint state in step with each change. It knows no roles. The event
// loop owns it.
type localLog struct {
	// Constant.
	name      sched.Name
	dir       *directory
	loop      *eventLoop
	events    *publisher
	count     *replicationCounters
	storage   *storage.Log
	editor    *repair.Editor
	mayRetain func(mem.Now) bool // Partition.mayRetain
	onAppend  func()             // shows appendStart to the directory

	readersBound func(mem.Now) wire.Offset // Partition.readersBound

	settings       *Settings   // in effect; may lag behind Partition.configured
	markedSync     bool        // a marker on disk promises that every counted record is flushed
	offsets        offsets     // as of the last moveOffsets, so without this iteration's appends
	volume         volume      // bytes below the high watermark
	cleanedByAll   wire.Offset // every assigned replica has compacted below
	trimNeedsFlush bool        // a trim reaches beyond the flushed offset

	// Any goroutine may read these.
	appendStart atomic.Int64 // when the running append began, on the monotonic clock; 0: none runs
	stats       logCounters

	flush       flush.Log
	checkpoints checkpoint.Log
}

// view returns the current log, which may be ahead of the published one.
func (l *localLog) view() *storage.View { return l.storage.View() }

// usable reports whether the event loop may touch the log.
func (l *localLog) usable() bool { return l.loop.Err() == nil && !l.editing() }

// editing reports whether an edit owns the log. A settled partition need not ask the editor.
func (l *localLog) editing() bool { return l.loop.withUpkeep && l.editor.OwnsLog() }

// canAppendInline reports whether an append of n bytes is unlikely to block.
func (l *localLog) canAppendInline(n int64) bool {
	return n <= maxInlineAppend && !l.editing() && l.storage.Steady(n) && !l.dir.disk.Slow()
}

func (l *localLog) beginAppend(now mem.Now) {
	l.appendStart.Store(max(int64(now.Mono), 1))
	l.onAppend()
}

func (l *localLog) endAppend() { l.appendStart.Store(0) }

// append appends a leader's batches, which were staged in the producer state up to
// offset end. After a definite error, none of them is in the log. Otherwise the caller
// must pass each to maybeRequireFlush.
func (l *localLog) append(batches []wire.Batch, end wire.Offset, epoch wire.Epoch, now mem.Now) (storage.Appended, error) {
	l.storage.ExpectJournal(l.flush.OftenAwaited())
	l.beginAppend(now)
	at, err := l.storage.Append(batches, epoch, now)
	l.endAppend()
	if err != nil {
		l.storage.Producers().Drop()
		return at, err
	}
	l.storage.Producers().Commit()
	if at.First != l.flush.End() || at.Last+1 != end {
		panic(fmt.Sprintf("BUG: appended offsets %d to %d, staged %d to %d", at.First, at.Last, l.flush.End(), end-1))
	}
	l.flush.Appended(end, at.Bytes, now)
	l.stats.writes.Add(1)
	l.stats.batches.Add(int64(len(batches)))
	l.stats.bytes.Add(at.Bytes)
	return at, nil
}

// appendReplicated appends batches that already have their offsets. deferFrom is that of peer.ReplicaResult.
func (l *localLog) appendReplicated(data []byte, epoch wire.Epoch, deferFrom wire.Offset, now mem.Now) error {
	if len(data) == 0 { // the leader repeats it until the flush begins, even if the deferred batches are compacted away
		l.flush.Require(min(deferFrom, l.flush.End()))
		return nil
	}
	l.flush.RequireDeferred(deferFrom)
	l.storage.ExpectJournal(l.flush.OftenAwaited())
	l.beginAppend(now)
	at, err := l.storage.AppendReplicated(data, epoch)
	l.endAppend()
	if err != nil {
		return err
	}
	l.count.recordsIn.Add(int64(at.Last + 1 - at.First))
	l.flush.Appended(at.Last+1, at.Bytes, now)
	for b := range wire.Batches(data) { // the append has verified them
		l.maybeRequireFlush(b, deferFrom > 0 && b.NextOffset() > deferFrom)
	}
	if at.Rolled {
		l.reportRoll()
	}
	return nil
}

// settleCopies is for a replica that has every committed record. It returns false if a later iteration must try again.
func (l *localLog) settleCopies() bool {
	err := l.storage.SettleCopies()
	if err != nil && !storage.Shortage(err) {
		l.dir.disk.Fail(fmt.Errorf("compaction marker of %v: %w", l.name, err))
	}
	return err == nil
}

// maybeRequireFlush keeps an appended batch from counting as replicated before it is
// flushed, if a coordinator acts on its acknowledgement: it commits a transaction, forgets
// an outcome, or deletes a delayed record.
// With deferred, the coordinator of a transactional batch will call FlushTxn first.
func (l *localLog) maybeRequireFlush(b wire.Batch, deferred bool) {
	switch producer, _, _ := b.RestoreProducer().Producer(); {
	case b.Count() == 0 && producer >= wire.FirstTxnProducer: // it stands for repeats, so the transaction rests on their originals
		l.flush.Require(b.NextOffset())
	case b.Transactional() && mem.Mutant("transaction decided before its flush"):
	case b.Transactional() && !b.Control() && deferred:
		l.flush.Defer(b.BaseOffset(), b.NextOffset())
	case b.Transactional(), producer == wire.ReleaseProducer && !mem.Mutant("release acknowledged before its flush"):
		l.flush.Require(b.NextOffset())
	}
}

// appendFailed returns the client's error if the log is unchanged. Otherwise it
// takes the partition offline, and the directory too unless a shortage was the
// cause, and returns nil.
func (l *localLog) appendFailed(err error, now mem.Now) (refusal error) {
	if refusal = definite(err); refusal != nil {
		l.dir.disk.NoteFull(err, now)
		return refusal
	}
	if !errors.Is(err, storage.ErrInterrupted) {
		l.dir.disk.Fail(fmt.Errorf("append to %v: %w", l.name, err))
	}
	l.loop.Abort(err)
	return nil
}

func (l *localLog) reportRoll() {
	l.events.emit(Event{Kind: SegmentRolled, From: l.view().ActiveBase()})
}

// planFlush is flush.State.Plan, except that no flush starts around a log edit.
func (l *localLog) planFlush(awaited bool, now mem.Now) (due bool, next time.Duration) {
	if l.loop.withUpkeep && l.editor.Scheduled() || l.editing() {
		return false, 0
	}
	awaited = awaited || l.trimNeedsFlush
	if !awaited && !l.flush.Syncing() && l.loop.Closing() { // the close flushes, and must not wait for a syncfs
		return false, 0
	}
	return l.flush.Plan(awaited, now)
}

// collectFlush applies the result of a finished flush, if there is one, and reports whether
// that made records durable.
func (l *localLog) collectFlush(now mem.Now) bool {
	if !l.flush.Collect(l.loop.Err() != nil, now) {
		return false
	}
	l.stats.flushes.Add(1)
	l.checkpoints.Flushed(l.flush.Written())
	return true
}

// moveOffsets brings the offsets up to date. incomplete is as for updateStable.
func (l *localLog) moveOffsets(highWatermark wire.Offset, incomplete bool) {
	old := l.offsets.highWatermark
	l.offsets = l.offsets.after(l.view().Start(), l.flush.Flushed(), l.flush.End(), highWatermark)
	l.updateStable(incomplete)
	if highWatermark > old {
		l.volume.advance(old, l.offsets, l.flush.Written())
		l.checkpoints.HighWatermarkMoved(highWatermark)
	}
}

// restoreOffsets takes the offsets from a log that is flushed to its end. Only here
// can the high watermark fall.
func (l *localLog) restoreOffsets(highWatermark wire.Offset, incomplete bool) {
	v := l.view()
	l.offsets = offsets{}.after(v.Start(), v.End(), v.End(), min(max(highWatermark, v.Start()), v.End()))
	l.updateStable(incomplete)
	l.volume.written = l.flush.Written()
}

// updateStable sets the last stable offset. While the producer state is incomplete
// it stays at the log start, which keeps read_committed consumers, compaction and
// tiering away.
func (l *localLog) updateStable(incomplete bool) {
	l.offsets.stable = l.storage.Stable(l.offsets.highWatermark)
	if incomplete {
		l.offsets.stable = l.offsets.start
	}
}

// edited follows a successful edit, which leaves the whole log durable.
func (l *localLog) edited(incomplete bool) {
	l.flush.Reset(l.view().End())
	l.checkpoints.Edited()
	l.restoreOffsets(l.offsets.highWatermark, incomplete)
}

// maxReplayBytes bounds what a start reads below the recovery points of a directory to rebuild
// the state of producers.
const maxReplayBytes = 128 << 20

// capture leaves a checkpoint for the checkpointer, which asks once per interval.
// It includes the high watermark.
func (l *localLog) capture(interval time.Duration, now mem.Now) {
	if !l.checkpoints.AcceptCapture(l.flush.LargeFlushDue(interval)) {
		return
	}
	l.checkpoints.SetHighWatermark(l.offsets.highWatermark, l.flush.End())
	l.storage.SnapshotAfter(maxReplayBytes / max(l.dir.hosted.Load(), 1))
	l.checkpoints.Capture(now)
}

// maybeConfigure puts new settings into effect and reports whether it did. Leaving
// sync mode has to wait until the sync marker is removed.
func (l *localLog) maybeConfigure(st *Settings) bool {
	if st == l.settings || l.editor.Running() || l.markedSync && st.Flush != Sync {
		return false
	}
	l.settings = st
	l.storage.SetOptions(st.Log)
	l.flush.Configure(st.flushPolicy())
	return true
}

// updateSyncMarker records on disk whether the log runs in sync mode, which lets
// the replica stay trusted through a power cut. The editor must be ready.
func (l *localLog) updateSyncMarker(newest *Settings) {
	want := l.settings.Flush == Sync && newest.Flush == Sync
	if want == l.markedSync {
		return
	}
	work := func() error { return l.storage.MarkSync(want) }
	l.editor.StartJob("change of flush mode", work, func(_ mem.Now, err error) {
		if err == nil {
			l.markedSync = want
		}
	})
}

// close flushes and closes the log, on which no background work may be running.
func (l *localLog) close() (storage.CleanEnd, error) {
	if err := l.checkpoints.SyncReclaimed(); err != nil {
		return storage.CleanEnd{}, err
	}
	l.checkpoints.SetHighWatermark(l.offsets.highWatermark, l.flush.End())
	end, err := l.storage.Close()
	if err == nil {
		l.flush.Reset(l.flush.End())
	}
	return end, err
}
