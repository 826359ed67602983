package flush

import (
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A wideJournal has enough logs for a syncfs.
type wideJournal struct {
	*logtest.Fixture
	t         *testing.T
	scheduler *Scheduler
	logs      []*logtest.Fixture
}

func newWideJournal(t *testing.T) *wideJournal {
	f := logtest.New(t)
	w := &wideJournal{Fixture: f, t: t, scheduler: NewScheduler(f.Runtime, f.Disk, 1, 0)}
	for n := range int32(300) {
		l := f.Sibling(n + 1)
		l.Append(0)
		_, err := l.Log.Flush()
		want(t, "first flush", err, nil)
		w.logs = append(w.logs, l)
	}
	w.cycle() // creates the files
	return w
}

func (w *wideJournal) round() {
	var stored []*storage.Log
	for _, l := range w.logs {
		l.Append(0)
		stored = append(stored, l.Log)
	}
	want(w.t, "commit", w.scheduler.journal.Commit(stored, make([]wire.Offset, len(stored))), nil)
}

// fill commits rounds until the journal needs maintenance.
func (w *wideJournal) fill() {
	for !w.scheduler.journal.MaintenanceDue() {
		w.round()
	}
	w.FS.ResetCounts()
}

// cycle returns the syncfs calls of the next maintenance, which rounds may have to pace.
func (w *wideJournal) cycle() int {
	w.fill()
	j := w.scheduler.journal
	for w.scheduler.maintain(); j.MaintenanceDue(); w.scheduler.maintain() {
		w.round()
		want(w.t, "flushes that found the journal full", j.Stats().Full, 0)
	}
	return w.FS.Count(vfs.OpSyncVolume)
}

func TestJournalAwaitsNoBulkOfOtherLogs(t *testing.T) {
	w := newWideJournal(t)
	want(t, "syncfs calls alone", w.cycle(), 1)
	w.scheduler.newLog(w.Name.ID, w.Log, Policy{}, w.Guard, w).Appended(1, 1<<30, at(0))
	want(t, "syncfs calls beside a dirty GiB", w.cycle(), 0)
}

func TestJournalPausesSlowSyncfs(t *testing.T) {
	w := newWideJournal(t)
	w.FS.BeforeOp(func(op vfs.Op) error {
		if op.Kind == vfs.OpSyncVolume {
			w.Pass(2 * time.Second)
		}
		return nil
	})
	want(t, "syncfs calls at first", w.cycle(), 1)
	want(t, "after a slow one", w.cycle(), 0)
	w.Pass(mergePause)
	want(t, "after the pause", w.cycle(), 1)
}

// A follower truncates during a failover.
func TestTruncationAwaitsNoSyncfs(t *testing.T) {
	w := newWideJournal(t)
	w.fill()
	want(t, "truncate", w.logs[0].Log.Truncate(1), nil)
	want(t, "syncfs calls", w.FS.Count(vfs.OpSyncVolume), 0)
}

func TestFailedRoundFailsDirectory(t *testing.T) {
	w := newWideJournal(t)
	f := w.logs[0]
	l := w.scheduler.newLog(f.Name.ID, f.Log, Policy{Mode: Sync}, f.Guard, f)
	a := f.Append(0)
	l.Appended(a.Last+1, a.Bytes, at(0))
	l.Plan(false, at(0))
	w.FS.Fail("sync:journal", 1, syscall.EIO)
	l.Start()
	l.StepStart()
	l.StepDone()
	want(t, "collected", l.Collect(false, at(0)), false)
	want(t, "events", w.Events, "[failed]")
}

func TestFailedMaintenanceFailsDirectory(t *testing.T) {
	w := newWideJournal(t)
	w.fill()
	w.FS.Fail("sync:journal", 1, syscall.EIO)
	w.scheduler.maintain()
	want(t, "events", w.Events, "[failed]")
}
