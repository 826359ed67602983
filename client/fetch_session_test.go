package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

// TestSessionsLoseNothing reads many partitions through pauses and broker
// failures. Every record arrives once, in order, and idle cursors cost nothing.
func TestSessionsLoseNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = client.MinSessionPartitions + 8
		ok := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		cluster := testcluster.Start(t, 3)
		c, err := client.New(client.Options{Servers: cluster.Addrs(), Dialer: cluster.Net})
		ok(err)
		defer c.Close()
		_, err = c.CreateTopic(ctx, client.TopicSpec{Name: "t", Partitions: partitions})
		ok(err)
		p, err := c.NewProducer(client.ProducerOptions{})
		ok(err)
		x, err := c.NewConsumer(client.ConsumerOptions{MaxWait: 500 * time.Millisecond})
		ok(err)
		ok(x.AssignTopic(ctx, "t", client.Range{}))
		rng, next := rand.New(rand.NewPCG(1, 2)), make([]wire.Offset, partitions)
		for round := range 100 {
			switch paused := rng.Int32N(partitions); {
			case round == 30:
				cluster.Kill(2)
			case round == 60:
				cluster.Restart(2)
			case round%3 == 0:
				ok(x.Pause("t", paused))
				ok(x.Resume("t", paused))
			}
			unread := 1 + rng.IntN(4)
			for range unread {
				_, err := p.Produce(ctx, client.Record{Topic: "t", Key: fmt.Append(nil, rng.Int())})
				ok(err)
			}
			began := time.Now()
			for unread > 0 {
				ms, err := x.Poll(ctx)
				ok(err)
				for _, m := range ms {
					if m.Offset != next[m.Partition] {
						t.Fatalf("partition %d: offset %d, want %d", m.Partition, m.Offset, next[m.Partition])
					}
					next[m.Partition]++
					unread--
				}
			}
			if took := time.Since(began); round < 30 && took > 125*time.Millisecond {
				t.Fatalf("round %d waited %v for committed records", round, took)
			}
		}
		time.Sleep(3 * time.Second)
		if client.ActiveCursors(x) > 0 {
			t.Errorf("%d idle cursors are outside the sessions", client.ActiveCursors(x))
		}
	})
}
