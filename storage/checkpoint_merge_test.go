package storage

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
)

// mergedCheckpoints gives both logs a new epoch and a checkpoint, and saves the recovery points.
// during runs before they are merged.
func (r *journalRig) mergedCheckpoints(during func()) error {
	for _, l := range r.logs {
		l.NoteEpoch(5)
	}
	points, err := r.runMerged(during)
	if err != nil {
		return err
	}
	return r.dir.SavePoints(points)
}

// runMerged appends to both logs, and returns the points of their merged checkpoints.
func (r *journalRig) runMerged(during func()) ([]Point, error) {
	var all []*Checkpoint
	for i, l := range r.logs {
		r.append(i, 20)
		all = append(all, l.Checkpoint(dirNow))
	}
	during()
	r.dir.MergeCheckpoints(slices.Values(all))
	var points []Point
	for _, c := range all {
		p, err := c.Run()
		if err != nil {
			return nil, err
		}
		points = append(points, p)
	}
	return points, nil
}

// checkMerged expects the first log to be whole after a power cut, without a repair.
func (r *journalRig) checkMerged(model vfs.CrashModel) error {
	crashed, saved := r.fs.Crash(model), epochs{}
	saved.home = &home{fs: crashed, path: r.logs[0].home.path, id: journalID(0)}
	if err := saved.load(); err != nil || saved.last() != 5 {
		return fmt.Errorf("the saved epochs are %v: %v", saved.list, err)
	}
	_, l := r.reopen(crashed)
	got, want := l.View(), r.logs[0].View()
	if got.End() != want.End() || got.EpochBefore(got.End()) != want.EpochBefore(want.End()) {
		return fmt.Errorf("the log ends at %d in epoch %d", got.End(), got.EpochBefore(got.End()))
	}
	if len(l.report.Rebuilt) > 0 {
		return fmt.Errorf("recovery rebuilt %v", l.report.Rebuilt)
	}
	return nil
}

func crashMergedCheckpoints(t *testing.T) error {
	r := newJournalRig(t)
	r.must(r.mergedCheckpoints(func() { r.crashAfterEachOp(r.fs) }))
	return cmp.Or(r.failed, r.checkMerged(vfs.CrashNone), r.checkMerged(vfs.CrashAny))
}

func TestMergedCheckpointsSurvivePowerCuts(t *testing.T) {
	noError(t, crashMergedCheckpoints(t))
}

// Whichever call fails, either the recovery points are true or there are none.
func TestMergedCheckpointsLeaveFailuresToRun(t *testing.T) {
	for kind, failure := range map[string]error{vfs.OpOpen: syscall.EMFILE, vfs.OpWrite: syscall.ENOSPC, vfs.OpRename: syscall.ENOSPC, vfs.OpSyncVolume: syscall.EIO} {
		for n := 1; n <= 6; n++ {
			r := newJournalRig(t)
			err := r.mergedCheckpoints(func() { r.fs.Fail(kind, n, failure) })
			if err == nil {
				err = r.checkMerged(vfs.CrashNone)
			} else if kind == vfs.OpSyncVolume && errors.Is(err, ErrSync) {
				continue
			}
			if err != nil {
				t.Errorf("after call %d of %s: %v", n, kind, err)
			}
		}
	}
}

func TestMergedCheckpointsLeaveSavedEpochsAlone(t *testing.T) {
	r := newJournalRig(t)
	r.must(r.mergedCheckpoints(func() {}))
	r.fs.AfterOp(func(op vfs.Op) {
		if op.Kind == vfs.OpSync || path.Base(op.Name) == epochsName+tempSuffix {
			t.Errorf("needless call: %s %s", op.Kind, op.Name)
		}
	})
	r.must(errorOf(r.runMerged(func() {})))
}
