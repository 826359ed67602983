package repl

import (
	"testing"
	"time"

	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// TestTrimOvertakesOtherCheckpoints trims on a slow disk, while more partitions
// wait for a recovery point than the checkpointer captures at once.
func TestTrimOvertakesOtherCheckpoints(t *testing.T) {
	const n = checkpoint.MaxCaptured + 50
	testenv.Bubble(t, func(t *testing.T) {
		s := openShop(t, 1, n, Settings{}, SetConfig{})
		defer s.stop()
		defer s.set.Close()
		for i := range n {
			s.produce(i, true, wire.AcksAll)
		}
		s.disks[0].BeforeOp(func(op storage.Op) error {
			if op.Kind == storage.OpSync {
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
