package storage

import (
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
)

// Without a reboot, a replica is trusted only if its unflushed records must have survived.
func TestUnflushedRecordsLostWithoutAReboot(t *testing.T) {
	f := func(name string, wantTrusted bool, fault func(*vfs.MemFS, *Dir) *vfs.MemFS) {
		t.Helper()
		fs := vfs.NewMemFS(1)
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
	fail := func(fs *vfs.MemFS, d *Dir, refused func(vfs.Op) bool) {
		fs.BeforeOp(func(op vfs.Op) error {
			if refused(op) {
				return syscall.EIO
			}
			return nil
		})
		d.Fail(ErrSync)
	}

	f("kill", true, func(fs *vfs.MemFS, _ *Dir) *vfs.MemFS { return fs.Clone() })
	f("kill, then a new mount", false, func(fs *vfs.MemFS, _ *Dir) *vfs.MemFS { return fs.Crash(vfs.CrashNone) })
	f("shutdown, then a new mount", false, func(fs *vfs.MemFS, d *Dir) *vfs.MemFS {
		fail(fs, d, func(vfs.Op) bool { return true })
		return fs.Crash(vfs.CrashNone)
	})
	f("every fsync fails", false, func(fs *vfs.MemFS, d *Dir) *vfs.MemFS {
		fail(fs, d, func(op vfs.Op) bool { return op.Kind == vfs.OpSync || op.Kind == vfs.OpSyncDir })
		return fs.Clone()
	})
	f("no marker can be created", false, func(fs *vfs.MemFS, d *Dir) *vfs.MemFS {
		fail(fs, d, func(op vfs.Op) bool { return strings.Contains(op.Name, failedName) })
		return fs.Clone()
	})
}
