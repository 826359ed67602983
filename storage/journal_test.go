package storage

import (
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const journaledSegment = "/data/topics/orders/partition-0000/00000000000000000000.log"

func removeJournal(m *vfs.MemFS) error { return removeSynced(m, "/data", journalNames[:]...) }

// damageJournal reports whether a start after a power cut and harm finds damage, and
// whether the first replica is trusted even after one more power cut.
func damageJournal(t *testing.T, harm func(*vfs.MemFS) error) (damaged, trusted bool) {
	r := newJournalRig(t)
	m := r.fs.Crash(vfs.CrashNone)
	r.must(harm(m))
	problems, err := VerifyPath(io.Discard, m, "/data")
	r.must(err)
	d, err := openJournalDir(m, "/data", "second")
	r.must(err)
	damaged = d.Journal().Stats().Damage != nil
	if damaged && problems == 0 {
		t.Error("VerifyPath misses the damage")
	}
	d, err = openJournalDir(m.Crash(vfs.CrashNone), "/data", "third")
	r.must(err)
	l, err := d.OpenReplica("orders", journalID(0), Options{}, true, dirNow)
	r.must(err)
	return damaged, l.Trusted()
}

func TestJournalDamage(t *testing.T) {
	const name = "/data/journal-0" // its second and third page hold a round each
	flip := func(at int64) func(*vfs.MemFS) error {
		return func(m *vfs.MemFS) error { return m.FlipBit(name, at, 1) }
	}
	loseSector := func(at int) func(*vfs.MemFS) error {
		return func(m *vfs.MemFS) error {
			b := fileBytes(t, m, name)
			clear(b[at:][:512])
			return writeSynced(m, name, vfs.ReadWrite, b)
		}
	}
	shorten := func(name string, size int) func(*vfs.MemFS) error {
		return func(m *vfs.MemFS) error { return writeSynced(m, name, vfs.ReadWrite, fileBytes(t, m, name)[:size]) }
	}
	for _, c := range []struct {
		name             string
		harm             func(*vfs.MemFS) error
		damaged, trusted bool
	}{
		{"intact", func(*vfs.MemFS) error { return nil }, false, true},
		{"torn last round", loseSector(2*pageSize + 512), false, true},
		{"hole in an earlier round", loseSector(pageSize + 512), true, false},
		{"bit in the last round", flip(2*pageSize + 100), true, false},
		{"bit in the header", flip(30), true, false},
		{"short file", shorten(name, 2*pageSize), true, false},
		{"one file missing", func(m *vfs.MemFS) error { return m.Remove(name) }, true, false},
		{"both missing", removeJournal, true, false},
		{"segment ends before its entries", shorten(journaledSegment, 0), false, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if damaged, trusted := damageJournal(t, c.harm); damaged != c.damaged || trusted != c.trusted {
				t.Errorf("got damaged %t, trusted %t; want %t, %t", damaged, trusted, c.damaged, c.trusted)
			}
		})
	}
}

func TestDumpIncludesJournal(t *testing.T) {
	r := newJournalRig(t)
	for _, name := range []string{"/", "/data", "/data/topics/orders", journaledSegment} {
		var got, want strings.Builder
		r.must(Dump(&want, r.fs, name, DumpOptions{Records: true}))
		r.must(Dump(&got, r.fs.Crash(vfs.CrashGrownZero), name, DumpOptions{Records: true}))
		r.must(Dump(&got, r.fs.Crash(vfs.CrashNone), name, DumpOptions{Records: true}))
		if got.String() != want.String()+want.String() {
			t.Errorf("%s after two kinds of power cut:\n%s\nwant twice:\n%s", name, &got, &want)
		}
	}
}

func TestJournalFailureIsFinal(t *testing.T) {
	for _, op := range []string{"sync:journal", "write:journal", "sync:.log"} {
		t.Run(op, func(t *testing.T) {
			r := newJournalRig(t)
			r.round() // fills the first file
			r.append(0, 20)
			r.fs.Fail(op, 1, syscall.EIO)
			j, ends := r.dir.Journal(), make([]wire.Offset, 2)
			first := errors.Join(j.Commit(r.logs, ends), j.Maintain())
			if again := j.Commit(r.logs, ends); !errors.Is(first, ErrSync) || !errors.Is(again, ErrSync) {
				t.Errorf("got %v and then %v, want failed fsyncs", first, again)
			}
			restarted := r.fs.Clone() // its cache shows the lost pages
			_, err := openJournalDir(restarted, "/data", "boot")
			r.must(err)
			r.must(r.check(restarted.Crash(vfs.CrashNone)))
		})
	}
}

func TestJournalGrowsToItsLimit(t *testing.T) {
	for _, c := range []struct {
		name        string
		limit, want int64
	}{
		{"turned off", -1, 0},
		{"limited", 600 << 10, 600 << 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &journalRig{t: t, fs: vfs.NewMemFS(1), acked: map[batchPlace]string{}, written: map[batchPlace]string{}}
			o := testDir("boot")
			o.Journal = c.limit
			var err error
			r.dir, err = OpenDir(r.fs, "/data", o)
			r.must(err)
			r.logs = []*Log{r.create(0)}
			for range 8 {
				r.append(0, 100<<10)
				r.commit()
				r.crashAfterEachOp(r.fs)
				r.must(r.dir.Journal().Maintain())
				r.fs.AfterOp(nil)
			}
			r.must(r.failed)
			var got int64
			for _, name := range journalNames {
				e, _ := r.fs.Stat("/data/" + name)
				got += e.Size
			}
			if got != c.want {
				t.Errorf("the journal has %d bytes, want %d", got, c.want)
			}
		})
	}
}

func TestRefusedWriteIsCutDurablyBeforeTheNextCommit(t *testing.T) {
	r := newJournalRig(t)
	r.fs.Fail("write:.log", 1, vfs.ShortWrite{N: 500, Err: syscall.ENOSPC})
	refused := maker{id: journalID(0), value: 900}.batch(t)
	if _, err := r.logs[0].Append([]wire.Batch{refused}, 0, dirNow); !errors.Is(err, ErrDiskFull) {
		t.Fatalf("got %v, want a full disk", err)
	}
	if got := r.fs.Unsynced(journaledSegment); len(got) > 0 {
		t.Errorf("a power cut can bring the refused bytes back into %v", got)
	}
	r.round()
	if _, ok := r.dir.Journal().Accepts(r.logs[0]); !ok {
		t.Error("the log does not return to the journal")
	}
}

func TestKeptJournalIsJudgedByNextStart(t *testing.T) {
	damaged, trusted := damageJournal(t, func(m *vfs.MemFS) error {
		if err := m.FlipBit("/data/journal-0", 2*pageSize+100, 1); err != nil {
			return err
		}
		o := testDir("offline command")
		o.KeepJournal = true
		d, err := OpenDir(m, "/data", o)
		if err != nil {
			return err
		}
		if _, err := d.Open("orders", journalID(0), Options{}, dirNow); !errors.Is(err, errJournalKept) {
			t.Errorf("opening a partition: got %v, want %v", err, errJournalKept)
		}
		return d.Abandon()
	})
	if !damaged || trusted {
		t.Errorf("got damaged %t, trusted %t; want true, false", damaged, trusted)
	}
}

func TestOrphanedCopyLeavesJournalAlone(t *testing.T) {
	const stray = "/data/topics/orders/copy"
	r := newJournalRig(t)
	manifest := fileBytes(t, r.fs, r.logs[0].home.path+"/"+manifestName)
	r.must(r.fs.Mkdir(stray))
	r.must(writeSynced(r.fs, stray+"/"+manifestName, vfs.Create, manifest))
	r.must(r.dir.Orphan(stray))
	if r.dir.Journal().WipeDue() {
		t.Error("the entries of the open log were erased")
	}
}

// Whatever changes one log's segments syncs no other log, and leaves the journal's files alone.
func TestChangesWaitForNoOtherLog(t *testing.T) {
	for _, name := range []string{"truncation", "truncation in place", "rewind", "restart", "retention", "purge", "deletion", "quarantine"} {
		r := newJournalRig(t)
		r.watchChange = func(op vfs.Op) {
			if op.Kind == vfs.OpSyncVolume || op.Kind == vfs.OpSync && (strings.HasPrefix(op.Name, r.logs[1].home.path) || strings.HasPrefix(op.Name, "/data/journal")) {
				t.Errorf("%s: %s of %s", name, op.Kind, op.Name)
			}
		}
		journalScenarios[name](r)
		r.must(r.failed)
	}
}

// A later round may reach the disk without an earlier one, and is acknowledged by itself.
func TestRoundsFinishInAnyOrder(t *testing.T) {
	r := newJournalRig(t)
	r.rounds(1) // begins a file
	r.append(0, 20)
	r.fs.BeforeOp(func(op vfs.Op) error {
		if op.Kind != vfs.OpWrite || !strings.Contains(op.Name, "journal") {
			return nil
		}
		r.fs.BeforeOp(nil)
		r.crashAfterEachOp(r.fs)
		r.round()
		r.must(r.check(r.fs.Crash(vfs.CrashNone)))
		return nil
	})
	before := r.dir.Journal().Stats().Rounds
	r.commit()
	r.must(r.failed)
	if got := r.dir.Journal().Stats().Rounds - before; got != 2 {
		t.Errorf("got %d rounds, want 2", got)
	}
}

// Linux reports a write error once to each descriptor, and any fsync may be the one that meets it.
func TestOverlappingRoundsBothSeeAnError(t *testing.T) {
	r := newJournalRig(t)
	r.rounds(1)
	r.append(0, 20)
	r.append(1, 20)
	commit := func(log int) error { return r.dir.Journal().Commit(r.logs[log:log+1], make([]wire.Offset, 1)) }
	var second error
	r.fs.AfterOp(func(op vfs.Op) {
		if op.Kind == vfs.OpWrite && strings.Contains(op.Name, "journal") {
			r.fs.AfterOp(nil)
			r.fs.Fail("sync:journal", 1, syscall.EIO)
			second = commit(1)
		}
	})
	if first := commit(0); !errors.Is(first, ErrSync) || !errors.Is(second, ErrSync) {
		t.Errorf("got %v and %v, want two failed fsyncs", first, second)
	}
}

func TestJournalOutlivesAStartThatCannotReadAManifest(t *testing.T) {
	for _, errno := range []syscall.Errno{syscall.EMFILE, syscall.EACCES} {
		r := newJournalRig(t)
		disk := r.fs.Crash(vfs.CrashNone)
		disk.Fail("open:"+manifestName, 1, errno)
		_, err := openJournalDir(disk, "/data", "next boot")
		requireError(t, err, errno)
		noError(t, r.check(disk.Clone()))
	}
}

func TestBadSectorInAManifestDoesNotStopTheDirectory(t *testing.T) {
	// afterward returns the log that is found once the manifest can be read again.
	afterward := func(r *diskRig) *Log {
		r.journalRecord()
		r.fs = r.fs.Crash(vfs.CrashNone)
		r.fs.Fail("read:"+manifestName, 0, syscall.EIO)
		noError(t, r.openDir())
		requireError(t, r.dir.Partitions()[0].Err, syscall.EIO)
		r.fs = r.fs.Crash(vfs.CrashNone)
		noError(t, r.start())
		return r.log
	}
	requireComplete(t, afterward(newDiskRig(t, false)), 13)

	r := newDiskRig(t, false)
	noError(t, r.log.Roll())
	if l := afterward(r); l.Trusted() { // an empty segment does not identify its partition
		t.Errorf("the replica is trusted without its journal: %v", l.Recovery())
	}
}

func TestOldFenceThatComesBackIsHarmless(t *testing.T) {
	r := newJournalRig(t)
	r.removing(2, 3, func() error { return r.dir.TruncateLog(r.logs[0], 2) })
	old := fenceName(r.dir.Journal().fence(journalID(0)))
	r.must(r.dir.Abandon())
	var err error
	r.dir, err = openJournalDir(r.fs, "/data", "boot")
	r.must(err)
	r.openAgain(0)
	r.openAgain(1)
	r.rounds(2)
	r.must(r.logs[0].home.setMarker(old, true))
	r.must(r.check(r.fs.Crash(vfs.CrashNone)))
}

func TestBadSectorBelowAnEntryDoesNotStopTheDirectory(t *testing.T) {
	disk := newJournalRig(t).fs.Crash(vfs.CrashNone)
	disk.Fail("read:"+journaledSegment, 1, syscall.EIO)
	d, err := openJournalDir(disk, "/data", "next boot")
	noError(t, err)
	for log, want := range []bool{false, true} {
		l, err := d.OpenReplica("orders", journalID(log), Options{}, true, dirNow)
		noError(t, err)
		if l.Trusted() != want {
			t.Errorf("log %d: got trusted %t", log, l.Trusted())
		}
	}
}

// Until the level is raised, the last release may replay the journal.
func TestDeletionErasesBelowTheLevelOfFences(t *testing.T) {
	r := newJournalRigAt(t, feature.JournalFences-1)
	r.removing(0, 3, func() error { return r.dir.Delete(journalID(0)) })
	if r.holdsRemoved() {
		t.Error("the journal has records of the deleted partition")
	}
}

// A broken log is closed without a flush, and the journal cannot sync a segment whose folder has moved.
func TestWipeAfterDeletionOfABrokenLog(t *testing.T) {
	r := newJournalRig(t)
	r.logs[0].release()
	r.removing(0, 3, func() error { return r.dir.Delete(journalID(0)) })
	r.wipe()
	r.must(r.failed)
}

// Without the fence, a replay would write the old replica's records into the copy.
func TestMoveFailsWithoutItsFence(t *testing.T) {
	r := newJournalRig(t)
	r.must(r.dir.Delete(journalID(0)))
	other, err := openJournalDir(vfs.NewMemFS(2), "/other", "boot")
	r.must(err)
	l, err := other.CreateReplica("orders", journalID(0), Options{}, true, true, dirNow)
	r.must(err)
	r.fs.Fail("open:"+fencePrefix, 1, syscall.EIO)
	requireError(t, NewRelocation(other, r.dir, "orders", journalID(0)).Finish(l, closeLog(t, l), dirNow), syscall.EIO)
	if r.dir.folderOf(journalID(0)) != "" {
		t.Error("the copy is in use")
	}
}
