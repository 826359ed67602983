package kafkaclients

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestFranzGoIsExactlyOnceThroughABlackout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		brokers := testcluster.Start(t, 3, func(c *broker.Config, _ *broker.Env) {
			c.KafkaListen = fmt.Sprintf("node%d:9092", c.Node)
		})
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		c, dialer := &cluster{T: t, ctx: ctx, seeds: []string{"node1:9092"}}, kgo.Dialer(brokers.Net.DialContext)
		async := []wire.Setting{{Key: "flush", Value: "async"}} // so that the blackout takes records
		for _, name := range []string{"in", "out"} {
			c.must(brokers.Call(1, &wire.CreateTopicRequest{Name: name, Partitions: 1, Settings: async}, new(wire.CreateTopicResponse)))
		}
		input := func(values ...string) {
			producer := c.franz(dialer, kgo.DefaultProduceTopic("in"))
			for _, v := range values {
				c.must(producer.ProduceSync(ctx, kgo.StringRecord(v)).FirstErr())
			}
		}
		session, err := kgo.NewGroupTransactSession(dialer, kgo.SeedBrokers(c.seeds...), kgo.TransactionalID("x"),
			kgo.ConsumerGroup("g"), kgo.ConsumeTopics("in"), kgo.DefaultProduceTopic("out"))
		c.must(err)
		defer session.Close()
		copyUpTo := func(last string) {
			for done := false; !done; {
				records := session.PollFetches(ctx).Records() // its errors report the loss
				c.must(ctx.Err())
				c.must(session.Begin())
				for _, r := range records {
					c.must(session.ProduceSync(ctx, &kgo.Record{Value: r.Value}).FirstErr())
				}
				committed, err := session.End(ctx, kgo.TryCommit)
				c.must(err)
				done = committed && len(records) > 0 && string(records[len(records)-1].Value) == last
			}
		}

		input("a")
		copyUpTo("a")
		time.Sleep(3 * time.Second) // flushes it
		input("b", "c")
		copyUpTo("c")
		for n := range 3 {
			brokers.CutPower(n + 1)
		}
		brokers.Restart()
		input("d", "e", "f")
		copyUpTo("f")
		c.equal("the input that is left", c.poll(c.franz(dialer, kgo.ConsumeTopics("in")), 4), "a\nd\ne\nf\n")
		reader := c.franz(dialer, kgo.ConsumeTopics("out"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		c.equal("the output", c.poll(reader, 6), "a\nb\nc\nd\ne\nf\n")
	})
}
