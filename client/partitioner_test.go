package client_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestPartitioner(t *testing.T) {
	withGroupRig(t, 1, 3, func(r *groupRig) {
		p, err := r.c.NewProducer(client.ProducerOptions{Partitioner: client.PartitionerFunc(func(_ string, key []byte, n int32) int32 {
			if string(key) == "bad" || string(key) == "bad after growth" && n > 3 {
				return n
			}
			return n - 1
		})})
		r.ok(err)
		keyed := func(key any) client.Record { return client.Record{Topic: "t", Key: fmt.Append(nil, key)} }
		f := func(rs []client.Record, want ...wire.Offset) {
			t.Helper()
			_, err := p.ProduceAll(r.ctx, rs, nil)
			r.ok(err)
			r.ok(p.Flush(r.ctx))
			ends, err := r.c.Offsets(r.ctx, "t", client.End())
			if r.ok(err); !slices.EqualFunc(ends, want, func(f client.Found, end wire.Offset) bool { return f.Offset == end }) {
				t.Fatalf("ends %v, want %v", ends, want)
			}
		}

		rs := []client.Record{{Topic: "t", Key: []byte("pinned"), Pinned: true}}
		for n := range 20 {
			rs = append(rs, keyed(n))
			_, err = p.Schedule(r.ctx, keyed(n), time.Now())
			r.ok(err)
		}
		time.Sleep(time.Second)
		f(rs, 1, 0, 40)

		_, err = p.Schedule(r.ctx, keyed("bad"), time.Now())
		r.fails(err, wire.CodeUnknownPartition)
		accepted, err := p.ProduceAll(r.ctx, []client.Record{keyed(1), keyed(2), keyed("bad")}, nil)
		r.fails(err, wire.CodeUnknownPartition)
		r.equal("accepted", accepted, 2)
		f(nil, 1, 0, 42)

		other, _ := r.newClient()
		r.ok(other.AddPartitions(r.ctx, "t", 4, false))
		f([]client.Record{keyed(1), keyed("bad after growth")}, 1, 0, 43, 1) // an accepted record is not dropped
	})
}

// The partitioner runs under the producer's locks, and after a topic's growth on its goroutines.
func TestPartitionerPanicFailsTheRecord(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		p, err := r.c.NewProducer(client.ProducerOptions{Partitioner: client.PartitionerFunc(func(_ string, key []byte, n int32) int32 {
			return int32(key[0]) % n
		})})
		r.ok(err)
		good, empty := client.Record{Topic: "t", Key: []byte("k")}, client.Record{Topic: "t", Key: []byte{}}
		accepted, err := p.ProduceAll(r.ctx, []client.Record{good, good, empty}, nil)
		r.fails(err, wire.CodeUnknownPartition)
		r.equal("accepted", accepted, 2)
		_, err = p.Produce(r.ctx, good)
		r.ok(err)
	})
}
