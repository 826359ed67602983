package coord

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage"
)

// A founder may send its first entries to others as soon as Open returns.
func TestFoundingIsDurable(t *testing.T) {
	r := newRig(t, 0, Options{})
	r.founders = 3
	for _, n := range (nodes{1, 2, 3}) {
		r.wipe(n)
	}
	r.start(1)
	if unsynced := r.disks[1].Unsynced(".log"); len(unsynced) > 0 || r.coords[1].Status().Last != 2 {
		t.Errorf("%+v, and %v is not synced", r.coords[1].Status(), unsynced)
	}
}

func TestFoundingNeverEndsAtAnotherLevel(t *testing.T) {
	for nth := 1; ; nth++ {
		disk := storage.NewMemFS(1)
		disk.Fail(storage.OpWrite, nth, syscall.EIO)
		n, err := start(disk, "a", Options{Level: Level2})
		if err == nil && (n.coord.Image().Level() != Level2 || n.dir.Level() != int(Level2)) {
			t.Errorf("write %d failed: level %d in a directory of level %d", nth, n.coord.Image().Level(), n.dir.Level())
		}
		if disk.Count(storage.OpWrite) < nth {
			if err != nil {
				t.Fatal(err)
			}
			return
		}
	}
}

func TestFailedBackgroundSnapshotKeepsTheLog(t *testing.T) {
	original := storage.NewMemFS(1)
	n := mustStart(t, original, "a", Options{Level: Level2})
	for i := 0; n.coord.Image().Bytes() < backgroundBytes; i++ {
		if _, err := n.do(Put{Ops: []Op{{Table: "t", Key: fmt.Sprint(i), Value: make([]byte, 60<<10)}}}); err != nil {
			t.Fatal(err)
		}
	}
	for _, failing := range []string{"", storage.OpWrite, storage.OpRename} {
		disk := original.Clone()
		if failing != "" {
			disk.Fail(failing+":prepared", 0, syscall.ENOSPC)
		}
		n := mustStart(t, disk, "a", Options{SnapshotEvery: 1})
		if _, err := n.do(Barrier{}); err != nil {
			t.Fatal(err)
		}
		if saved := n.coord.Status().Snapshot > 0; saved != (failing == "") {
			t.Errorf("%q fails: %+v", failing, n.coord.Status())
		}
		if after := mustStart(t, disk.Crash(storage.CrashNone), "b", Options{}); after.coord.Image().Bytes() < backgroundBytes {
			t.Errorf("%q fails: the metadata is lost", failing)
		}
	}
}
