package client

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func TestScheduleAllServesPartitionsInParallel(t *testing.T) {
	const responseTime = 100 * time.Millisecond
	f := func(partitions, shards, wantRounds int) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			broker := newFake(t, map[string]int{"t": partitions})
			var mu sync.Mutex
			shardOf := map[wire.UUID]int32{} // by session
			broker.intercept(func(c *rpc.Call) bool {
				if c.API == wire.APIFindCoordinator {
					c.Reply(&wire.FindCoordinatorResponse{Shards: slices.Repeat([]wire.ShardLeader{{Node: 1, Addr: fakeAddr}}, shards)})
					return true
				}
				var req wire.ScheduleRequest
				if c.API != req.API() || c.Decode(&req) != nil {
					return false
				}
				shard := wire.ShardOf(wire.PartitionID{Topic: req.Batch.Topic(), Partition: req.Batch.Partition()}.String(), shards)
				mu.Lock()
				defer mu.Unlock()
				if earlier, ok := shardOf[req.Session.ID]; ok && earlier != shard {
					t.Errorf("a session was used for the shards %d and %d", earlier, shard)
				}
				shardOf[req.Session.ID] = shard
				time.AfterFunc(responseTime, func() { c.Reply(new(wire.ScheduleResponse)) })
				return true
			})
			p, err := broker.client(t).NewProducer(ProducerOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			var records []DelayedRecord
			for n := range int32(partitions) {
				records = append(records, DelayedRecord{Record: Record{Topic: "t", Partition: n, Pinned: true}, After: time.Hour})
			}
			for range 2 {
				began := time.Now()
				_, err = p.ScheduleAll(t.Context(), records)
				if rounds := int(time.Since(began) / responseTime); err != nil || rounds != wantRounds {
					t.Errorf("got %v after %d rounds, want %d", err, rounds, wantRounds)
				}
			}
			if len(shardOf) > min(partitions, shards*maxScheduling) {
				t.Errorf("%d sessions", len(shardOf))
			}
		})
	}
	f(96, 16, 1) // a connection takes 100 requests
	f(maxScheduling+1, 1, 2)
}
