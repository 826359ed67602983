package client

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// One partition forgets the producer, which takes a new id while batches for
// another partition are in doubt. Those must be retried under the old id.
func TestNewProducerIDRepeatsNothingElsewhere(t *testing.T) {
	for cutAfter := range 8 {
		bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
			const hop, records = 10 * time.Millisecond, 30
			p := newProducer(t, b.client(t), ProducerOptions{})
			mustProduce(t, p, *pinned(0, 8))
			b.change(func() { clear(b.topics["t"].parts[0].producers) })
			b.net.SetDelay(hop)
			time.AfterFunc(2*hop+time.Duration(cutAfter+1)*hop*2/3, func() { b.net.Cut(fakeAddr) })
			noError(t, p.ProduceAsync(t.Context(), *pinned(0, 8), nil))
			for i := range uint64(records) {
				noError(t, p.ProduceAsync(t.Context(), Record{Topic: "t", Partition: 1, Pinned: true, Value: counter(i)}, nil))
				time.Sleep(hop / 3)
			}
			noError(t, p.Flush(t.Context()))
			wantCounters(t, b.counters("t", 1), records)
			if b.count(wire.APIInitProducer) < 2 {
				t.Fatal("the producer kept its id")
			}
		})
	}
}
