package integration

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A move must not trade a durable replica for one in the page cache.
func TestMoveSurvivesPowerCut(t *testing.T) {
	withAdminRig(t, 2, func(r *adminRig) {
		_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: adminTopic, Partitions: 1, Replication: 1,
			Settings: settingsFrom("flush=async", "flush.interval=1h")})
		r.must(err)
		producer, err := r.c.NewProducer(client.ProducerOptions{})
		r.must(err)
		ack, err := producer.Produce(r.ctx, client.Record{Topic: adminTopic, Value: []byte("old")})
		r.must(err)
		p := r.partitions(adminTopic)[0]
		from, to := int(p.Leader), int(3-p.Leader)
		r.Stop(from) // flushes
		r.Restart(from)
		r.must(r.c.MovePartitions(r.ctx, []wire.PartitionMove{{ID: p.ID, Replicas: []wire.NodeID{wire.NodeID(to)}}}, false))
		r.settle(2)

		r.CutPower(to)
		r.Restart(to)
		r.settle(2)
		if end := r.partitions(adminTopic)[0].Replicas[0].End; end != ack.Offset+1 {
			t.Errorf("the log ends at %d, want %d", end, ack.Offset+1)
		}
	})
}

func TestDecommissionRefusals(t *testing.T) {
	withAdminRig(t, 3, func(r *adminRig) {
		refused := func(err error, why string) {
			if err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("got %v, want a refusal with %q", err, why)
			}
		}
		r.create(1, 3)
		refused(r.c.DecommissionNode(r.ctx, 3, false), "topic alter orders")
		r.must(r.c.AlterTopic(r.ctx, adminTopic, client.TopicChange{Set: []wire.Setting{{Key: "trash.period", Value: "1h"}}}))
		r.must(r.c.DeleteTopic(r.ctx, r.partitions(adminTopic)[0].ID.Topic))
		refused(r.c.DecommissionNode(r.ctx, 3, false), "topic purge orders")

		r.Stop(r.Join()) // so that the decommission cannot finish
		r.must(r.c.DecommissionNode(r.ctx, 3, false))
		refused(r.c.SetVoters(r.ctx, []wire.NodeID{1, 2, 3}, false), "being decommissioned")
	})
}
