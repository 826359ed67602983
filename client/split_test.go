package client

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// uneven returns the value of record i: most are small, and some are too large
// for TestSplit's limit in any batch, by any codec.
func uneven(rnd *rand.Rand, i int) (value []byte, tooLarge bool) {
	value = append(counter(uint64(i)), make([]byte, i%60)...)
	if i%41 == 40 {
		value, tooLarge = append(value, make([]byte, 500)...), true
	}
	for at := 8; at < len(value); at++ {
		value[at] = byte(rnd.Uint32())
	}
	return value, tooLarge
}

// TestSplit: a topic takes less than the producer's batches hold. Every record
// that fits alone is written, once and in order, with its offset; each other
// one fails, surely. What was learned is remembered.
func TestSplit(t *testing.T) {
	const limit, total = 400, 3000
	f := func(o ProducerOptions, chance int) {
		t.Helper()
		live := frames.Stats().LiveBytes
		bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
			rnd, noise, refused := rand.New(rand.NewPCG(1, 2)), rand.New(rand.NewPCG(3, 4)), 0
			b.onProduce = func(p wire.Batch) (wire.Code, bool) {
				switch {
				case len(p) > limit:
					if p.Count() > 1 {
						refused++
					}
					return wire.CodeTooLarge, false
				case chance > 0 && rnd.IntN(chance) == 0:
					return []wire.Code{wire.CodeBusy, wire.CodeNotLeader, wire.CodeTimeout}[rnd.IntN(3)], false
				}
				return wire.CodeOK, true
			}
			b.net.SetDelay(time.Millisecond)
			o.DeliveryTimeout = time.Hour
			p := newProducer(t, b.client(t), o)
			var next int
			var log []uint64
			outcome := func(i int, tooLarge bool, a Ack, err error) {
				switch {
				case t.Failed(): // once is enough
				case next != i:
					t.Errorf("outcome of %d, expected that of %d", i, next)
				case tooLarge && (!errors.Is(err, wire.CodeTooLarge) || errors.Is(err, ErrIndefinite)):
					t.Errorf("%d, too large: %v, %v", i, a, err)
				case !tooLarge && (err != nil || a.Offset != wire.Offset(len(log))):
					t.Errorf("%d: %v, %v; want offset %d", i, a, err, len(log))
				case !tooLarge:
					log = append(log, uint64(i))
				}
				next++
			}
			for i := 0; i < total; { // some given alone, some together
				rs := make([]Record, min(1+noise.IntN(60), total-i))
				large := make([]bool, len(rs))
				first := i
				for k := range rs {
					rs[k].Topic = "t"
					rs[k].Value, large[k] = uneven(noise, i)
					i++
				}
				var err error
				if len(rs) < 20 {
					rs, i = rs[:1], first+1
					err = p.ProduceAsync(t.Context(), rs[0], func(a Ack, err error) { outcome(first, large[0], a, err) })
				} else {
					_, err = p.ProduceAll(t.Context(), rs, func(from, to int, a Ack, err error) {
						for k := from; k < to; k++ {
							outcome(first+k, large[k], a, err)
							a.Offset++
						}
					})
				}
				if err != nil {
					t.Fatal(err)
				}
				if noise.IntN(30) == 0 {
					time.Sleep(time.Duration(noise.IntN(3)) * time.Millisecond)
				}
			}
			if err := p.Flush(t.Context()); err != nil || p.Buffered() != 0 || next != total {
				t.Fatal(err, p.Buffered(), next)
			}
			if got := b.counters("t", 0); !slices.Equal(got, log) {
				t.Fatalf("the log holds %d records, want %d in order", len(got), len(log))
			}
			if refused == 0 {
				t.Fatal("no batch was too large")
			}
			refused = 0
			for i := range total {
				if err := p.ProduceAsync(t.Context(), Record{Topic: "t", Value: counter(uint64(i))}, nil); err != nil {
					t.Fatal(err)
				}
			}
			if err := p.Flush(t.Context()); err != nil || refused > 0 {
				t.Fatalf("%d more batches were too large, %v", refused, err)
			}
		})
		if now := frames.Stats().LiveBytes; now != live {
			t.Fatalf("%d bytes of buffers are held, %d before", now, live)
		}
	}

	f(ProducerOptions{}, 0)
	f(ProducerOptions{BatchBytes: 1024}, 0)
	f(ProducerOptions{BatchBytes: 1024, InFlight: 1}, 20)
	f(ProducerOptions{BatchBytes: 4096, NotIdempotent: true}, 0)
	f(ProducerOptions{Linger: 2 * time.Millisecond}, 0)
	f(ProducerOptions{Codec: wire.Snappy}, 0)
	f(ProducerOptions{BatchBytes: 2048, Codec: wire.Gzip}, 0)
}

// TestSplitLossy splits where connections are lost too. Some batches are in
// doubt when they turn out too large, and fail; no record is written twice, or
// before an earlier one, and none that failed surely is in the log.
func TestSplitLossy(t *testing.T) {
	var refused, doubt int
	for seed := range uint64(10) {
		bubble(t, map[string]int{"t": 1}, func(t *testing.T, b *fake) {
			const limit, total = 600, 4000
			b.onProduce = func(p wire.Batch) (wire.Code, bool) {
				if len(p) > limit {
					refused++
					return wire.CodeTooLarge, false
				}
				return wire.CodeOK, true
			}
			net := &lossy{Dialer: b.net, rand: rand.New(rand.NewPCG(seed, 3)), mean: 20 << 10}
			c := b.client(t, func(o *Options) { o.Dialer = net; o.RequestTimeout = 500 * time.Millisecond })
			p := newProducer(t, c, ProducerOptions{BatchBytes: 2048, DeliveryTimeout: time.Hour})
			outcome := make([]error, 0, total)
			for i := range total {
				if err := p.ProduceAsync(t.Context(), Record{Topic: "t", Value: counter(uint64(i))}, func(a Ack, err error) {
					outcome = append(outcome, err)
				}); err != nil {
					t.Fatal(err)
				}
			}
			if err := p.Flush(t.Context()); err != nil || len(outcome) != total {
				t.Fatal(err, len(outcome))
			}
			written := make([]int, total)
			got := b.counters("t", 0)
			for _, v := range got {
				written[v]++
			}
			if !slices.IsSorted(got) {
				t.Fatal("out of order")
			}
			for i, err := range outcome {
				if errors.Is(err, ErrIndefinite) {
					doubt++
				}
				switch n := written[i]; {
				case n > 1, err == nil && n != 1, err != nil && !errors.Is(err, ErrIndefinite) && n > 0:
					t.Fatalf("record %d is %d times in the log: %v", i, n, err)
				}
			}
		})
	}
	t.Logf("%d batches too large, %d records in doubt", refused, doubt)
	if refused == 0 || doubt == 0 {
		t.Fatal("not what this test is for")
	}
}
