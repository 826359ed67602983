package client

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestOptions(t *testing.T) {
	client := func(ok bool, o Options) {
		t.Helper()
		if c, err := New(o); (err == nil) != ok {
			t.Fatalf("%+v: %v", o, err)
		} else if ok {
			c.Close()
		}
	}
	producer := func(ok bool, o ProducerOptions) {
		t.Helper()
		if err := o.fill(); (err == nil) != ok {
			t.Fatalf("%+v: %v", o, err)
		}
	}
	consumer := func(ok bool, o ConsumerOptions) {
		t.Helper()
		if err := o.fill(); (err == nil) != ok {
			t.Fatalf("%+v: %v", o, err)
		}
	}

	client(true, Options{Servers: []string{"h:1", "[::1]:7400"}})
	client(false, Options{})
	client(false, Options{Servers: []string{"h"}})
	client(false, Options{Servers: []string{"h:1"}, RequestTimeout: -1})
	producer(true, ProducerOptions{})
	producer(true, ProducerOptions{InFlight: 1, Linger: 3 * time.Millisecond, BatchBytes: wire.MaxBatchBytes})
	producer(false, ProducerOptions{InFlight: 6})
	producer(false, ProducerOptions{InFlight: -1})
	producer(false, ProducerOptions{Linger: 1500 * time.Microsecond})
	producer(false, ProducerOptions{BatchBytes: 100})
	producer(false, ProducerOptions{BatchBytes: wire.MaxBatchBytes + 1})
	producer(false, ProducerOptions{BufferBytes: -1})
	producer(false, ProducerOptions{Codec: 3})
	producer(false, ProducerOptions{Acks: 3})
	consumer(true, ConsumerOptions{})
	consumer(true, ConsumerOptions{BufferBytes: 1000})
	consumer(false, ConsumerOptions{BufferBytes: -1})
	consumer(false, ConsumerOptions{MaxWait: time.Microsecond})
	consumer(false, ConsumerOptions{PartitionBytes: maxFetch + 1})
	consumer(false, ConsumerOptions{RequestBytes: maxFetch + 1})
	consumer(false, ConsumerOptions{RequestBytes: -1})
	consumer(false, ConsumerOptions{Reset: 3})
}

// TestAnswerBytes: how much a consumer asks for, and that the answer fits its buffer.
func TestAnswerBytes(t *testing.T) {
	f := func(o ConsumerOptions, partitions, each, memory int) {
		t.Helper()
		if err := o.fill(); err != nil {
			t.Fatal(err)
		}
		if got, _ := o.answerBytes(partitions); got != memory || o.PartitionBytes != each {
			t.Fatalf("%+v: %d for %d partitions, want %d, and %d of each", o, got, partitions, memory, each)
		}
	}

	f(ConsumerOptions{}, 1, 1<<20, 1<<20)
	f(ConsumerOptions{}, 1000, 1<<20, 1<<20)
	f(ConsumerOptions{}, 10_000, 1<<20, 4<<20) // the results alone take most of a MiB
	f(ConsumerOptions{RequestBytes: 8 << 20}, 2, 8<<20, 8<<20)
	f(ConsumerOptions{RequestBytes: 64 << 10}, 1, 64<<10, 64<<10)
	f(ConsumerOptions{RequestBytes: 1_500_000}, 1, 1<<20, 1<<20)
	f(ConsumerOptions{BufferBytes: 2 << 20}, 1, 512<<10, 512<<10)
	f(ConsumerOptions{PartitionBytes: 100 << 10}, 1, 100<<10, 128<<10)
	f(ConsumerOptions{PartitionBytes: 100 << 10}, 50, 100<<10, 1<<20)
	f(ConsumerOptions{PartitionBytes: 2 << 20}, 3, 2<<20, 2<<20)
	f(ConsumerOptions{PartitionBytes: 2 << 20, BufferBytes: 1 << 20}, 3, 1<<20, 1<<20)
	for buffer := int64(1); buffer < 1<<27; buffer *= 3 {
		for request := 0; request < maxFetch; request = request*2 + 77 {
			for n := 1; n < 1000; n *= 3 {
				o := ConsumerOptions{BufferBytes: buffer, RequestBytes: request}
				o.fill()
				memory, records := o.answerBytes(n)
				empty := 16 + len((&wire.FetchResponse{Partitions: make([]wire.FetchResult, n)}).AppendTo(nil, 0))
				if records < 1 || records > o.RequestBytes || empty+records > memory || int64(memory) > max(buffer, int64(n)<<10) {
					t.Fatalf("a buffer of %d bytes, requests of %d, %d partitions: %d for an answer with %d", buffer, request, n, memory, records)
				}
			}
		}
	}
}
