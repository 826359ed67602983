package repl

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// queuedAck returns a write whose response, like a connection's, follows the iteration.
func queuedAck(t *testing.T, p *Partition, sent *atomic.Bool) []Write {
	return []Write{{Acks: acksAll, Batch: testBatch(t, 0, 0, 1, 100, "v"), Done: func(_ storage.Appended, err error) {
		if err == nil {
			p.SendAfterIteration(func() { sent.Store(true) })
		}
	}}}
}

// TestEnterHoldsNoResponse lets one connection's iteration acknowledge the write of
// another. The response must wait neither for the next fsync nor for Leave.
func TestEnterHoldsNoResponse(t *testing.T) {
	for _, alone := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := openShop(t, 1, 1, Settings{Flush: Sync}, SetConfig{})
			defer s.set.Close()
			defer s.stop()
			p, _ := s.set.Leader(s.id(0))
			var sent, ignored atomic.Bool
			p.Submit(queuedAck(t, p, &ignored))
			synctest.Wait()

			disk := make(chan struct{})
			s.disks[0].BeforeOp(func(op vfs.Op) error {
				if strings.Contains(op.Kind, "sync") {
					<-disk
				}
				return nil
			})
			p.Submit(queuedAck(t, p, &sent))
			synctest.Wait()
			enter := make(chan struct{})
			go func() { // the loop belongs to the goroutine that got it
				if !p.Produce(queuedAck(t, p, &ignored)) {
					t.Error("the loop is busy")
					return
				}
				<-enter
				p.Enter(alone)
			}()
			synctest.Wait()
			disk <- struct{}{}
			synctest.Wait()
			close(enter)
			synctest.Wait()
			if !sent.Load() {
				t.Errorf("alone %t: the response to a durable write is held back", alone)
			}
			close(disk)
			synctest.Wait()
			p.Leave()
		})
	}
}
