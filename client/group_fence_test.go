package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// The absent replica may have an uncommitted tail, which it would commit if it led next.
func TestGrowthWaitsForAReplicaThatMayHaveOlderRecords(t *testing.T) {
	testenv.Medium(t)
	for _, strictQueue := range []bool{false, true} {
		withGroupRig(t, 3, 1, func(r *groupRig) {
			_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "grown", Placement: [][]wire.NodeID{{1, 2}}, Settings: []wire.Setting{{Key: "min.insync.replicas", Value: "2"}}})
			r.ok(err)
			write := func(partition int32, value string) {
				_, err := r.producer.Produce(r.ctx, client.Record{Topic: "grown", Pinned: true, Partition: partition, Key: []byte("k"), Value: []byte(value)})
				r.ok(err)
			}
			o := queueOptions(1)
			o.Topics, o.Range = []string{"grown"}, client.Range{From: client.Start()}
			if strictQueue {
				r.makeQueue("order=strict")
				o.Range = client.Range{}
			}
			var seen numberLog
			ctx, stop := context.WithCancel(r.ctx)
			done := make(chan error)
			go func() { done <- r.c.Handle(ctx, o, seen.handle) }()
			defer func() { stop(); <-done }()
			write(0, "0")
			time.Sleep(5 * time.Second)

			r.Kill(1)
			time.Sleep(5 * time.Second)
			r.ok(r.c.AddPartitions(r.ctx, "grown", 2, false))
			write(1, "1")
			time.Sleep(30 * time.Second)
			r.equal("while it is away", seen.all(), []int{0})
			r.Restart(1)
			time.Sleep(5 * time.Second)
			r.equal("afterwards", seen.all(), []int{0, 1})
		})
	}
}
