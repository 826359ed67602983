package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func wantSample(t *testing.T, b *broker.Broker, name, labels string, want float64) {
	t.Helper()
	if got := anonymous(t, b).metric("teralog_"+name, labels); got != want {
		t.Errorf("%s{%s} is %v, want %v", name, labels, got, want)
	}
}

func TestTrafficByTopicAndErrorsByCode(t *testing.T) {
	onCompressedTopic(t, 3, "lz4", func(c *compressedTopic) {
		c.write(c.request(0, compressible(0), wire.None), wire.CodeOK, 0)
		c.produce(batch(0, "v"), protocol.OK, 1)
		c.stored()
		b := c.cluster.Broker(c.leader)
		stored := anonymous(c.T, b).metric("teralog_partition_bytes", `topic="t",partition="0"`)
		wantSample(c.T, b, "topic_produce_records_total", `topic="t"`, 2)
		wantSample(c.T, b, "topic_produce_bytes_total", `topic="t"`, stored)
		wantSample(c.T, b, "topic_fetch_records_total", `topic="t"`, 2) // without the followers' fetches
		wantSample(c.T, b, "topic_fetch_bytes_total", `topic="t"`, stored)

		c.write(c.request(5, "v", wire.None), wire.CodeOutOfOrderSequence, -1)
		at := wire.FetchPartition{Topic: c.id, Offset: 99, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}
		c.expect(c.cluster.Call(c.leader, &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1, Partitions: []wire.FetchPartition{at}}, new(wire.FetchResponse)), nil)
		c.expect(wire.CodeOf(c.cluster.Call(c.leader, &wire.TrimRequest{Topic: c.id + 1}, new(wire.TrimResponse))), wire.CodeNotLeader)
		c.produce(batch(0, "other"), protocol.InvalidRecord, -1)
		c.fetch(99)
		c.create()
		wantSample(c.T, b, "errors_total", `api="Produce",code="OUT_OF_ORDER_SEQUENCE"`, 1)
		wantSample(c.T, b, "errors_total", `api="Fetch",code="OUT_OF_RANGE"`, 1)
		wantSample(c.T, b, "errors_total", `api="Trim",code="NOT_LEADER"`, 1)
		wantSample(c.T, b, "kafka_errors_total", `api="Produce",code="INVALID_RECORD"`, 1)
		wantSample(c.T, b, "kafka_errors_total", `api="Fetch",code="OFFSET_OUT_OF_RANGE"`, 1)
		wantSample(c.T, b, "kafka_errors_total", `api="CreateTopics",code="TOPIC_ALREADY_EXISTS"`, 1)
	})
}

func TestWorstPartitionAndStandbyMetrics(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "a b"))
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		for range 3 {
			value(p.Produce(a.ctx, client.Record{Topic: "orders", Pinned: true, Partition: 1}))(a)
		}
		a.commit(1)
		a.must(a.SetGroupOffsets(a.ctx, "billing", client.GroupOffset{Topic: "orders", Partition: 1}))
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "backlog.groups", Value: "billing"}, {Key: "backlog.bytes", Value: "1GiB"}}}))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		time.Sleep(2 * time.Minute) // the groups rest
		standby := func(s *site, want float64) {
			s.t.Helper()
			const labels = `group="billing",topic="orders"`
			wantSample(s.t, s.Broker(1), "group_lag_records", labels, 4)
			wantSample(s.t, s.Broker(1), "group_max_lag_records", labels, 3)
			wantSample(s.t, s.Broker(1), "group_max_lag_partition", labels, 1)
			wantSample(s.t, s.Broker(1), "group_standby", `group="billing"`, want)
			wantSample(s.t, s.Broker(1), "backlog_standby", `topic="orders"`, want)
			wantSample(s.t, s.Broker(1), "cluster_standby_topics", "", want)
		}
		standby(a, 0)
		standby(b, 1)
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		time.Sleep(5 * time.Second)
		standby(b, 0)
	})
}

func TestQueueMetricsByGroup(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		a.must(a.write("orders", "good bad"))
		a.must(a.Operator().AlterGroup(a.ctx, "workers", client.GroupChange{Set: settings("share.auto.offset.reset=earliest")}))
		ctx, cancel := context.WithTimeout(a.ctx, 30*time.Second)
		defer cancel()
		options := client.HandlerOptions{Group: "workers", Topics: []string{"orders"}}
		a.Handle(ctx, options, func(_ context.Context, d client.Delivery) error {
			if string(d.Value) == "bad" {
				return client.Permanent(errors.New("bad order"))
			}
			return nil
		})
		time.Sleep(5 * time.Minute) // the counters outlast the workers
		b := a.Broker(1)
		wantSample(a.t, b, "share_group_deliveries_total", `group="workers"`, 2)
		wantSample(a.t, b, "share_group_redeliveries_total", `group="workers"`, 0)
		wantSample(a.t, b, "share_group_outcomes_total", `group="workers",outcome="accept"`, 1)
		wantSample(a.t, b, "share_group_outcomes_total", `group="workers",outcome="reject"`, 1)
		wantSample(a.t, b, "share_group_dead_letters_total", `group="workers"`, 1)
		wantSample(a.t, b, "topic_fetch_records_total", `topic="orders"`, 2)
	})
}
