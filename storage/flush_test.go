package storage

import (
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A record arrives after the disk has finished, and before the flush reports its result.
func TestFlushVouchesOnlyForWhatItSynced(t *testing.T) {
	f := func(name, lastCall string, flush func(r *diskRig) wire.Offset) {
		t.Run(name, func(t *testing.T) {
			r := newDiskRig(t, false)
			r.journalRecord()
			r.must(r.append(10))
			r.fs.AfterOp(func(op vfs.Op) {
				if op.Kind == lastCall {
					r.fs.AfterOp(nil)
					r.must(r.append(10))
				}
			})
			for _, want := range []wire.Offset{14, 15} {
				end := flush(r)
				progress, _ := r.log.Progress()
				if end != want || r.log.Flushed() > want || progress.durable.End() != want {
					t.Fatalf("reported %d, flushed %d, progress %d; want %d", end, r.log.Flushed(), progress.durable.End(), want)
				}
				requireComplete(t, startReplica(t, r.fs.Crash(vfs.CrashNone)).log, want)
			}
		})
	}

	f("fsync", vfs.OpSync, func(r *diskRig) wire.Offset {
		end, err := r.log.Flush()
		r.must(err)
		return end
	})
	f("syncfs", vfs.OpSyncVolume, func(r *diskRig) wire.Offset {
		ends, _ := r.dir.FlushLogs([]*Log{r.log}, claimAll)
		return ends[0]
	})
	f("journal", vfs.OpSync, func(r *diskRig) wire.Offset {
		ends := make([]wire.Offset, 1)
		r.must(r.maintain())
		r.must(r.dir.Journal().Commit([]*Log{r.log}, ends))
		return ends[0]
	})
}

func TestFullDiskRefusesAppendsWithoutFailingTheLog(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.log.Roll())
	used, _ := r.fs.Usage()
	r.fs.SetCapacity(used + pageSize)
	for range 3 {
		err := r.append(3 * pageSize)
		requireError(t, err, syscall.ENOSPC)
		if !Shortage(err) {
			t.Fatalf("not a shortage: %v", err)
		}
	}
	r.must(r.append(10))
	r.must(r.flush())
	r.fs.SetCapacity(0)
	requireComplete(t, startReplica(t, r.fs.Crash(vfs.CrashNone)).log, 13)
}

// during runs work once, before the next call of a kind on a file whose name ends in suffix.
func (r *diskRig) during(kind, suffix string, work func()) {
	r.fs.BeforeOp(func(op vfs.Op) error {
		if op.Kind == kind && strings.HasSuffix(op.Name, suffix) {
			r.fs.BeforeOp(nil)
			work()
		}
		return nil
	})
}

func TestFlushThatATruncationOvertakesVouchesForNothing(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.append(10, 4000))
	r.during(vfs.OpSyncDir, "", func() { r.must(r.log.Truncate(12)) })
	r.must(r.flush())
	if got := r.log.Flushed(); got != 12 {
		t.Errorf("flushed to %d, want 12", got)
	}
	requireComplete(t, startReplica(t, r.fs.Clone()).log, 12)
}

// The undo replaces the active segment, so a flush that began earlier skips it.
func TestFlushInsideTheUndoOfAnAppend(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.append(10))
	r.fs.Fail("write:.log", 2, syscall.ENOSPC)
	r.during(vfs.OpRemove, logSuffix, func() {
		r.during(vfs.OpTruncate, logSuffix, func() {
			r.must(r.flush())
			if end := startReplica(t, r.fs.Crash(vfs.CrashNone)).log.View().End(); end < 13 {
				t.Errorf("the log ends at %d after a flush to 13", end)
			}
		})
	})
	requireError(t, r.append(10, 4000), ErrDiskFull)
	if got := r.log.Flushed(); got != 13 {
		t.Errorf("flushed to %d, want 13", got)
	}
}

func TestFailedWriteAheadFailsTheFlush(t *testing.T) {
	for nth := 1; nth <= 3; nth++ { // two pieces are started, and the first is awaited
		r := newDiskRig(t, false)
		r.must(r.append(10))
		r.must(r.log.file.Truncate(aheadFrom + 1))
		r.log.active.written.Store(0)
		r.fs.Fail(vfs.OpWriteBack, nth, syscall.EIO)
		requireError(t, r.flush(), ErrSync)
	}
}

func TestSavedHighWatermark(t *testing.T) {
	r := newDiskRig(t, false)
	requireSaved := func(want wire.Offset) {
		t.Helper()
		if got := startReplica(t, r.fs.Crash(vfs.CrashNone)).log.Recovery().Committed; got != want {
			t.Errorf("a start finds the high watermark %d, want %d", got, want)
		}
	}
	progress := func(to wire.Offset) {
		r.must(errorOf(r.dir.SaveProgress(nil, []Progress{{ID: orders3, Committed: to}})))
	}
	r.log.SetHighWatermark(3)
	r.must(r.dir.SavePoints([]Point{mustPoint(t, r.log)}))
	requireSaved(3)
	r.log.SetHighWatermark(3)
	if r.log.Checkpoint(at(1)) != nil {
		t.Error("an unchanged high watermark asks for a checkpoint")
	}
	progress(5)
	requireSaved(5)
	progress(4)
	requireSaved(5)
	r.must(r.dir.TruncateLog(r.log, 8))
	requireSaved(5)
}

func TestCheckpointSyncsItsFolderOnce(t *testing.T) {
	for _, newEpoch := range []bool{false, true} {
		for _, producer := range []wire.ProducerID{0, 7} { // the second needs a snapshot
			disk := vfs.NewMemFS(1)
			l, _ := swapLog(t, disk)
			if newEpoch {
				noError(t, l.SetEpoch(1))
			}
			mustAppend(t, l, 1, maker{value: 3000, producer: producer}.batch(t)) // in a new segment
			_, err := l.Flush()
			noError(t, err)
			syncs := 0
			disk.AfterOp(func(op vfs.Op) {
				if op.Kind == vfs.OpSyncDir {
					syncs++
				}
			})
			if p := mustPoint(t, l); syncs != 1 || (p.Snapshot > 0) != (producer != 0) {
				t.Errorf("new epoch %t, producer %d: %d fsyncs of the folder, snapshot at %d", newEpoch, producer, syncs, p.Snapshot)
			}
			for range 2 { // which have no new file
				mustAppend(t, l, 1, maker{}.batch(t))
				syncs = 0
				if mustPoint(t, l); syncs != 0 {
					t.Errorf("new epoch %t, producer %d: a later checkpoint has synced the folder", newEpoch, producer)
				}
			}
		}
	}
}
