package storage

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/sim/testenv"
)

func TestJournalRetiresManySegmentsTogether(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, fault func(*journalRig), wantErr error, wantSyncs int) {
		run := func(t *testing.T) {
			r := &journalRig{t: t, fs: NewMemFS(1), acked: map[batchPlace]string{}, written: map[batchPlace]string{}}
			o := testDir("boot")
			o.Level = feature.Journal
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
				r.fs.BeforeOp(func(Op) error { time.Sleep(time.Millisecond); return nil }) // on the fake clock
				j.SyncApart(4)
				r.fs.BeforeOp(nil)
				if syncs := int(r.fs.Count(OpSync)); wantErr == nil && syncs != wantSyncs {
					t.Errorf("got %d fsyncs before Maintain, want %d", syncs, wantSyncs)
				}
			}
			err = j.Maintain()
			const ownSyncs = 2 // of the journal's file, as it grows and gets a new header
			if syncs := int(r.fs.Count(OpSync)) - ownSyncs; !errors.Is(err, wantErr) || err == nil && syncs != wantSyncs {
				t.Errorf("got %v after %d fsyncs of segments, want %v after %d", err, syncs, wantErr, wantSyncs)
			}
			d, err := openJournalDir(r.fs.Crash(CrashNone), "/data", "next")
			r.must(err)
			for n, before := range r.logs {
				l, err := d.OpenReplica("orders", journalID(n), Options{}, true, dirNow)
				r.must(err)
				if got, want := l.View().End(), before.View().End(); got != want {
					t.Fatalf("log %d ends at %d after a power cut, want %d", n, got, want)
				}
			}
		}
		t.Run(name, func(t *testing.T) { testenv.Bubble(t, run) })
	}

	f("no fault", func(*journalRig) {}, nil, 0)
	f("no syncfs", func(r *journalRig) { r.dir.volume = nil }, nil, minSegmentsForSyncfs)
	f("no syncfs, apart", func(r *journalRig) { r.dir.volume = nil }, nil, minSegmentsForSyncfs)
	f("a failed fsync, apart", func(r *journalRig) { r.dir.volume = nil; r.fs.Fail(OpSync, 5, syscall.EIO) }, ErrSync, 0)
	f("another program's error", func(r *journalRig) { r.fs.Fail(OpSyncVolume, 1, ErrElsewhere) }, nil, minSegmentsForSyncfs)
	f("lost pages", func(r *journalRig) { r.fs.Fail(OpSyncVolume, 1, syscall.EIO) }, ErrSync, 0)
	f("an error that an earlier syncfs took", func(r *journalRig) {
		r.fs.Fail(OpSyncVolume, 1, syscall.EIO)
		r.dir.FlushLogs(nil)
	}, ErrSync, 0)
	f("an error that a flush took", func(r *journalRig) {
		r.fs.Fail(OpSync, 1, syscall.EIO)
		if _, err := r.logs[7].Flush(); err == nil {
			r.t.Fatal("the flush succeeded")
		}
	}, ErrSync, 0)
}

func TestMergedFlushWritesLittleAtATime(t *testing.T) {
	const logs, failing = 40, 7
	for _, fault := range []error{nil, syscall.EIO, errors.ErrUnsupported} {
		r := &journalRig{t: t, fs: NewMemFS(1), acked: map[batchPlace]string{}, written: map[batchPlace]string{}}
		var err error
		r.dir, err = OpenDir(r.fs, "/data", testDir("boot"))
		r.must(err)
		var dirty, started, awaited int64
		for n := range logs {
			r.logs = append(r.logs, r.create(n))
			r.append(n, 100<<10)
			dirty += r.logs[n].View().tail.Size()
		}
		r.fs.BeforeOp(func(op Op) error {
			switch {
			case op.Kind != OpWriteBack:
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
		ends, ok := r.dir.FlushLogs(r.logs)
		if fault == nil && awaited != dirty {
			t.Errorf("%d of %d bytes were written before the syncfs", awaited, dirty)
		}
		if _, err := r.logs[failing].Flush(); errors.Is(err, ErrSync) != (fault == syscall.EIO) || ok && ends[failing] >= 0 != (err == nil) {
			t.Errorf("after a write-back with the error %v: ends %v, and the next flush returns %v", fault, ends, err)
		}
	}
}

// A full file's segments are flushed in step with the rounds that fill the other file.
// A power cut between the steps loses nothing, and a failed fsync is not forgotten.
func TestJournalRetiresInShares(t *testing.T) {
	const logs = 8
	f := func(name string, failAt int, wantErr error) {
		t.Run(name, func(t *testing.T) {
			r := &journalRig{t: t, fs: NewMemFS(1), acked: map[batchPlace]string{}, written: map[batchPlace]string{}}
			o := testDir("boot")
			o.Level, o.Journal = feature.Journal, 1<<20
			var err error
			r.dir, err = OpenDir(r.fs, "/data", o)
			r.must(err)
			for n := range logs + 1 {
				r.logs = append(r.logs, r.create(n))
			}
			j := r.dir.Journal()
			round := func(log, size int) {
				r.append(log, size)
				r.commit()
			}
			for range 4 { // both files reach their full size
				for n := range r.logs {
					round(n, 20)
				}
				r.must(j.Maintain())
				j.swapFiles()
				r.must(j.Maintain())
			}
			for n := range logs {
				round(n, minGentleBytes)
			}
			j.swapFiles()

			steps, syncs := 0, 0
			for more := true; more; steps++ {
				round(logs, 16<<10)
				before := syncs
				r.fs.BeforeOp(func(op Op) error {
					if op.Kind != OpSync {
						return nil
					}
					if syncs++; syncs == failAt {
						return syscall.EIO
					}
					return nil
				})
				more = j.SyncShare()
				r.fs.BeforeOp(nil)
				if syncs > before+1 {
					t.Errorf("step %d made %d fsyncs, want at most 1", steps, syncs-before)
				}
				r.must(r.check(r.fs.Crash(CrashNone)))
			}
			if wantErr == nil && (syncs != logs-1 || steps > 16) {
				t.Errorf("got %d fsyncs in %d steps, want %d before the other file is half full", syncs, steps, logs-1)
			}
			if err := j.Maintain(); !errors.Is(err, wantErr) {
				t.Errorf("Maintain: got %v, want %v", err, wantErr)
			}
			r.must(r.check(r.fs.Crash(CrashNone)))
		})
	}
	f("no fault", 0, nil)
	f("a failed fsync", 5, ErrSync)
}
