package repl

import (
	"syscall"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// atEveryShortage lets node 1 run out of descriptors, and then of space, at each
// call that follows setUp. Its directory must survive, and the replica recover.
func atEveryShortage(t *testing.T, setUp func(*cluster) (start func())) {
	t.Helper()
	interrupted, stride := 0, 1
	if testenv.Quick() {
		stride = 3
	}
	for _, errno := range []error{syscall.EMFILE, syscall.ENOSPC} {
		for nth, reached := 0, true; reached; nth += stride {
			c := newCluster(t, smallSegments)
			c.send(7, 0)
			c.write(1, acksAll, 9)
			start, n, calls := setUp(c), c.nodes[1], 0
			n.fs.BeforeOp(func(op vfs.Op) error {
				needs := op.Kind == vfs.OpOpen || op.Kind == vfs.OpSyncDir || op.Kind == vfs.OpReadDir
				if errno == syscall.ENOSPC {
					needs = op.Kind == vfs.OpWrite || op.Kind == vfs.OpRename
				}
				if needs {
					if calls++; calls > nth {
						return errno
					}
				}
				return nil
			})
			start()
			c.run(500)
			n.fs.BeforeOp(nil)
			c.must(n.p.dir.disk.Err())
			if reached = calls > nth; n.p.Interrupted() {
				interrupted++
				n.set.Drop(testID)
				c.must(n.set.Open("t", testID, n.dir, c.settings, false, at(c.ms)))
				n.p = n.set.Replica(testID)
				c.want("committed records kept", c.view(1).End >= 12, true)
				c.elect(2, 3)
			}
			c.converge()
			c.elect(1, 2, 3)
			c.want("duplicate", c.send(7, 0), 0)
		}
	}
	if interrupted == 0 {
		t.Fatal("no shortage struck halfway")
	}
}

func TestShortageDuringLogEdit(t *testing.T) {
	for _, trim := range []wire.Offset{0, 13} { // a truncation, then a restart at the leader's start
		atEveryShortage(t, func(c *cluster) func() {
			c.isolate(1)
			c.write(1, acksOne, 6)
			c.run(2500)
			c.elect(2, 3)
			c.write(2, acksAll, 2)
			c.trim(trim)
			c.run(4000)
			return c.heal
		})
	}
}

func TestShortageDuringRepair(t *testing.T) {
	atEveryShortage(t, func(c *cluster) func() {
		c.run(4000)
		c.flip(1, 4)
		c.discover(1, 4)
		return func() {}
	})
}

func TestShortageDuringSwap(t *testing.T) {
	atEveryShortage(t, func(c *cluster) func() {
		c.run(4000)
		w, err := c.view(1).Log.Rewrite(0, 10)
		c.must(err)
		c.must(w.Copy(10))
		c.must(w.Finish())
		return func() {
			c.nodes[1].p.Maintain(func(l *storage.Log, _ mem.Now) error { return l.Swap(w) }, func(error) { w.Close() })
		}
	})
}

// The disk fills up in the second segment of an append that begins a new epoch.
func TestShortageWhileUndoingAnAppend(t *testing.T) {
	testenv.Medium(t)
	for _, noDescriptors := range []bool{false, true} {
		c := newCluster(t, smallSegments)
		c.write(1, acksAll, 2)
		c.isolate(1)
		c.elect(2, 3)
		c.write(2, acksAll, 6)
		n := c.nodes[1]
		n.fs.Fail("write:"+segmentPath(4), 0, syscall.ENOSPC)
		n.fs.Fail("write:leader-epoch", 0, syscall.ENOSPC)
		if noDescriptors {
			n.fs.Fail("open:"+segmentPath(0), 0, syscall.EMFILE)
		}
		data := c.read(2, 2, 8)
		n.p.log.editor.WithLog(func(now mem.Now, _ error) { n.p.follower.replicate(&peer.ReplicaResult{Data: data}, now) })
		c.run(0)
		c.must(n.p.dir.disk.Err())
		c.want("interrupted", n.p.Interrupted(), noDescriptors)
		if n.fs.Heal(); !noDescriptors {
			c.converge()
		}
	}
}
