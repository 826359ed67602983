package repl

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestSetReturnsDiskErrors(t *testing.T) {
	f := func(name, failing string, fault error, call func(r *rig, dir *storage.Dir) error) {
		t.Helper()
		r := newRig(t, Settings{}, SetConfig{})
		dir := r.p.Dir()
		r.do(strings.Fields("produce a from=7"))
		r.do([]string{"turn"})
		r.fs.Fail(failing, 1, fault)
		if err := call(r, dir); !errors.Is(err, fault) {
			t.Errorf("%s: %v", name, err)
		}
	}
	other := wire.PartitionID{Topic: testID.Topic}
	relocate := func(r *rig, dir *storage.Dir) error {
		return r.set.Relocate(r.p, storage.NewRelocation(dir, testDir(t, r.fs, "target"), "t", testID), r.now())
	}

	f("new replica", "mkdir:partition", syscall.EIO, func(r *rig, dir *storage.Dir) error {
		return r.set.Open("t", other, dir, Settings{}, true, r.now())
	})
	f("existing replica", "readdir:partition-0003", syscall.EIO, func(r *rig, dir *storage.Dir) error {
		logtest.Want(t, "drop", r.set.Drop(testID), nil)
		return r.set.Open("t", testID, dir, Settings{}, false, r.now())
	})
	f("inventory", "write:inventory", syscall.EIO, func(r *rig, dir *storage.Dir) error {
		logtest.Want(t, "open", r.set.Open("t", other, dir, Settings{}, true, r.now()), nil)
		return r.set.SaveInventory(dir)
	})
	f("close before a relocation", "open:.producers", syscall.EMFILE, relocate)
	f("copy of a relocation", "write:target/moving", syscall.EIO, relocate)
	f("checkpoint that a close takes over", "write:.producers", syscall.EIO, func(r *rig, _ *storage.Dir) error {
		r.p.log.storage.CancelReplay() // asks for a snapshot
		r.p.log.checkpoints.Capture(r.now())
		return r.set.Drop(testID)
	})
}

func TestRefusedAppendsGetNoAck(t *testing.T) {
	r := newRig(t, Settings{}, SetConfig{})
	r.ms = 1
	r.fs.Fail("write:.log", 0, syscall.ENOSPC)
	for range sampleEvery { // one of them is timed
		r.seen = nil
		r.do([]string{"produce", "a"})
		r.do([]string{"turn"})
		logtest.Want(t, "response", r.seen[len(r.seen)-1], "a=DISK_FULL")
	}
}

func TestFailedIdleRollFailsTheDirectory(t *testing.T) {
	c := newCluster(t, Settings{Log: storage.Options{SegmentAge: 5 * time.Second}})
	c.write(1, acksAll, 1)
	c.nodes[1].fs.Fail("open:"+segmentPath(1), 1, syscall.EIO)
	c.run(30_000)
	c.want("error", wire.CodeOf(c.view(1).Err), "OFFLINE")
}

func TestCloseWaitsForAnEditorJob(t *testing.T) {
	p := newRig(t, Settings{}, SetConfig{}).p
	p.log.editor.StartJob("job", func() error { return nil }, func(mem.Now, error) {})
	logtest.Want(t, "may close", p.quiesce(), false)
}

// After Close has returned, the files may have a new owner.
func TestCloseWaitsForWorkOnTheFiles(t *testing.T) {
	f := func(name string, hold func(s *shop, wait func())) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := openShop(t, 1, 1, Settings{}, SetConfig{})
				defer s.stop()
				resume, ended := make(chan struct{}), make(chan struct{}, 1)
				hold(s, func() { <-resume })
				go func() {
					s.set.Close()
					ended <- struct{}{}
				}()
				synctest.Wait()
				if len(ended) > 0 {
					t.Error("it has not waited")
				}
				close(resume)
				<-ended
			})
		})
	}

	f("checkpointer", func(s *shop, wait func()) {
		s.settled(0)
		s.disks[0].BeforeOp(func(op vfs.Op) error {
			if strings.Contains(op.Name, "recovery-points") {
				wait()
			}
			return nil
		})
		time.Sleep(3 * time.Second)
	})
	f("event loop of a failed directory", func(s *shop, wait func()) {
		p := s.leader(0)
		go p.Maintain(func(*storage.Log, mem.Now) error { wait(); return nil }, func(error) {})
		synctest.Wait()
		p.dir.disk.Fail(syscall.EIO)
	})
}
