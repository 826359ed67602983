package client

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/wire"
)

// TestStuckPartition: records that may go anywhere do not gather where none can
// be sent, and come back to it later.
func TestStuckPartition(t *testing.T) {
	bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
		var well atomic.Bool
		b.onProduce = func(m wire.Batch) (wire.Code, bool) {
			if m.Partition() == 1 && !well.Load() {
				return wire.CodeNotLeader, false
			}
			return wire.CodeOK, true
		}
		p := newProducer(t, b.client(t), ProducerOptions{})
		var acked [3]int
		give := func(n int) {
			t.Helper()
			for range n {
				if err := p.ProduceAsync(t.Context(), Record{Topic: "t"}, func(a Ack, err error) {
					if err != nil {
						t.Error(err)
					}
					acked[a.Partition]++
				}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Millisecond)
				synctest.Wait()
			}
		}
		give(100)
		if n := acked[0] + acked[2]; n != 99 {
			t.Fatalf("%d of 100 records were sent; one may wait for the partition that is stuck", n)
		}
		well.Store(true)
		time.Sleep(time.Second)
		give(99)
		if acked[1] < 30 {
			t.Fatalf("partition 1 got %d records after it was well again", acked[1])
		}
	})
}
