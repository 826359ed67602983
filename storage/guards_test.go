package storage

// These tests each meet one guard on an epoch or a commit point, or one rare disk error.

import (
	"fmt"
	"slices"
	"syscall"
	"testing"

	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestCopiedBatchesNeedAFittingEpoch(t *testing.T) {
	r := newDiskRig(t, false)
	requireError(t, errorOf(r.log.AppendReplicated(stampedBatch(12, 1, 10, 0), 3)), ErrMisaligned)
	requireError(t, errorOf(r.log.AppendReplicated(stampedBatch(12, 4, 10, 0), 3)), ErrMisaligned)
	if _, err := r.log.AppendStamped([]wire.Batch{stampedBatch(12, 1, 10, 0)}); err == nil {
		t.Error("epoch 1 follows epoch 2")
	}
}

func TestRepairKeepsToTheEpochHistory(t *testing.T) {
	r := newDiskRig(t, false)
	r.remove(fileAt(0, logSuffix), fileAt(4, logSuffix))
	r.kill()
	r.must(r.openLog())
	w, err := r.log.View().Repair(0)
	r.must(err)
	defer w.Close()
	if missing, epoch, err := w.Missing(); missing != (CorruptRange{0, 4}) || epoch != 0 || err != nil {
		t.Errorf("missing %v of epoch %d, %v; want 0 to 4 of epoch 0", missing, epoch, err)
	}
	diverged := stampedBatch(0, 1, 10, 0)
	requireError(t, w.Supply(diverged), ErrMisaligned)
	if lost, err := w.Salvage([]wire.Batch{diverged}); !slices.Equal(lost, []CorruptRange{{0, 7}}) || err != nil {
		t.Errorf("gave up %v, %v; want 0 to 7", lost, err)
	}
	r.must(w.Finish())
	r.must(r.log.Swap(w.Rewrite))
	v := r.log.View()
	for b := range wire.Batches(mustContents(t, v)) {
		if want := v.EpochBefore(b.NextOffset()); b.LeaderEpoch() != want {
			t.Errorf("offset %d has epoch %d, want %d", b.LastOffset(), b.LeaderEpoch(), want)
		}
	}
}

func TestCorrectEpoch(t *testing.T) {
	r := newDiskRig(t, false)
	r.log.CorrectEpoch(1, 2)
	r.log.CorrectEpoch(1, 8) // the history has a newer one there
	if r.log.EpochsCheckpointed() {
		t.Error("the correction counts as durable before a checkpoint")
	}
	r.must(r.savePoint())
	got := startReplica(t, r.fs.Crash(vfs.CrashNone)).log.epochs.list
	if !slices.Equal(got, []epochStart{{0, 0}, {1, 2}, {2, 4}}) || !r.log.EpochsCheckpointed() {
		t.Errorf("history %v, checkpointed %t", got, r.log.EpochsCheckpointed())
	}
}

func TestLostFirstSegmentWithoutARecoveryPoint(t *testing.T) {
	f := func(wantEnd wire.Offset, lost ...string) {
		t.Helper()
		r := newDiskRig(t, false)
		r.remove(lost...)
		r.kill()
		delete(r.dir.points, orders3)
		r.must(r.openLog())
		if r.log.View().End() != wantEnd || r.log.Trusted() {
			t.Errorf("want an untrusted log that ends at %d: %v", wantEnd, r.log.Recovery())
		}
	}

	f(12, fileAt(0, logSuffix))            // a repair can fill the gap
	f(0, fileAt(0, logSuffix), epochsName) // it could not check the epochs
}

func TestSnapshotBelowTheHighWatermarkStays(t *testing.T) {
	r := newDiskRig(t, false)
	r.log.SetHighWatermark(12)
	for range 4 {
		r.must(r.append(10))
		r.must(r.savePoint())
	}
	r.must(errorOf(r.fs.Stat(segmentName(rigFolder, 12, snapshotSuffix))))
}

func TestTruncationEndsACompaction(t *testing.T) {
	r := newDiskRig(t, false)
	c := r.log.PlanCompaction(CompactOptions{Stable: 12}, at(1))
	defer c.Close()
	r.must(errorOf(c.Step(1 << 20)))
	r.must(r.dir.TruncateLog(r.log, 11))
	requireError(t, errorOf(c.Apply(at(1))), ErrStale)
}

func TestPurgeWaitsUntilATrimIsDurable(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.log.Trim(5))
	if p, err := r.log.PlanPurge(5); p != nil || err != nil {
		t.Errorf("planned %v, %v", p, err)
	}
}

func TestSupersededEpochOnlyRises(t *testing.T) {
	r := newDiskRig(t, false)
	for _, leader := range []wire.Epoch{3, 5, 4} {
		r.must(r.log.PrepareCopy(wire.EmptyBatch(orders3, 12, 14, 2, 1), leader))
	}
	for _, l := range []*Log{r.log, startReplica(t, r.fs.Crash(vfs.CrashNone)).log} {
		if l.SupersededFrom(0, 5) || !l.SupersededFrom(0, 6) {
			t.Errorf("got %+v, want epoch 5", l.superseded)
		}
	}
}

func TestUnreadStopsAtTheStableOffset(t *testing.T) {
	if first, _, err := newDiskRig(t, false).log.View().Unread(1, 2); first != 2 || err != nil {
		t.Errorf("got offset %d, %v; want 2", first, err)
	}
}

func TestRecoveryFailsIfItCannotCutATornTail(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	r.add(1, 200)
	mustFlush(t, r.log)
	noError(t, r.fs.FlipBit(r.log.active.name(logSuffix), 200, 1))
	r.log.release()
	r.fs.Fail("truncate:.log", 0, syscall.EIO)
	requireError(t, errorOf(r.dir.OpenReplica("orders", orders3, smallSegments, true, at(1))), syscall.EIO)
}

// A shortage does not fail the directory, so only the returned error keeps the log unchanged.
func TestEditsStopAtAShortage(t *testing.T) {
	f := func(name string, prepare func(*diskRig), call string, edit func(*diskRig) error) {
		r := newDiskRig(t, false)
		prepare(r)
		r.fs.Fail(call, 1, syscall.EMFILE)
		if err := edit(r); !Shortage(err) || r.log.View().End() != 13 {
			t.Errorf("%s: the log ends at %d after %v", name, r.log.View().End(), err)
		}
	}
	stoppedJournal := func(r *diskRig) {
		r.journalRecord()
		r.dir.Journal().setState(journalStopped)
	}
	failedSave := func(r *diskRig) {
		r.must(r.append(10))
		r.fs.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpSyncDir && op.Name == "/data" {
				r.fs.BeforeOp(nil)
				return syscall.EMFILE
			}
			return nil
		})
		requireError(t, r.savePoint(), ErrNoFiles)
	}
	truncate := func(r *diskRig) error { return r.dir.TruncateLog(r.log, 12) }

	f("truncation, journal", stoppedJournal, vfs.OpSyncDir, truncate)
	f("restart, journal", stoppedJournal, vfs.OpSyncDir, func(r *diskRig) error { return r.dir.RestartLog(r.log, 20, nil) })
	f("truncation, stale point", failedSave, vfs.OpSyncDir, truncate)
}

func TestRestartFailsIfItCannotOpenItsProducers(t *testing.T) {
	r := newDiskRig(t, false)
	r.during(vfs.OpRemove, restartName, func() { r.fs.Fail("open:"+snapshotSuffix, 0, syscall.EMFILE) })
	requireError(t, r.dir.RestartLog(r.log, 20, r.log.ProducersBefore(20)), ErrInterrupted)
}

func TestRewindFailsIfItCannotReadTheTail(t *testing.T) {
	r := newDiskRig(t, false)
	r.fs.Fail("read:4.log", 0, syscall.EIO)
	requireError(t, r.dir.QuarantineTail(r.log.View(), 5), syscall.EIO)
}

// Only the sequence that the truncation carries over tells of producer 8.
func TestTruncationKeepsASequenceOrFails(t *testing.T) {
	retry := maker{producer: 8, seq: 5}.batch(t)
	for _, call := range []string{"open:12.producers", "write:12.producers", "read:.log"} {
		r := newDiskRig(t, false)
		mustAppend(t, r.log, 1, retry)
		rewound := r.log.rewindProducers(12)
		point, err := r.log.pointAt(12)
		r.must(err)
		r.fs.Fail(call, 0, syscall.EIO)
		requireError(t, r.dir.prepareCut(r.log, point, rewound, false), syscall.EIO)
		if call == "read:.log" && !r.log.rewindProducers(12).Empty() {
			t.Error("a sequence is carried over although unread batches may precede it")
		}
		r.fs.Heal()
		r.must(r.dir.TruncateLog(r.log, 12))
		if _, duplicate, err := startReplica(t, r.fs.Crash(vfs.CrashNone)).log.Producers().Stage(retry, 12, at(1)); duplicate || err != nil {
			t.Errorf("the retry: duplicate %t, %v", duplicate, err)
		}
	}
}

// Otherwise a later power cut would repeat the restart, or bring back the old segments.
func TestRestartIsDurableAroundItsCommitFile(t *testing.T) {
	r := newDiskRig(t, false)
	putFile(t, r.fs, rigFolder+"/"+restartName, nil)
	requireDurable := func() {
		if left := unsyncedPaths(r.fs, rigFolder, 0); len(left) > 0 {
			t.Errorf("not durable: %v", left)
		}
	}
	r.during(vfs.OpRemove, restartName, requireDurable)
	r.must(errorOf(r.dir.completeRestart(rigFolder, orders3, 0, nil)))
	requireDurable()
}

// A partition serves nothing while it waits for them.
func TestFsyncsOfARestartDoNotDependOnTheOldLog(t *testing.T) {
	fsyncs := func(use func(*diskRig)) (n int) {
		r := newDiskRig(t, false)
		use(r)
		r.fs.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir {
				n++
			}
			return nil
		})
		r.must(r.dir.RestartLog(r.log, 20, nil))
		return n
	}
	unused := fsyncs(func(*diskRig) {})
	compacted := fsyncs(func(r *diskRig) {
		r.must(r.append(10))
		r.must(r.log.saveCleaned(cleanedState{passes: []cleanedPass{{5, 1}}}))
	})
	if compacted != unused {
		t.Errorf("a restart takes %d fsyncs for a compacted log, and %d for an unused one", compacted, unused)
	}
}

func TestNamesAreDurableBeforeTheFileThatPromisesThem(t *testing.T) {
	f := func(r *diskRig, promise, promised string, work func() error) {
		err := fmt.Errorf("%s was not written", promise)
		r.during(vfs.OpRename, promise+tempSuffix, func() { _, err = r.fs.Crash(vfs.CrashNone).Stat(promised) })
		r.must(work())
		r.must(err)
	}
	r := newDiskRig(t, false)
	r.must(r.append(10))
	r.must(r.commit())
	f(r, runningName, "/data/"+journalNames[1], r.maintain)
	r.must(r.dir.Delete(orders3))
	f(r, manifestName, segmentName(rigFolder, 0, logSuffix), func() error {
		return errorOf(r.dir.Create("orders", orders3, r.options, at(1)))
	})
}

// A key index is built, loaded, merged and queried while one disk call fails.
func TestKeyIndexHidesNoRecordAfterADiskError(t *testing.T) {
	o := Options{SegmentBytes: 4096}
	stopped := vfs.NewMemFS(1)
	l := newTestLog(t, stopped, o)
	for key := range 6 {
		appendKeyed(t, l, fmt.Sprintf("%d=%0300d", key, 0))
		indexAll(t, l.View(), byKey)
	}
	appendKeyed(t, l, "last=value")
	noError(t, l.Roll())
	end := closeLog(t, l)
	var builder keyindex.Builder
	for n, failed := 1, true; failed; n++ {
		disk := stopped.Clone()
		v := reopenClean(t, disk, o, end).View()
		disk.Fail("", n, syscall.EIO)
		if c := v.KeyCandidates(&wire.Filter{Key: []byte("0")}, 0); c.End > 0 && c.Next(0) == nil {
			t.Fatalf("call %d fails: the first record is hidden", n)
		}
		for range 3 {
			v.IndexKeys(&builder, byKey)
		}
		failed = disk.Armed() == 0
		disk.Heal()
		wantNoMiss(t, v)
	}
}

func TestTruncationDoesNotCountAsAFlush(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.append(10, 4000, 4000))
	r.must(r.log.Truncate(14))
	if got := r.log.Flushed(); got != 12 {
		t.Errorf("flushed to %d, want 12", got)
	}
	r.must(r.flush())
	requireComplete(t, startReplica(t, r.fs.Crash(vfs.CrashNone)).log, 14)
}

func TestReclaimWaitsUntilATrimIsDurable(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.log.Trim(7))
	if n, err := r.log.Reclaim(); n != 0 || err != nil {
		t.Errorf("reclaimed %d segments, %v", n, err)
	}
}

func TestTruncationReportsRareErrors(t *testing.T) {
	f := func(to wire.Offset, prepare func(r *diskRig), failing string, nth int) {
		t.Helper()
		r := newDiskRig(t, false)
		prepare(r)
		r.fs.Fail(failing, nth, syscall.EIO)
		requireError(t, r.log.Truncate(to), syscall.EIO)
	}
	reopenWithout := func(names ...string) func(*diskRig) {
		return func(r *diskRig) {
			r.must(r.stop())
			r.remove(names...)
			r.must(r.start())
		}
	}

	f(5, reopenWithout(), "open:4.log", 1)
	f(5, reopenWithout(), "read:00.log", 0) // while it rebuilds the producer state
	f(2, reopenWithout(fileAt(0, logSuffix)), "open:2.log", 1)
	f(5, func(r *diskRig) { r.remove(fileAt(4, offsetSuffix)) }, "read:4.log", 1)
	f(11, func(r *diskRig) {
		r.fs.Fail("truncate:.log", 1, syscall.ENOSPC)
		requireError(t, r.log.Truncate(11), syscall.ENOSPC)
	}, "truncate:.log", 1)
	f(13, func(r *diskRig) { // the cut falls inside a batch, and so below the compacted part
		mustAppend(t, r.log, 1, maker{times: []int64{1, 2}}.batch(t))
		r.must(r.log.saveCleaned(cleanedState{passes: []cleanedPass{{end: 13}}}))
	}, "remove:"+cleanedName, 1)
}

func TestRecoveryReportsEachFailedReadOfASuspectSegment(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.stop())
	r.remove(fileAt(10, offsetSuffix))
	for nth := 1; nth <= 2; nth++ { // for the index, and for the last batch
		stopped := r.fs.Clone()
		r.must(r.openDir())
		end := r.dir.ends[orders3]
		end.HeaderCRC++
		r.dir.ends[orders3] = end
		r.fs.Fail("read:10.log", nth, syscall.EIO)
		requireError(t, r.openLog(), syscall.EIO)
		r.fs = stopped
	}
}

func TestWalkerReportsFailedReadsBeyondItsWindow(t *testing.T) {
	for _, size := range []int{400, 4000} { // the second batch fits the window, or does not
		r := startReplica(t, vfs.NewMemFS(1))
		r.log.SetOptions(Options{})
		noError(t, r.log.Reset(0))
		r.add(1, 500, size)
		w := newWalker(r.log.file, orders3, 0, 0, r.log.tail.Size(), 1024)
		first, err := w.batch()
		noError(t, err)
		w.skip(first)
		r.fs.Fail(vfs.OpRead, 1, syscall.EIO)
		requireError(t, errorOf(w.batch()), syscall.EIO)
		requireError(t, w.readErr, syscall.EIO)
		w.close()
	}
}

func TestOriginThatCannotBeWritten(t *testing.T) {
	for _, call := range []string{vfs.OpOpen, vfs.OpSync} {
		r := newDiskRig(t, false)
		r.dir.origin.births = sameBirth{}
		r.fs.Fail(call, 1, syscall.EIO)
		requireError(t, r.dir.SaveOrigin(), syscall.EIO)
	}
}

type sameBirth struct{}

func (sameBirth) BirthTime(string) (int64, bool) { return 1, true }

func TestTimeLookupRefusesADamagedBatch(t *testing.T) {
	r := newDiskRig(t, false)
	r.must(r.log.Roll())
	mustAppend(t, r.log, 1, maker{times: []int64{2000, 3000}, value: 200}.batch(t))
	r.damage(12, 200)
	_, _, err := r.log.View().FindTime(EventTime, 3000, 14, nil)
	requireError(t, err, wire.ErrCorrupt)
}
