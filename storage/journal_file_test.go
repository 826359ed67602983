package storage

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/internal/journal"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestJournalRetiresManySegmentsTogether(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, fault func(*journalRig), wantErr error, wantSyncs int) {
		run := func(t *testing.T) {
			r := &journalRig{t: t, fs: vfs.NewMemFS(1), acked: map[batchPlace]string{}, written: map[batchPlace]string{}}
			o := testDir("boot")
			var err error
			r.dir, err = OpenDir(r.fs, "/data", o)
			r.must(err)
			for n := range minSegmentsForSyncfs {
				r.logs = append(r.logs, r.create(n))
			}
			j := r.dir.Journal()
			for range 3 { // the first flushes, the creation of the journal, and a round
				for n := range r.logs {
					r.append(n, 20)
				}
				r.commit()
				r.must(j.Maintain())
			}
			j.swapFiles()
			fault(r)
			r.fs.ResetCounts()
			j.SyncTogether(0)
			if strings.HasSuffix(name, "apart") {
				j.workers = 4
			}
			err = j.Maintain()
			const ownSyncs = 1 // of the journal file's new header
			if syncs := int(r.fs.Count(vfs.OpSync)) - ownSyncs; !errors.Is(err, wantErr) || err == nil && syncs != wantSyncs {
				t.Errorf("got %v after %d fsyncs of segments, want %v after %d", err, syncs, wantErr, wantSyncs)
			}
			d, err := openJournalDir(r.fs.Crash(vfs.CrashNone), "/data", "next")
			r.must(err)
			for n, before := range r.logs {
				l, err := d.OpenReplica("orders", journalID(n), Options{}, true, dirNow)
				r.must(err)
				if got, want := l.View().End(), before.View().End(); got != want {
					t.Fatalf("log %d ends at %d after a power cut, want %d", n, got, want)
				}
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, run) })
	}

	f("no fault", func(*journalRig) {}, nil, 0)
	f("no syncfs", func(r *journalRig) { r.dir.volume = nil }, nil, minSegmentsForSyncfs)
	f("no syncfs, apart", func(r *journalRig) { r.dir.volume = nil }, nil, minSegmentsForSyncfs)
	f("a failed fsync, apart", func(r *journalRig) { r.dir.volume = nil; r.fs.Fail(vfs.OpSync, 5, syscall.EIO) }, ErrSync, 0)
	f("another program's error", func(r *journalRig) { r.fs.Fail(vfs.OpSyncVolume, 1, vfs.ErrElsewhere) }, nil, minSegmentsForSyncfs)
	f("lost pages", func(r *journalRig) { r.fs.Fail(vfs.OpSyncVolume, 1, syscall.EIO) }, ErrSync, 0)
	f("an error that an earlier syncfs took", func(r *journalRig) {
		r.fs.Fail(vfs.OpSyncVolume, 1, syscall.EIO)
		r.dir.FlushLogs(nil, claimAll)
	}, ErrSync, 0)
	f("an error that a flush took", func(r *journalRig) {
		r.fs.Fail(vfs.OpSync, 1, syscall.EIO)
		if _, err := r.logs[7].Flush(); err == nil {
			r.t.Fatal("the flush succeeded")
		}
	}, ErrSync, 0)
}

func TestMergedFlushWritesLittleAtATime(t *testing.T) {
	const logs, failing = 40, 7
	for _, fault := range []error{nil, syscall.EIO, errors.ErrUnsupported} {
		r := &journalRig{t: t, fs: vfs.NewMemFS(1), acked: map[batchPlace]string{}, written: map[batchPlace]string{}}
		var err error
		r.dir, err = OpenDir(r.fs, "/data", testDir("boot"))
		r.must(err)
		var dirty, started, awaited int64
		for n := range logs {
			r.logs = append(r.logs, r.create(n))
			r.append(n, 100<<10)
			dirty += r.logs[n].View().tail.Size()
		}
		r.fs.BeforeOp(func(op vfs.Op) error {
			switch {
			case op.Kind != vfs.OpWriteBack:
			case op.Wait && strings.HasPrefix(op.Name, r.logs[failing].home.path+"/") && fault != nil:
				return fault
			case op.Wait:
				awaited += op.N
			default:
				if started += op.N; started-awaited > maxGentleBytes {
					t.Errorf("%d bytes are in flight", started-awaited)
				}
			}
			return nil
		})
		ends, ok := r.dir.FlushLogs(r.logs, claimAll)
		if fault == nil && awaited != dirty {
			t.Errorf("%d of %d bytes were written before the syncfs", awaited, dirty)
		}
		if _, err := r.logs[failing].Flush(); errors.Is(err, ErrSync) != (fault == syscall.EIO) || ok && ends[failing] >= 0 != (err == nil) {
			t.Errorf("after a write-back with the error %v: ends %v, and the next flush returns %v", fault, ends, err)
		}
	}
}

// A full file's segments are written in step with the rounds that fill the other file. That takes
// no fsync, ends when the other file is half full, and does not forget a failure.
func TestJournalRetiresInShares(t *testing.T) {
	const logs, fileBytes, batchBytes = 8, 16 << 20, 100 << 10
	f := func(name string, fault, wantErr error) {
		t.Run(name, func(t *testing.T) {
			r := newWideJournalRig(t, logs, fileBytes)
			j, round := r.dir.Journal(), func() { r.roundOfAll(batchBytes) }
			for round(); j.spare.size < fileBytes || j.active.size < fileBytes || j.spareFree; round() {
				r.must(j.Maintain())
			}

			dirty, written := extentBytes(unwritten(j.unsynced(j.spare))), int64(0)
			for ; ; round() {
				before := written
				r.fs.BeforeOp(func(op vfs.Op) error {
					if op.Kind == vfs.OpSync {
						t.Errorf("a share waits for an fsync of %s", op.Name)
					}
					if op.Kind != vfs.OpWriteBack || !op.Wait {
						return nil
					}
					written += op.N
					return fault
				})
				more := j.WriteShare()
				r.fs.BeforeOp(nil)
				if written-before > 2*minGentleTotal || more && 2*j.active.used >= fileBytes {
					t.Fatalf("a share of %d bytes, with %d bytes in the other file; more: %t", written-before, j.active.used, more)
				}
				if !more || fault == syscall.EIO && written > 0 {
					break
				}
			}
			if fault == nil && written < dirty/2 {
				t.Errorf("the shares have written %d of %d bytes", written, dirty)
			}
			if err := j.Maintain(); !errors.Is(err, wantErr) {
				t.Errorf("Maintain: got %v, want %v", err, wantErr)
			}
			r.must(r.check(r.fs.Crash(vfs.CrashNone)))
		})
	}
	testenv.Medium(t)
	f("no fault", nil, nil)
	f("no write-back", errors.ErrUnsupported, nil)
	f("a failed write", syscall.EIO, ErrSync)
}

// Each write-back takes as long as the rounds need for a tenth of a file.
func TestSlowWriteBackLeavesTheJournalSpace(t *testing.T) {
	const logs, fileBytes, batchBytes = 8, 16 << 20, 100 << 10
	testenv.Medium(t)
	r := newWideJournalRig(t, logs, fileBytes)
	j := r.dir.Journal()
	for r.roundOfAll(batchBytes); j.spare.size < fileBytes || j.active.size < fileBytes || j.spareFree; r.roundOfAll(batchBytes) {
		r.must(j.Maintain())
	}
	full := j.Stats().Full
	r.fs.AfterOp(func(op vfs.Op) {
		if op.Kind == vfs.OpWriteBack && op.Wait && j.Stats().Full == full {
			r.roundOfAll(batchBytes)
			r.roundOfAll(batchBytes)
		}
	})
	for j.WriteShare() {
		r.roundOfAll(batchBytes)
	}
	r.must(j.Maintain())
	r.fs.AfterOp(nil)
	if got := j.Stats().Full - full; got > 0 {
		t.Errorf("%d flushes have found the journal full", got)
	}
	r.must(r.check(r.fs.Crash(vfs.CrashNone)))
}

// Megabytes of zeros at once would hold up the rounds behind them.
func TestJournalGrowsInShares(t *testing.T) {
	const fileBytes, batchBytes = 16 << 20, 16 << 10
	f := func(name string, fault error) {
		t.Run(name, func(t *testing.T) {
			r := newWideJournalRig(t, 1, fileBytes)
			j, round := r.dir.Journal(), func() { r.roundOfAll(batchBytes) }
			for round(); j.nextSize() < fileBytes; round() {
				r.must(j.Maintain())
			}

			longest := int64(0)
			measure := func(step func()) {
				r.fs.ResetCounts()
				step()
				longest = max(longest, r.fs.CountBytes(vfs.OpWrite))
			}
			for more := true; more; round() {
				if fault != nil && j.shareDue() > 0.5 {
					r.fs.Fail("write:journal", 1, fault)
				}
				measure(func() { more = j.WriteShare() })
			}
			r.must(r.check(r.fs.Crash(vfs.CrashAny)))
			measure(func() { r.must(j.Maintain()) })
			if j.spare.size != fileBytes || fault == nil && longest > maxGentleBytes {
				t.Errorf("the file has %d bytes, of which %d were written at once", j.spare.size, longest)
			}
			r.must(r.check(r.fs.Crash(vfs.CrashNone)))
		})
	}

	f("no fault", nil)
	f("a full disk", syscall.ENOSPC)
}

// A late write would overwrite a round that has reused the file, and a write of zeros could take its error.
func TestMaintenanceWaitsForRunningRound(t *testing.T) {
	const fileBytes = 16 << 20
	f := func(name string, maintain func(*Journal) error) {
		run := func(t *testing.T) {
			r := newWideJournalRig(t, 1, fileBytes)
			j := r.dir.Journal()
			for r.roundOfAll(20); j.active.size < fileBytes/journalGrowth; r.roundOfAll(100 << 10) {
				r.must(j.Maintain())
			}
			r.must(j.Maintain())
			release, results := make(chan struct{}), make(chan error, 2)
			r.holdRound(release, results)
			for j.spareFree { // until the round's file is full
				r.roundOfAll(100 << 10)
			}
			r.fs.ResetCounts()
			go func() { results <- maintain(j) }()
			synctest.Wait()
			if len(results) > 0 || r.fs.Count(vfs.OpWrite) > 0 {
				t.Error("it has not waited for the round")
			}
			close(release)
			r.must(errors.Join(<-results, <-results))
			r.must(r.check(r.fs.Crash(vfs.CrashNone)))
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, run) })
	}

	f("retire", (*Journal).Maintain)
	f("grow", func(j *Journal) error {
		j.WriteShare()
		return nil
	})
	f("remove", func(j *Journal) error {
		j.setState(journalStopped)
		return j.Maintain()
	})
}

// A sector cannot say that an earlier round was unfinished if that lies too far back.
func TestRoundsFarAheadOfAStalledOne(t *testing.T) {
	const fileBytes = 2 * (journal.MaxOverlap + 1) * journal.PageSize
	synctest.Test(t, func(t *testing.T) {
		r := newWideJournalRig(t, 1, fileBytes)
		j := r.dir.Journal()
		for r.roundOfAll(20); j.active.size < fileBytes; r.roundOfAll(100 << 10) {
			r.must(j.Maintain())
		}
		release, result := make(chan struct{}), make(chan error, 1)
		r.holdRound(release, result)
		before := j.Stats().Rounds
		for range journal.MaxOverlap + 2 {
			r.roundOfAll(20)
		}
		if got := j.Stats().Rounds - before; got != journal.MaxOverlap {
			t.Errorf("%d rounds have overtaken it, want %d", got, journal.MaxOverlap)
		}
		err := r.check(r.fs.Crash(vfs.CrashNone))
		close(release)
		r.must(errors.Join(err, <-result))
	})
}

// holdRound starts a round whose write waits until release is closed. It needs a synctest bubble.
func (r *journalRig) holdRound(release <-chan struct{}, result chan<- error) {
	r.append(0, 20)
	r.fs.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite {
			<-release
		}
		return nil
	})
	go func() { result <- r.dir.Journal().Commit(r.logs, make([]wire.Offset, len(r.logs))) }()
	synctest.Wait()
	r.fs.BeforeOp(nil)
}

func newWideJournalRig(t *testing.T, logs int, fileBytes int64) *journalRig {
	r := &journalRig{t: t, fs: vfs.NewMemFS(1), acked: map[batchPlace]string{}, written: map[batchPlace]string{}}
	o := testDir("boot")
	o.Level, o.Journal = MaxLevel, 2*fileBytes
	var err error
	r.dir, err = OpenDir(r.fs, "/data", o)
	r.must(err)
	for n := range logs {
		r.logs = append(r.logs, r.create(n))
	}
	return r
}

func (r *journalRig) roundOfAll(batchBytes int) {
	for n := range r.logs {
		r.append(n, batchBytes)
	}
	r.commit()
}
