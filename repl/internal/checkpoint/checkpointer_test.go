package checkpoint

import (
	"errors"
	"path"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/flush"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

var want = logtest.Want

// A rig is a log with two flushed segments, trimmed to the second.
type rig struct {
	*logtest.Fixture
	c         *Checkpointer
	l         *Log
	queueFull bool
}

func newRig(t *testing.T) *rig {
	r := &rig{Fixture: logtest.New(t)}
	var logs []*Log
	r.c = New(Config{Runtime: r.Runtime, Disk: r.Disk, Logs: func() []*Log { return logs }, PointEvery: time.Second, RetainEvery: time.Hour})
	r.l = new(Log)
	r.l.Init(r.c, logtest.Name, r.Log, r.Guard, r, r)
	r.l.MarkChanged()
	logs = append(logs, r.l)
	r.Append(0)
	want(t, "roll", r.Log.Roll(), nil)
	r.Append(0)
	_, err := r.Log.Flush()
	want(t, "flush and trim", errors.Join(err, r.Log.Trim(1)), nil)
	r.l.MarkTrimmed()
	r.FS.ResetCounts()
	return r
}

func (r *rig) Send(m Message) bool {
	switch {
	case r.queueFull:
		return false
	case m.Kind == Capture && r.l.AcceptCapture(false):
		r.l.Capture(r.Runtime.Now())
	case m.Kind == Saved:
		r.l.Saved(m)
	}
	return true
}

func (r *rig) round() {
	r.c.Round(r.Pass(time.Second))
	r.Runtime.RunSpawned()
}

func (r *rig) hasFirstSegment() bool {
	f, err := r.FS.Open("data/topics/t/partition-0000/00000000000000000000.log", vfs.ReadWrite)
	if err == nil {
		f.Close()
	}
	return err == nil
}

func TestUnlinkWaitsForRecoveryPoint(t *testing.T) {
	r := newRig(t)
	r.l.Capture(r.Pass(0))
	r.queueFull = true
	r.round()
	want(t, "durable start before delivery", r.l.DurableStart(), 0)
	want(t, "first segment kept", r.hasFirstSegment(), true)
	r.queueFull = false
	r.round()
	want(t, "durable start", r.l.DurableStart(), 1)
	want(t, "first segment kept", r.hasFirstSegment(), false)

	r.round()
	r.FS.ResetCounts()
	r.round()
	want(t, "fsyncs of an unchanged log", r.FS.Count(vfs.OpSync), 0)
}

func TestInvalidatedPointIsNotSaved(t *testing.T) {
	r := newRig(t)
	r.l.Capture(r.Pass(0))
	r.c.sync(r.l)
	r.l.Invalidate()
	r.c.save()
	want(t, "saved", r.c.savedOnce, false)
	want(t, "durable start", r.l.DurableStart(), 0)
}

func TestQuiesceWaitsForRunningCheckpoint(t *testing.T) {
	r := newRig(t)
	r.l.Capture(r.Pass(0))
	running := r.c.BeginSync(r.l)
	want(t, "quiet while running", r.l.Quiesce(), false)
	want(t, "busy since", r.c.BusySince(time.Minute), "0s")
	r.c.FinishSync(r.l, running)
	want(t, "wake-ups", r.Wakes, 1)
	r.l.Capture(r.Pass(0))
	want(t, "quiet with one not started", r.l.Quiesce(), true)
	want(t, "still captured", r.l.Captured(), false)
}

func TestCaptureIsPostponedOnlyOnce(t *testing.T) {
	r := newRig(t)
	want(t, "first", r.l.AcceptCapture(true), false)
	want(t, "second", r.l.AcceptCapture(true), true)
}

func TestFailedFsyncFailsDirectory(t *testing.T) {
	r := newRig(t)
	r.FS.Fail(vfs.OpSync, 1, syscall.EIO)
	r.round()
	want(t, "events", r.Events, "[failed]")
	want(t, "durable start", r.l.DurableStart(), 0)
	want(t, "further rounds", r.c.Due(r.Pass(time.Hour)), false)
}

// Eight logs each give up a segment a second, and unlinking those takes 60 % of the time.
func TestSlowUnlinkKeepsUpWithWriters(t *testing.T) {
	f := logtest.New(t)
	var rigs []*rig
	var logs []*Log
	c := New(Config{Runtime: f.Runtime, Disk: f.Disk, Logs: func() []*Log { return logs }, PointEvery: time.Second, RetainEvery: time.Hour})
	for n := range int32(8) {
		r := &rig{Fixture: f.Sibling(n + 1), c: c}
		r.l = new(Log)
		r.l.Init(c, r.Name, r.Log, r.Guard, r, r)
		r.l.MarkChanged()
		rigs, logs = append(rigs, r), append(logs, r.l)
	}
	backlog := 0
	f.FS.AfterOp(func(op vfs.Op) {
		if op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, ".log") {
			backlog--
			f.Runtime.Advance(logtest.At(int(f.Runtime.Mono().Milliseconds()) + 75))
		}
	})
	for until := time.Second; until < 2*time.Minute; until += time.Second {
		for _, r := range rigs {
			r.Append(0)
			want(t, "roll", r.Log.Roll(), nil)
			_, err := r.Log.Flush()
			want(t, "flush and trim", errors.Join(err, r.Log.Trim(r.Log.View().End())), nil)
			r.l.MarkTrimmed()
			backlog++
		}
		for f.Runtime.Mono() < until {
			c.Round(f.Pass(5 * time.Millisecond))
		}
		if backlog > 5*len(rigs) {
			t.Fatalf("after %v, %d segments wait to be unlinked", until, backlog)
		}
	}
}

func TestUnlinkWaitsForRunningCheckpoint(t *testing.T) {
	r := newRig(t)
	r.c.Round(r.Pass(time.Second))
	r.Append(0)
	r.l.Capture(r.Runtime.Now())
	running := r.c.BeginSync(r.l)
	r.Runtime.RunSpawned()
	want(t, "first segment kept", r.hasFirstSegment(), true)
	r.c.FinishSync(r.l, running)
	r.round()
	want(t, "first segment kept", r.hasFirstSegment(), false)
}

func TestPurgeStartsAtOnceAndLetsCheckpointsGoOn(t *testing.T) {
	r := newRig(t)
	dir := r.Disk.Dir()
	for range 5 {
		r.round()
	}
	for n := range int32(40) {
		want(t, "delete", dir.Delete(r.Sibling(n+1).Name.ID), nil)
	}
	r.FS.AfterOp(func(op vfs.Op) {
		if op.Kind == vfs.OpRemove && path.Dir(op.Name) == "data/deleted" {
			r.Runtime.Advance(logtest.At(int(r.Runtime.Mono().Milliseconds()) + 50))
		}
	})
	for left := 36; left >= 0; left -= 4 {
		want(t, "pause", r.c.pause(r.Runtime.Mono()), time.Second/rounds)
		r.round()
		entries, err := r.FS.ReadDir("data/deleted")
		want(t, "list", err, nil)
		want(t, "partitions left", len(entries), left)
	}
	want(t, "pause when idle", r.c.pause(r.Runtime.Mono()), time.Second)
}

func TestPurgeWaitsUntilADeletionIsDurable(t *testing.T) {
	r := newRig(t)
	dir, id := r.Disk.Dir(), r.Sibling(1).Name.ID
	var purged []int
	purge := func() {
		n, err := dir.PurgeUntil(func() bool { return false })
		want(t, "purge", err, nil)
		purged = append(purged, n)
	}
	r.FS.AfterOp(func(op vfs.Op) {
		if op.Kind == vfs.OpRename {
			r.FS.AfterOp(nil)
			purge()
		}
	})
	want(t, "delete", dir.Delete(id), nil)
	want(t, "due", dir.PurgeDue(), true)
	purge()
	want(t, "purged during and after the deletion", purged, []int{0, 1})
}

func TestEditMakesNoTrimDurable(t *testing.T) {
	r := newRig(t)
	r.l.Edited()
	want(t, "durable start", r.l.DurableStart(), 0)
}

func TestFailedFsyncOfAReclaimedCheckpoint(t *testing.T) {
	r := newRig(t)
	r.l.Capture(r.Pass(0))
	r.l.Reclaim()
	r.FS.Fail(vfs.OpSync, 1, syscall.EIO)
	want(t, "reported", errors.Is(r.l.SyncReclaimed(), storage.ErrSync), true)
}

func TestFailedFsyncOfADeletionFailsDirectory(t *testing.T) {
	r := newRig(t)
	r.FS.Fail("remove:.log", 1, storage.ErrSync)
	r.round()
	r.round()
	want(t, "events of an unlink", r.Events, "[failed]")

	r = newRig(t)
	want(t, "delete", r.Disk.Dir().Delete(r.Sibling(1).Name.ID), nil)
	r.FS.Fail("syncdir:deleted", 1, syscall.EIO)
	r.c.purge(time.Second)
	want(t, "events of a purge", r.Events, "[failed]")
}

// changedLogs returns so many new logs in the directory of f, each with one record and no checkpoint.
func changedLogs(c *Checkpointer, f *logtest.Fixture, logs int32) (rigs []*rig) {
	for n := range logs {
		r := &rig{Fixture: f.Sibling(n + 1), c: c, l: new(Log)}
		r.l.Init(c, r.Name, r.Log, r.Guard, r, r)
		r.Append(0)
		r.l.MarkChanged()
		rigs = append(rigs, r)
	}
	return rigs
}

func TestFirstCheckpointsShareTheirFsyncs(t *testing.T) {
	f := func(logs int32, dirtyBytes int64, fsyncs string) {
		t.Helper()
		first := logtest.New(t)
		flusher := flush.NewScheduler(first.Runtime, first.Disk, 8, 0)
		var dirty flush.Log
		dirty.Init(flusher, first.Name.ID, first.Log, flush.Policy{}, first.Guard, first)
		dirty.Appended(1, dirtyBytes, logtest.At(0))
		c := New(Config{Runtime: first.Runtime, Disk: first.Disk, Flusher: flusher, PointEvery: time.Second, RetainEvery: time.Hour})
		rigs := changedLogs(c, first, logs)
		first.FS.ResetCounts()
		rigs[0].round()
		for _, r := range rigs {
			want(t, "epochs saved, in use", []bool{r.Log.EpochsCheckpointed(), r.l.InUse()}, "[true false]")
		}
		want(t, "syncfs calls, fsyncs of files", []int{first.FS.Count(vfs.OpSyncVolume), first.FS.Count(vfs.OpSync)}, fsyncs)
	}
	f(40, 0, "[2 1]") // the one is that of the recovery points
	f(10, 0, "[0 41]")
	f(40, 1<<30, "[0 161]")
}

func TestCheckpointCapturedDuringAMergeJoinsTheNextRound(t *testing.T) {
	first := logtest.New(t)
	flusher := flush.NewScheduler(first.Runtime, first.Disk, 8, 0)
	c := New(Config{Runtime: first.Runtime, Disk: first.Disk, Flusher: flusher, PointEvery: time.Second, RetainEvery: time.Hour})
	late := changedLogs(c, first, 41)[40]
	late.queueFull = true
	first.FS.AfterOp(func(op vfs.Op) {
		if op.Kind == vfs.OpSyncVolume && late.queueFull {
			late.queueFull = false
			late.Send(Message{Kind: Capture})
		}
	})
	late.round()
	want(t, "captured after the merge", late.l.Captured(), true)
	late.round()
	want(t, "captured, epochs saved", []bool{late.l.Captured(), late.Log.EpochsCheckpointed()}, "[false true]")
}

// Otherwise a directory that merges in every round would never finish a segment.
func TestRoundThatMergesAlsoSyncsTheRest(t *testing.T) {
	first := logtest.New(t)
	flusher := flush.NewScheduler(first.Runtime, first.Disk, 8, 0)
	c := New(Config{Runtime: first.Runtime, Disk: first.Disk, Flusher: flusher, PointEvery: time.Second, RetainEvery: time.Hour})
	rolled := changedLogs(c, first, 41)[40]
	want(t, "roll", rolled.Log.Roll(), nil)
	first.FS.ResetCounts()
	rolled.round()
	want(t, "syncfs calls", first.FS.Count(vfs.OpSyncVolume), 2)
	want(t, "checkpointed base", rolled.Log.CheckpointedBase(), 1)
}

func TestTrimmedLogGoesFirst(t *testing.T) {
	for trimmed := range 4 {
		first := logtest.New(t)
		c := New(Config{Runtime: first.Runtime, Disk: first.Disk, PointEvery: time.Second, RetainEvery: time.Hour})
		r := changedLogs(c, first, 4)[trimmed]
		_, err := r.Log.Flush()
		want(t, "flush and trim", errors.Join(err, r.Log.Trim(1)), nil)
		r.l.MarkTrimmed()
		first.FS.AfterOp(func(op vfs.Op) {
			if op.Kind == vfs.OpSync { // each takes more than a round's time
				first.Runtime.Advance(logtest.At(int(first.Runtime.Mono().Milliseconds()) + 500))
			}
		})
		r.round()
		want(t, "durable start", r.l.DurableStart(), 1)
	}
}

func TestTrimIsServedBetweenRounds(t *testing.T) {
	r := newRig(t)
	r.c.serveTrims()
	want(t, "durable start", r.l.DurableStart(), 1)
}

func TestFailedProbeDuringAMergeFailsDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := logtest.New(t)
		c := New(Config{Runtime: sched.NewRuntime(mem.NewClock(), f.Runtime.Log), Disk: f.Disk, PointEvery: time.Second})
		slowMerge := func() { time.Sleep(1500 * time.Millisecond) }
		c.serveDuring(slowMerge)
		want(t, "events on a sound disk", f.Events, "[]")
		f.FS.Fail(vfs.OpSync, 1, syscall.EIO)
		c.serveDuring(slowMerge)
		want(t, "events", f.Events, "[failed]")
	})
}

func TestUnlinkIsRepeatedAfterAShortage(t *testing.T) {
	f := func(shortage error, edit bool, wantShare int) {
		t.Helper()
		r := newRig(t)
		dir, ends := r.Disk.Dir(), []wire.Offset{0}
		want(t, "allow fences", dir.RaiseLevel(feature.JournalFences), nil)
		r.Append(0)
		for range 2 { // the first commit only asks for the journal's files
			want(t, "commit", errors.Join(dir.Journal().Commit([]*storage.Log{r.Log}, ends), dir.Journal().Maintain()), nil)
		}
		want(t, "journaled", ends[0], 3)
		want(t, "roll", r.Log.Roll(), nil)
		_, err := r.Log.Flush()
		want(t, "flush and trim", errors.Join(err, r.Log.Trim(3)), nil)
		r.l.MarkTrimmed()
		r.FS.Fail("open:journal-from", 0, shortage)
		for range 4 {
			r.round()
		}
		want(t, "postponed", r.l.postponedUnlink != nil, true)
		first := r.l.postponedUnlink
		if edit {
			want(t, "quiet", r.l.Quiesce(), true)
		}
		removed := 0
		r.FS.Heal()
		r.FS.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, ".log") {
				removed++
			}
			return nil
		})
		r.round()
		want(t, "removed segments", removed, wantShare*len(first))
		want(t, "events", r.Events, "[]")
	}

	f(syscall.EMFILE, false, 1)
	f(syscall.ENFILE, false, 1)
	f(syscall.EMFILE, true, 0) // the edit may reuse their names
}
