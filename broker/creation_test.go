package broker

import (
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"testing"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func (r *rig) reportedLoss() bool {
	return strings.Contains(strings.Join(lines(r.b), "\n"), "possible_loss")
}

// TestInterruptedCreationIsNoLoss crashes at every disk operation of a topic's creation.
func TestInterruptedCreationIsNoLoss(t *testing.T) {
	for flush, power := range map[string]bool{"async": false, "sync": true} {
		r := newRig(t)
		var images []*vfs.MemFS
		disk := r.fs
		disk.AfterOp(func(op vfs.Op) {
			if op.Changes() {
				images = append(images, disk.Clone())
			}
		})
		id := r.create("t", 2, wire.Setting{Key: "flush", Value: flush})
		disk.AfterOp(nil)
		interrupted := 0
		for n, image := range images {
			r.fs = image
			r.kill(power)
			_, missing := r.fs.Stat(neighbor)
			if r.start(); r.b.Image().TopicByID(id) == nil {
				continue
			}
			if missing != nil {
				interrupted++
			}
			if r.write(id, 1, "a"); r.reportedLoss() {
				t.Fatalf("flush=%s, crash after operation %d: %q", flush, n, lines(r.b))
			}
		}
		if interrupted == 0 {
			t.Errorf("flush=%s: no crash fell between the metadata and the files", flush)
		}
	}
}

// TestLostNewLogIsReported loses a log that has a record but no recovery point.
func TestLostNewLogIsReported(t *testing.T) {
	f := func(name string, before, after func(*rig)) {
		t.Helper()
		r := newRig(t)
		before(r)
		r.write(r.create("t", 1), 0, "a")
		r.kill(false)
		if err := errors.Join(r.fs.RemoveAll(folder), r.fs.Remove("data/recovery-points")); err != nil && !errors.Is(err, fs.ErrNotExist) {
			t.Fatal(err)
		}
		after(r)
		if r.start(); !r.reportedLoss() {
			t.Errorf("%s: %q", name, lines(r.b))
		}
	}
	nothing := func(*rig) {}
	f("inventory intact", nothing, nothing)
	f("inventory removed", nothing, func(r *rig) { r.overwrite("data/inventory", func([]byte) []byte { return nil }) })
	f("inventory cut", nothing, func(r *rig) { r.overwrite("data/inventory", func(b []byte) []byte { return b[:len(b)-12] }) })
	f("disk full", func(r *rig) { r.fs.Fail("write:inventory", 1, syscall.ENOSPC) }, nothing)
	f("no descriptors", func(r *rig) { r.fs.Fail("open:inventory", 1, syscall.EMFILE) }, nothing)
}
