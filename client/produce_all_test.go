package client

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// TestBareAmongOthers gives bare values together with records that differ from them in
// one thing each, into small batches and a small buffer: each is read as it was given.
func TestBareAmongOthers(t *testing.T) {
	bubble(t, map[string]int{"t": 1, "u": 1, "tu": 1}, func(t *testing.T, b *fake) {
		const buffer = 20 << 10
		longer := strings.Clone("tu") // begins where the usual name does
		p := newProducer(t, b.client(t), ProducerOptions{BatchBytes: 8 << 10, BufferBytes: buffer})
		rnd, rs, want := rand.New(rand.NewPCG(1, 0)), make([]Record, 5000), map[string][]string{}
		for i := range rs {
			r := Record{Topic: longer[:1], Value: counter(uint64(i)), Time: time.UnixMilli(7)}
			switch rnd.IntN(150) {
			case 0:
				r.Topic = "u"
			case 1:
				r.Key = []byte{}
			case 2:
				r.Headers = []wire.Header{{Key: []byte("h")}}
			case 3:
				r.Time = time.UnixMilli(8)
			case 4:
				r.Value = nil
			case 5:
				r.Value = make([]byte, rnd.IntN(9000))
			case 6:
				r.Topic = longer
			case 7:
				r.Topic = "t"
			}
			rs[i], want[r.Topic] = r, append(want[r.Topic], fmt.Sprintf("%#v", []any{r.Time.UnixMilli(), r.Key, r.Value, r.Headers}))
		}
		for len(rs) > 0 {
			n, err := p.TryProduceAll(t.Context(), rs, nil)
			if rs = rs[n:]; err != nil && err != ErrBufferFull || p.Buffered() > buffer {
				t.Fatalf("%v, %d bytes are buffered", err, p.Buffered())
			}
			if err := p.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for topic, want := range want {
			var got []string
			b.topics[topic].parts[0].each(func(_ wire.Batch, r *wire.Record) {
				got = append(got, fmt.Sprintf("%#v", []any{r.Time, r.Key, r.Value, r.Headers}))
			})
			if !slices.Equal(got, want) {
				t.Errorf("topic %s: its %d records are not the %d given", topic, len(got), len(want))
			}
		}
	})
}

// requests notes, from now on, how many records each batch of each request has.
func requests(t *testing.T, b *fake) *[][]int {
	var sent [][]int
	b.intercept(func(c *rpc.Call) bool {
		if c.API != wire.APIProduce {
			return false
		}
		var m wire.ProduceRequest
		if err := c.Decode(&m); err != nil {
			t.Error(err)
		}
		var sizes []int
		for _, batch := range m.Batches {
			sizes = append(sizes, batch.Count())
		}
		sent = append(sent, sizes)
		return false
	})
	return &sent
}

// TestBurst gives records of 1,000 bytes by one call to a producer that has nothing on
// its way, and looks at the first request.
func TestBurst(t *testing.T) {
	f := func(o ProducerOptions, records int, partitions int32, want ...int) {
		t.Helper()
		bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
			o.BatchBytes = 64 << 10
			p := newProducer(t, b.client(t), o)
			if _, err := p.Produce(t.Context(), Record{Topic: "t"}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			sent, rs := requests(t, b), make([]Record, records)
			for i := range rs {
				rs[i] = Record{Topic: "t", Pinned: true, Partition: int32(i) % partitions, Value: make([]byte, 1000)}
			}
			if _, err := p.ProduceAll(t.Context(), rs, nil); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if len(*sent) == 0 || !slices.Equal((*sent)[0], want) {
				t.Fatalf("%d records with %+v went as %v, want %v first", records, o, *sent, want)
			}
		})
	}

	f(ProducerOptions{}, 9, 3, 3, 3, 3)
	f(ProducerOptions{}, 250, 1, 64, 64, 64, 58)
	f(ProducerOptions{}, 210, 3, 64, 6, 64, 6, 64, 6)
	f(ProducerOptions{Codec: wire.Snappy}, 100, 1, 64, 36) // pooled encoders of zstd have a channel, which is of one bubble
	f(ProducerOptions{Linger: time.Second}, 100, 1, 64)
	f(ProducerOptions{BufferBytes: 200_000}, 180, 1, 64, 64) // the rest is encoded while those travel
}

// TestKeysTogether has keys scatter the records of one call: each is told of once,
// with the place where it lies, and together with a neighbour that lies behind it.
func TestKeysTogether(t *testing.T) {
	bubble(t, map[string]int{"t": 3}, func(t *testing.T, b *fake) {
		p := newProducer(t, b.client(t), ProducerOptions{BatchBytes: 4 << 10})
		rs := make([]Record, 3000)
		for i := range rs {
			rs[i] = Record{Topic: "t", Key: counter(uint64(i / 2)), Value: counter(uint64(i)), Time: time.UnixMilli(int64(1 + i/7))}
		}
		calls, told := 0, [3][]string{}
		_, err := p.ProduceAll(t.Context(), rs, func(from, to int, a Ack, err error) {
			calls++
			if err != nil || int(a.Offset) != len(told[a.Partition]) {
				t.Errorf("records %d to %d: %+v, %v", from, to, a, err)
			}
			for _, r := range rs[from:to] {
				told[a.Partition] = append(told[a.Partition], fmt.Sprint(r.Value, r.Time.UnixMilli()))
			}
		})
		if err = errors.Join(err, p.Flush(t.Context())); err != nil || calls > len(rs)/2 {
			t.Fatalf("%d calls, %v", calls, err)
		}
		for i := range told {
			var want, got []string
			for _, r := range rs {
				if PartitionOf(r.Key, 3) == int32(i) {
					want = append(want, fmt.Sprint(r.Value, r.Time.UnixMilli()))
				}
			}
			b.topics["t"].parts[i].each(func(_ wire.Batch, r *wire.Record) { got = append(got, fmt.Sprint(r.Value, r.Time)) })
			if !slices.Equal(got, want) || !slices.Equal(told[i], want) {
				t.Errorf("partition %d has %d records, %d were told of; they are not the %d given", i, len(got), len(told[i]), len(want))
			}
		}
	})
}
