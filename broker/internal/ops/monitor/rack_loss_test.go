package monitor

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestRacksFollowChanges(t *testing.T) {
	h, m := nodetest.New(t), new(Racks)
	probe := func(r *health.Report) { m.Check(r, h.Node.Image(), nil) }
	join := func(node wire.NodeID) {
		r := h.Node.Image().Broker(1).Registration
		r.Node, r.Rack, r.Incarnation, r.Dirs = node, fmt.Sprint(node), h.NewID(), []coord.BrokerDir{{ID: h.NewID(), Path: "a"}}
		r.Listeners = []coord.Listener{{Name: coord.ListenerPeer, Addr: fmt.Sprintf("n%d:1", node)}}
		h.Must(h.Submit(coord.RegisterBroker{Registration: r}))
		h.Must(h.Submit(coord.UnfenceBroker{Node: node, Epoch: h.Node.Image().Broker(node).Epoch}))
	}
	join(2)
	h.Must(h.Submit(coord.CreateTopic{Name: "single", Partitions: 2, Replication: 1}))
	healthtest.Want(t, probe, h.Now())
	join(3)
	healthtest.Want(t, probe, h.Now(), "rack_missing", "rack_records")
	h.Must(h.Submit(coord.DeleteTopic{ID: h.Node.Image().Topic("single").ID}))
	healthtest.Want(t, probe, h.Now(), "rack_missing")

	const partitions = 200
	h.Must(h.Submit(coord.CreateTopic{Name: "spread", Partitions: partitions, Replication: 3}))
	if n := testing.AllocsPerRun(3, func() { probe(new(health.Report)) }); n >= partitions {
		t.Errorf("a probe of %d unchanged partitions allocates %v times", partitions, n)
	}
}
