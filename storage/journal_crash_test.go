package storage

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"syscall"
	"testing"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A journalRig has two sync replicas in a directory whose journal files take three
// small rounds each. Scenarios change the first replica.
type journalRig struct {
	t      *testing.T
	fs     *vfs.MemFS
	dir    *Dir
	logs   []*Log
	marks  int
	failed error

	level       int
	watchChange func(vfs.Op) // sees the operations of a change that removes records; may be nil
	removed     []string     // records that the next wipe must take from the journal

	acked   map[batchPlace]string // must survive a crash
	written map[batchPlace]string // nothing else may
}

type batchPlace struct {
	log    int
	offset wire.Offset
}

func journalID(log int) wire.PartitionID { return wire.PartitionID{Topic: 5000, Partition: int32(log)} }

func openJournalDir(m vfs.FS, name, boot string) (*Dir, error) {
	return openJournalDirAt(MaxLevel, m, name, boot)
}

func openJournalDirAt(level int, m vfs.FS, name, boot string) (*Dir, error) {
	o := testDir(boot)
	o.Level, o.Journal = level, 8*pageSize
	return OpenDir(m, name, o)
}

func newJournalRig(t *testing.T) *journalRig { return newJournalRigAt(t, MaxLevel) }

func newJournalRigAt(t *testing.T, level int) *journalRig {
	r := &journalRig{t: t, level: level, fs: vfs.NewMemFS(1), acked: map[batchPlace]string{}, written: map[batchPlace]string{}}
	var err error
	r.dir, err = openJournalDirAt(level, r.fs, "/data", "boot")
	r.must(err)
	r.logs = []*Log{r.create(0), r.create(1)}
	r.rounds(3)
	return r
}

func (r *journalRig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *journalRig) create(log int) *Log {
	l, err := r.dir.CreateReplica("orders", journalID(log), Options{}, true, true, dirNow)
	r.must(err)
	return l
}

func (r *journalRig) openAgain(log int) {
	var err error
	r.logs[log], err = r.dir.OpenReplica("orders", journalID(log), Options{}, true, dirNow)
	r.must(err)
}

func (r *journalRig) append(log, size int) {
	r.marks++
	b := maker{id: journalID(log), mark: 7000 + r.marks, value: size}.batch(r.t)
	r.written[batchPlace{log, r.logs[log].View().End()}] = string(b[wire.HeaderSize:])
	mustAppend(r.t, r.logs[log], dirNow.Wall, b)
}

// commit does what the flush scheduler does, without maintenance.
func (r *journalRig) commit() {
	ends := make([]wire.Offset, len(r.logs))
	r.must(r.dir.Journal().Commit(r.logs, ends))
	for i, l := range r.logs {
		if ends[i] < 0 {
			mustFlush(r.t, l)
		}
		for place, records := range r.written {
			if place.log == i {
				r.acked[place] = records
			}
		}
	}
}

func (r *journalRig) round() {
	r.append(0, 20)
	r.append(1, 900)
	r.commit()
}

func (r *journalRig) rounds(n int) {
	for range n {
		r.round()
		r.must(r.dir.Journal().Maintain())
	}
}

// removing runs a change that removes the first log's offsets in [from, to). Afterwards
// they must not come back, and a wipe must be due while they are in the journal's files.
func (r *journalRig) removing(from, to wire.Offset, change func() error) {
	gone := func(p batchPlace, _ string) bool { return p.log == 0 && from <= p.offset && p.offset < to }
	maps.DeleteFunc(r.acked, gone)
	if r.watchChange != nil {
		r.fs.AfterOp(r.watchChange)
		defer r.fs.AfterOp(nil)
	}
	r.must(change())
	for place, records := range r.written {
		if gone(place, "") {
			r.removed = append(r.removed, records)
		}
	}
	maps.DeleteFunc(r.written, gone)
	pending, err := r.logs[0].View().UnlinkPending(0)
	if r.holdsRemoved() && !pending {
		r.failed = cmp.Or(r.failed, fmt.Errorf("the journal has removed records, and no purge would wait for them: %v", err))
	}
}

// wipe does what the flush scheduler does some time after a removal.
func (r *journalRig) wipe() {
	for j, n := r.dir.Journal(), 0; j.WipeDue() && n < 2; n++ {
		j.StartWipe()
		r.must(j.Maintain())
	}
	if r.holdsRemoved() || r.dir.Journal().WipeDue() {
		r.failed = cmp.Or(r.failed, errors.New("the journal has removed records after a wipe"))
	}
}

func (r *journalRig) holdsRemoved() bool {
	disk := r.fs.Crash(vfs.CrashNone)
	return slices.ContainsFunc(journalNames[:], func(name string) bool {
		file, _ := readJournalFile(disk, "/data/"+name)
		return slices.ContainsFunc(r.removed, func(records string) bool { return bytes.Contains(file, []byte(records)) })
	})
}

// check recovers a crashed disk and compares it with the model.
func (r *journalRig) check(m *vfs.MemFS) error {
	d, err := openJournalDir(m, "/data", "next boot")
	if err != nil {
		return err
	}
	if damage := d.Journal().Stats().Damage; damage != nil || hasJournal(m, "/data") {
		return fmt.Errorf("the journal is left over or damaged: %v", damage)
	}
	missing := maps.Clone(r.acked)
	for _, p := range d.Partitions() {
		l, err := d.OpenReplica("orders", p.ID, Options{}, true, dirNow)
		if err != nil {
			return err
		}
		all, err := contents(l.View(), l.View().Start(), l.View().End(), 1<<20)
		if err != nil {
			return err
		}
		for b := range wire.Batches(all) {
			place := batchPlace{int(p.ID.Partition), b.BaseOffset()}
			if r.written[place] != string(b[wire.HeaderSize:]) {
				return fmt.Errorf("%+v has records that were removed or replaced", place)
			}
			delete(missing, place)
		}
	}
	for place := range missing {
		return fmt.Errorf("%+v was acknowledged and is lost", place)
	}
	return nil
}

// crashAfterEachOp cuts the power of a copy of m after each of its operations.
func (r *journalRig) crashAfterEachOp(m *vfs.MemFS) {
	m.AfterOp(func(op vfs.Op) {
		for _, model := range []vfs.CrashModel{vfs.CrashNone, vfs.CrashAny} {
			if r.failed != nil || !op.Changes() || op.Kind == vfs.OpOpen {
				return
			}
			if err := r.check(m.Crash(model)); err != nil {
				r.failed = fmt.Errorf("power cut after %s of %s: %w", op.Kind, op.Name, err)
			}
		}
	})
}

// crashJournal cuts the power at every point of a scenario, and then at every point of
// the replay that follows a kill -9 or a power cut.
func crashJournal(t *testing.T, level int, scenario func(*journalRig)) error {
	r := newJournalRigAt(t, level)
	r.crashAfterEachOp(r.fs)
	scenario(r)
	crashed := []*vfs.MemFS{r.fs.Clone(), r.fs.Crash(vfs.CrashPages)}
	r.wipe()
	for _, m := range crashed {
		r.crashAfterEachOp(m)
		_, err := openJournalDir(m, "/data", "boot")
		r.must(err)
	}
	return r.failed
}

// trimSealed seals the first log's segment and durably trims it.
func (r *journalRig) trimSealed(before wire.Offset) {
	r.must(r.logs[0].Roll())
	r.must(r.logs[0].Trim(before))
	r.must(r.dir.savePoint(r.logs[0]))
}

func (r *journalRig) recreate(remove func() error) {
	r.removing(0, 3, remove)
	r.logs[0] = r.create(0)
	r.rounds(1)
}

var journalScenarios = map[string]func(*journalRig){
	"large batches between small ones": func(r *journalRig) {
		r.append(0, maxJournalEntry)
		r.rounds(3)
	},
	"full journal": func(r *journalRig) {
		r.rounds(5)
		for r.dir.Journal().Stats().Full == 0 {
			r.round()
		}
		r.rounds(2)
	},
	"roll": func(r *journalRig) {
		r.append(0, 20)
		r.must(r.logs[0].Roll())
		r.rounds(2)
	},
	"truncation": func(r *journalRig) {
		r.rounds(2) // both files have copies
		r.removing(2, 5, func() error { return r.dir.TruncateLog(r.logs[0], 2) })
		r.rounds(2)
	},
	"recovery point in the journal": func(r *journalRig) {
		r.must(r.dir.savePoint(r.logs[0]))
		r.rounds(2)
		r.saveProgress()
		r.removing(4, 5, func() error { return r.dir.TruncateLog(r.logs[0], 4) })
		r.saveProgress()
	},
	"truncation in place": func(r *journalRig) {
		r.removing(1, 3, func() error { return r.logs[0].Truncate(1) })
		r.rounds(1)
	},
	"rewind": func(r *journalRig) {
		r.removing(1, 3, func() error { return r.dir.RewindLog(r.logs[0], 1) })
	},
	"restart": func(r *journalRig) {
		r.removing(0, 3, func() error { return r.dir.RestartLog(r.logs[0], 0, nil) })
		r.rounds(1)
	},
	"retention": func(r *journalRig) {
		r.removing(0, 3, func() error {
			r.trimSealed(3)
			_, err := r.logs[0].Reclaim()
			return err
		})
	},
	"purge": func(r *journalRig) { // a swap, as in compaction and repair
		r.removing(0, 2, func() error {
			r.trimSealed(2)
			p, err := r.logs[0].PlanPurge(2)
			r.must(err)
			defer p.Close()
			_, err = p.Step(1 << 20)
			r.must(err)
			return p.Apply()
		})
	},
	"deletion":   func(r *journalRig) { r.recreate(func() error { return r.dir.Delete(journalID(0)) }) },
	"quarantine": func(r *journalRig) { r.recreate(func() error { return r.dir.Quarantine(journalID(0)) }) },
	"move": func(r *journalRig) {
		target, err := openJournalDirAt(r.level, vfs.NewMemFS(2), "/other", "boot")
		r.must(err)
		move := NewRelocation(r.dir, target, "orders", journalID(0))
		r.must(move.Finish(r.logs[0], closeLog(r.t, r.logs[0]), dirNow))
		r.removing(0, 3, func() error { return r.dir.Delete(journalID(0)) })
	},
	"move and return": func(r *journalRig) {
		other, err := openJournalDirAt(r.level, vfs.NewMemFS(2), "/other", "boot")
		r.must(err)
		r.must(NewRelocation(r.dir, other, "orders", journalID(0)).Finish(r.logs[0], closeLog(r.t, r.logs[0]), dirNow))
		r.removing(0, 3, func() error { return r.dir.Delete(journalID(0)) })
		moved, err := other.OpenReplica("orders", journalID(0), Options{}, true, dirNow)
		r.must(err)
		r.must(other.TruncateLog(moved, 0))
		r.must(NewRelocation(other, r.dir, "orders", journalID(0)).Finish(moved, closeLog(r.t, moved), dirNow))
		r.openAgain(0)
		r.rounds(1)
	},
	"start after a fence": func(r *journalRig) {
		r.removing(2, 3, func() error { return r.dir.TruncateLog(r.logs[0], 2) })
		r.must(r.dir.Abandon())
		var err error
		r.dir, err = openJournalDir(r.fs, "/data", "boot")
		r.must(err)
		r.must(r.logs[1].home.setMarker(fenceName(math.MaxInt64), true)) // as in a folder from another directory
		r.openAgain(0)
		r.openAgain(1)
		r.rounds(2)
	},
	"truncation and reopening": func(r *journalRig) {
		r.removing(1, 3, func() error { return r.logs[0].Truncate(1) })
		r.logs[0].release()
		r.openAgain(0)
		r.rounds(1)
	},
	"full disk at a fence": func(r *journalRig) {
		r.fs.Fail("open:"+fencePrefix, 0, syscall.ENOSPC)
		r.removing(2, 3, func() error { return r.dir.TruncateLog(r.logs[0], 2) })
	},
	"broken log reopened": func(r *journalRig) {
		r.logs[0].release()
		r.openAgain(0)
		r.rounds(1)
	},
	"full disk in a round, and a new journal": func(r *journalRig) {
		r.fs.Fail("write:journal", 1, vfs.ShortWrite{N: 512, Err: syscall.ENOSPC})
		r.rounds(3)
	},
	"full disk in a deletion": func(r *journalRig) {
		r.fs.Fail("write:journal", 0, syscall.ENOSPC)
		r.recreate(func() error { return r.dir.Delete(journalID(0)) })
	},
	"clean stop": func(r *journalRig) {
		closeDir(r.t, r.dir, r.logs...)
		if hasJournal(r.fs.Crash(vfs.CrashNone), "/data") {
			r.t.Error("the journal outlives a clean stop")
		}
	},
}

func TestJournalCrashPoints(t *testing.T) {
	testenv.Medium(t)
	for name, scenario := range journalScenarios {
		t.Run(name, func(t *testing.T) {
			for _, level := range []int{feature.JournalFences - 1, MaxLevel} {
				if err := crashJournal(t, level, scenario); err != nil {
					t.Errorf("level %d: %v", level, err)
				}
			}
		})
	}
}
