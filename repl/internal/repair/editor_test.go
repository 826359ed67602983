package repair

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

func TestEditOwnsTheLog(t *testing.T) {
	r := newReplica(t)
	var order []string
	note := func(s string) { order = append(order, s) }
	r.editor.Schedule(Edit{Work: func() error { note("work"); return nil }, Done: func() { note("done") }})
	want(t, "may start during a flush", r.editor.Quiesce(true), false)
	want(t, "may start", r.editor.Quiesce(false), true)
	r.editor.StartEdit(func(bool) { note("returned") })
	want(t, "generation", r.checkpoints.Generation(), 1)
	r.editor.WithLog(func(mem.Now, error) { note("deferred") })
	r.Pass(0)
	want(t, "order", order, "[work returned done deferred]")
}

func TestFailedEdit(t *testing.T) {
	f := func(work func() error, offline, diskFailed bool) {
		t.Helper()
		r := newReplica(t)
		r.editor.Schedule(Edit{Work: work, Done: func() { t.Error("Done after a failure") }})
		r.editor.StartEdit(func(edited bool) { want(t, "edited", edited, false) })
		want(t, "ready at once", r.editor.Ready(r.Pass(0)), false)
		want(t, "ready later", r.editor.Ready(r.Pass(disk.ShortageRetry)), true)
		want(t, "offline", r.Err() != nil, offline)
		want(t, "directory failed", r.Disk.Err() != nil, diskFailed)
	}

	f(func() error { return syscall.ENOSPC }, false, false)
	f(func() error { return storage.ErrInterrupted }, true, false)
	f(func() error { panic("in the edit") }, true, false)
	f(func() error { return syscall.EIO }, true, true)
}

func TestEditWaitsForOtherWork(t *testing.T) {
	r := newReplica(t)
	r.editor.StartJob("job", func() error { return nil }, func(mem.Now, error) {})
	want(t, "ready during a job", r.editor.Ready(r.Runtime.Now()), false)
	r.checkpoints.Capture(r.Pass(0))
	r.checkpointer.BeginSync(r.checkpoints)
	want(t, "may start during a checkpoint", r.editor.Quiesce(false), false)
}

// A recovery point from before a truncation must not overwrite the one that the truncation saves.
func TestEditWaitsForASaveOfRecoveryPoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, resume, edited := newReplica(t), make(chan struct{}), false
		r.FS.BeforeOp(func(op vfs.Op) error {
			if strings.Contains(op.Name, "recovery-points") {
				<-resume
			}
			return nil
		})
		go r.checkpointer.Round(r.Pass(time.Second))
		synctest.Wait()
		r.editor.Schedule(Edit{Work: func() error { edited = true; return nil }, Done: func() {}})
		r.editor.StartEdit(func(bool) {})
		go r.Runtime.RunSpawned()
		synctest.Wait()
		early := edited
		close(resume)
		synctest.Wait()
		want(t, "edited during and after the save", []bool{early, edited}, "[false true]")
	})
}
