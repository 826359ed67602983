package storage

import (
	"strings"
	"syscall"
	"testing"
)

// Without a reboot, a replica is trusted only if its unflushed records must have survived.
func TestUnflushedRecordsLostWithoutAReboot(t *testing.T) {
	f := func(name string, wantTrusted bool, fault func(*MemFS, *Dir) *MemFS) {
		t.Helper()
		fs := NewMemFS(1)
		d := mustOpenDir(t, fs, "boot")
		_, err := d.CreateReplica("orders", ordersID, Options{}, true, false, dirNow)
		noError(t, err)

		d = mustOpenDir(t, fault(fs, d), "boot")
		l, err := d.OpenReplica("orders", ordersID, Options{}, false, dirNow)
		noError(t, err)
		if start := d.Start(); l.Trusted() != wantTrusted || start.SameBoot != wantTrusted || start.Number != 2 {
			t.Errorf("%s: trusted %t after the start %+v", name, l.Trusted(), start)
		}
	}
	fail := func(fs *MemFS, d *Dir, refused func(Op) bool) {
		fs.BeforeOp(func(op Op) error {
			if refused(op) {
				return syscall.EIO
			}
			return nil
		})
		d.Fail(ErrSync)
	}

	f("kill", true, func(fs *MemFS, _ *Dir) *MemFS { return fs.Clone() })
	f("kill, then a new mount", false, func(fs *MemFS, _ *Dir) *MemFS { return fs.Crash(CrashNone) })
	f("shutdown, then a new mount", false, func(fs *MemFS, d *Dir) *MemFS {
		fail(fs, d, func(Op) bool { return true })
		return fs.Crash(CrashNone)
	})
	f("every fsync fails", false, func(fs *MemFS, d *Dir) *MemFS {
		fail(fs, d, func(op Op) bool { return op.Kind == OpSync || op.Kind == OpSyncDir })
		return fs.Clone()
	})
	f("no marker can be created", false, func(fs *MemFS, d *Dir) *MemFS {
		fail(fs, d, func(op Op) bool { return strings.Contains(op.Name, failedName) })
		return fs.Clone()
	})
}
