package storage

// Each test here fixes the order of a few steps that are harmless alone.

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A testReplica is one replica in sync mode with segments of 4 KiB, alone on its disk.
type testReplica struct {
	t   *testing.T
	fs  *vfs.MemFS
	dir *Dir
	log *Log
}

var smallSegments = Options{SegmentBytes: 4096}

// startReplica recovers the replica on fs without a reboot, or creates it.
func startReplica(t *testing.T, fs *vfs.MemFS) *testReplica {
	t.Helper()
	o := testDir("one boot")
	o.Level, o.Reserve = MaxLevel, -1
	d, err := OpenDir(fs, "/data", o)
	noError(t, err)
	r := &testReplica{t: t, fs: fs, dir: d}
	if d.Start().Empty {
		r.log, err = d.CreateReplica("orders", orders3, smallSegments, true, true, at(1))
		noError(t, err)
	} else {
		r.open()
	}
	return r
}

func (r *testReplica) open() {
	r.t.Helper()
	l, err := r.dir.OpenReplica("orders", orders3, smallSegments, true, at(1))
	noError(r.t, err)
	r.log = l
}

// afterKill returns the log that a new process would find now.
func (r *testReplica) afterKill() *Log { return startReplica(r.t, r.fs.Clone()).log }

// stampedBatch returns a batch of one record, which is transactional if txn is a producer.
func stampedBatch(offset wire.Offset, e wire.Epoch, valueBytes int, txn wire.ProducerID) wire.Batch {
	w := wire.NewBuilder(wire.BuilderOptions{Topic: orders3.Topic, Partition: orders3.Partition, Producer: txn, Transactional: txn > 0})
	w.Add(1, nil, make([]byte, valueBytes), nil)
	buf, _ := w.Build()
	defer buf.Release()
	b := wire.Batch(bytes.Clone(buf.B))
	b.Stamp(offset, e, 1, false)
	return b
}

// tryAdd appends one record for each size, all in one call.
func (r *testReplica) tryAdd(e wire.Epoch, sizes ...int) error {
	var batches []wire.Batch
	for i, size := range sizes {
		batches = append(batches, stampedBatch(r.log.View().End()+wire.Offset(i), e, size, 0))
	}
	_, err := r.log.AppendReplicated(slices.Concat(batches...), e)
	return err
}

func (r *testReplica) add(e wire.Epoch, sizes ...int) {
	r.t.Helper()
	noError(r.t, r.tryAdd(e, sizes...))
}

func requireError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// requireComplete requires a trusted, undamaged log that ends at end.
func requireComplete(t *testing.T, l *Log, end wire.Offset) {
	t.Helper()
	if v := l.View(); v.End() != end || !l.Trusted() || len(v.Damage()) > 0 {
		t.Fatalf("want a trusted log that ends at %d; trusted %t: %v", end, l.Trusted(), l.Recovery())
	}
}

func TestAppendIsUndoneWhileACheckpointSavesEpochs(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	r.add(1, 10)
	var refusal error
	r.fs.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpRename && strings.HasSuffix(op.To, epochsName) {
			r.fs.BeforeOp(nil)
			r.fs.Fail("write:.log", 2, syscall.ENOSPC)
			refusal = r.tryAdd(2, 3000, 3000)
		}
		return nil
	})
	mustPoint(t, r.log)
	requireError(t, refusal, ErrDiskFull)
}

func TestTruncationLowersAPointWhoseSaveFailed(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	r.add(1, 10)
	noError(t, r.log.Roll())
	r.add(1, 10, 10)
	p, err := r.log.Checkpoint(at(1)).Run()
	noError(t, err)
	r.fs.Fail(vfs.OpSyncDir, 1, syscall.EMFILE)
	requireError(t, r.dir.SavePoints([]Point{p}), ErrNoFiles)
	noError(t, r.dir.TruncateLog(r.log, 1))
	r.add(2, 70, 70, 70, 70)
	mustFlush(t, r.log)
	requireComplete(t, r.afterKill(), 5)
}

func TestRecoveryCorrectsEpochsThatMissedATruncation(t *testing.T) {
	for _, epoch := range []wire.Epoch{2, 3, 4} {
		r := startReplica(t, vfs.NewMemFS(1))
		r.add(1, 10, 10, 10)
		r.add(3, 10)
		noError(t, r.dir.savePoint(r.log))
		r.fs.Fail("write:"+epochsName, 0, syscall.ENOSPC)
		requireError(t, r.dir.TruncateLog(r.log, 1), ErrInterrupted)
		r.log.Close()
		r.open()
		r.add(epoch, 10)
		if l := r.afterKill(); l.View().EpochBefore(2) != epoch {
			t.Errorf("offset 1 has epoch %d, but the history is %v", epoch, l.epochs.list)
		}
	}
}

// A snapshot has the transaction open, and its marker is in a trimmed segment.
func TestTrimmedTransactionStaysCommitted(t *testing.T) {
	f := func(name string, then func(r *testReplica)) {
		r := startReplica(t, vfs.NewMemFS(1))
		_, err := r.log.AppendReplicated(stampedBatch(0, 1, 10, wire.FirstTxnProducer), 1)
		noError(t, err)
		noError(t, r.dir.savePoint(r.log))
		commit := wire.Marker{Producer: wire.FirstTxnProducer, Number: 1, Commit: true}.Batch(orders3, 1)
		commit.Stamp(1, 1, 1, false)
		_, err = r.log.AppendReplicated(commit, 1)
		noError(t, err)
		noError(t, r.log.Roll())
		r.add(1, 10, 10)
		noError(t, r.log.Trim(2))
		then(r)
		if open := r.afterKill().View().OpenTxns(); len(open) > 0 {
			t.Errorf("%s: open after a kill: %v", name, open)
		}
	}

	f("a truncation removes the next snapshot", func(r *testReplica) {
		noError(t, r.dir.savePoint(r.log))
		noError(t, r.dir.TruncateLog(r.log, 3))
	})
	f("the disk has no space for the next snapshot", func(r *testReplica) {
		r.fs.Fail("write:"+snapshotSuffix, 1, syscall.ENOSPC)
		requireError(t, r.dir.savePoint(r.log), syscall.ENOSPC)
	})
}

func TestReclaimKeepsTheSegmentOfTheRecoveryPoint(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	r.add(1, 3000)
	noError(t, r.log.Trim(1))
	c := r.log.Checkpoint(at(1))
	r.add(1, 3000) // rolls
	p, err := c.Run()
	noError(t, err)
	noError(t, r.dir.SavePoints([]Point{p}))
	r.log.Checkpointed(p)
	_, err = r.log.Reclaim()
	noError(t, err)
	requireComplete(t, r.afterKill(), 2)

	noError(t, r.dir.savePoint(r.log))
	if n, err := r.log.Reclaim(); n != 1 || err != nil {
		t.Errorf("reclaimed %d segments after the next point, want 1: %v", n, err)
	}
}

func TestRefusedWriteStaysOutAfterAPowerCut(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	r.fs.Fail("write:.log", 1, vfs.ShortWrite{N: 500, Err: syscall.ENOSPC})
	requireError(t, r.tryAdd(1, 10, 1000), ErrDiskFull)
	for _, disk := range r.fs.Crashes(50) {
		requireComplete(t, startReplica(t, disk).log, 0)
	}
}

// compact runs a pass if one is due, with tombstones that expire in their second pass.
func (r *testReplica) compact(stable wire.Offset) (ran bool) {
	r.t.Helper()
	c := r.log.PlanCompaction(CompactOptions{Stable: stable, CleanedByAll: stable}, at(1))
	if c == nil {
		return false
	}
	defer c.Close()
	for done := false; !done; {
		_, err := c.Step(1 << 20)
		noError(r.t, err)
		done, err = c.Apply(at(1))
		noError(r.t, err)
	}
	return true
}

func TestCompactionWaitsUntilATrimIsDurable(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	abort := wire.Marker{Producer: wire.FirstTxnProducer, Number: 1}.Batch(orders3, 1)
	mustAppend(t, r.log, 1, stampedBatch(0, 0, 10, wire.FirstTxnProducer), abort)
	noError(t, r.log.Roll())
	r.add(1, 3000, 3000)
	noError(t, r.dir.savePoint(r.log))
	noError(t, r.log.Trim(2))
	r.compact(4)
	if v := r.afterKill().View(); v.Start() != 0 || len(v.Aborted(nil, 0, 1)) != 1 {
		t.Errorf("after a kill the log starts at %d, with the aborted transactions %v", v.Start(), v.Aborted(nil, 0, 1))
	}
	if next := r.log.NextCompaction(CompactOptions{}, at(1)); next != 1 {
		t.Errorf("the next attempt is due at %d, not at once", next)
	}
	noError(t, r.dir.savePoint(r.log))
	if !r.compact(4) {
		t.Error("no pass follows the recovery point")
	}
}

// All batches that the log remembers of a producer are uncommitted, and are then truncated.
func TestCompactionKeepsTheLastCommittedSequence(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	committed := maker{producer: 7}.batch(t)
	mustAppend(t, r.log, 1, committed, maker{}.batch(t))
	noError(t, r.log.Roll())
	for n := range int32(6) {
		mustAppend(t, r.log, 1, maker{producer: 7, seq: 1 + n}.batch(t))
	}
	noError(t, r.dir.savePoint(r.log))
	if !r.compact(2) {
		t.Fatal("no pass is due")
	}
	noError(t, r.dir.TruncateLog(r.log, 2))
	if _, _, err := r.afterKill().Producers().Stage(maker{producer: 7, seq: 1}.batch(t), 2, at(1)); err != nil {
		t.Errorf("the producer cannot send its truncated batch again: %v", err)
	}
}

func TestConcurrentUsesOfTheReserveAddUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := vfs.NewMemFS(1)
		d := mustOpenDir(t, fs, "one boot")
		fs.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpTruncate {
				fs.BeforeOp(nil)
				go d.Relieve()
				synctest.Wait()
			}
			return nil
		})
		d.Relieve()
		synctest.Wait()
		if left, err := d.Reserved(); left != (reserveSteps-2)*pageSize || err != nil {
			t.Errorf("%d of %d steps are left after two uses: %v", left/pageSize, reserveSteps, err)
		}
	})
}

// syncSeal makes the first segment and its index trailers durable, but no name in the folder.
func (r *testReplica) syncSeal() {
	noError(r.t, r.log.sealed[0].sync())
	noError(r.t, r.log.sealed[0].syncIndexes())
}

// A power cut keeps the trailers of a roll and loses its new segment. The next start has no
// space to replace the indexes, and is then killed.
func TestLostRollLeavesNoTrailers(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	r.add(1, 10)
	noError(t, r.dir.savePoint(r.log))
	noError(t, r.log.Roll())
	r.syncSeal()
	disk := r.fs.Crash(vfs.CrashNone)
	disk.Fail("write:"+offsetSuffix, 0, syscall.ENOSPC)
	r = startReplica(t, disk)
	requireComplete(t, r.log, 1)
	noError(t, r.dir.Recovered())
	requireComplete(t, r.afterKill(), 1)
}

func TestEmptySegmentOfARefusedAppendIsNoLoss(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	r.add(1, 10)
	noError(t, r.dir.savePoint(r.log))
	r.fs.Fail("write:.log", 1, syscall.ENOSPC)
	requireError(t, r.tryAdd(1, 3000, 3000), ErrDiskFull)
	r.add(1, 10, 10)
	noError(t, r.log.Roll())
	r.syncSeal()
	for _, disk := range r.fs.Crashes(50) {
		requireComplete(t, startReplica(t, disk).log, 3)
	}
}

func TestResumedRestartIsAtomic(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	r.add(1, 3000, 3000)
	noError(t, r.dir.savePoint(r.log))
	r.fs.Fail(vfs.OpSyncDir, 1, syscall.EMFILE)
	requireError(t, r.dir.RestartLog(r.log, 9, nil), ErrInterrupted)
	r.log.Close()
	r.fs.AfterOp(func(op vfs.Op) {
		if op.Kind != vfs.OpRemove || !strings.HasSuffix(op.Name, logSuffix) {
			return
		}
		for what, disk := range r.fs.Crashes(10) {
			if l := startReplica(t, disk).log; l.View().Start() != 9 {
				t.Fatalf("after a power cut that %s: %v", what, l.Recovery())
			}
		}
	})
	r.open()
}

func TestTruncationAfterAnUnsavedTrimKeepsAborts(t *testing.T) {
	r := startReplica(t, vfs.NewMemFS(1))
	abort := wire.Marker{Producer: wire.FirstTxnProducer, Number: 1}.Batch(orders3, 1)
	mustAppend(t, r.log, 1, stampedBatch(0, 0, 10, wire.FirstTxnProducer), abort)
	noError(t, r.log.Roll())
	r.add(1, 10, 10)
	noError(t, r.dir.savePoint(r.log))
	noError(t, r.log.Trim(2))
	noError(t, r.dir.TruncateLog(r.log, 3))
	if v := r.afterKill().View(); v.Start() == 0 && len(v.Aborted(nil, 0, 1)) == 0 {
		t.Error("after a kill the aborted record is back, and counts as committed")
	}
}
