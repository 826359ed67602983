package repl

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// TestTrimOvertakesOtherCheckpoints trims on a slow disk, while more partitions
// wait for a recovery point than the checkpointer captures at once.
func TestTrimOvertakesOtherCheckpoints(t *testing.T) {
	const n = checkpoint.MaxCaptured + 50
	synctest.Test(t, func(t *testing.T) {
		s := openShop(t, 1, n, Settings{}, SetConfig{})
		defer s.stop()
		defer s.set.Close()
		for i := range n {
			s.produce(i, true, wire.AcksAll)
		}
		s.disks[0].BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync {
				time.Sleep(20 * time.Millisecond)
			}
			return nil
		})
		defer s.disks[0].BeforeOp(nil)
		time.Sleep(2 * time.Second)
		for _, i := range []int{n - 1, n / 2, 1} {
			began, done := time.Now(), make(chan error, 1)
			s.leader(i).Trim(1, func(_ wire.Offset, err error) { done <- err })
			if err := <-done; err != nil || time.Since(began) > 6*time.Second {
				t.Errorf("partition %d: %v after %v", i, err, time.Since(began))
			}
		}
	})
}

func TestTrimRefusals(t *testing.T) {
	c := newTxnCluster(t)
	f := func(before wire.Offset, want string) {
		t.Helper()
		o := c.trim(before)
		c.run(3000)
		c.want("trim", o, want)
	}
	c.writeTxn(1, 0, Write{})
	f(2, "OUT_OF_RANGE") // a transaction is open
	c.isolate(3)
	c.write(1, acksOne, 1)
	c.frozen = true
	c.elect(1, 2, 3)
	f(3, "OFFSET_NOT_AVAILABLE") // it may be committed
	f(0, "waiting")
}

func TestEvictionAndManualRetentionAreFenced(t *testing.T) {
	for name, drop := range map[string]func(*Partition, wire.Epoch){
		"evict":  func(p *Partition, epoch wire.Epoch) { p.Evict(epoch, 20, func() {}) },
		"retain": func(p *Partition, epoch wire.Epoch) { p.Retain(epoch, 20) },
	} {
		st := smallSegments
		st.Flush, st.ManualRetention, st.Log.RetentionBytes = Sync, true, 1
		c := newCluster(t, st)
		c.write(1, acksAll, 4)
		c.writeTxn(1, 0, Write{})
		c.write(1, acksAll, 15)
		drop(c.nodes[1].p, 1)
		c.run(0)
		c.want(name+" in another epoch", c.view(1).Start, 0)
		drop(c.nodes[1].p, 0)
		c.run(0)
		c.want(name+" up to the open transaction", []any{c.view(1).Err, c.view(1).Start}, "[<nil> 4]")
	}
}
