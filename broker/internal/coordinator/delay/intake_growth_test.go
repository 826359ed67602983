package delay

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A grownTopic is a delay topic whose target has grown, and other shards that never respond.
type grownTopic struct {
	*fakeTopic
	r     *rig
	image *coord.Image
	route Route
}

func (g *grownTopic) Image() *coord.Image { return g.image }

func (g *grownTopic) Routes(int32) []Route { return []Route{g.route} }

func (g *grownTopic) Call(node wire.NodeID, ch peernet.Channel, req, resp wire.Message, done func(error)) {
	if _, forwarded := req.(*peer.CancelInShardRequest); !forwarded {
		g.r.Call(node, ch, req, resp, done)
	}
}

func TestSilentShardHoldsDeliveriesOnlySoLong(t *testing.T) {
	h, r := nodetest.New(t), newRig(t)
	route := Route{h.Create("later").ID(), h.Create("orders").ID().Topic}
	h.Must(h.Submit(coord.CreateInternalTopic{ID: coord.DelaysTopic}))
	h.Must(h.Submit(coord.AddPartitions{ID: route.Target, Total: 2}))
	h.Must(h.Submit(coord.Put{Ops: []coord.Op{Claim{Route: route, phase: claimOpen, version: coord.Absent}.op()}}))
	g := &grownTopic{&r.topic, r, h.Node.Image(), route}
	r.c.config.Topics, r.c.config.Net = g, g
	r.produce(timeout("a", "paid", 1000), timeout("b", "unpaid", 1000))
	r.takeAll()
	r.produce(tombstone("a"))
	r.fetch()
	r.wantAfter(maxForwardWait-time.Second, 0)
	r.wantAfter(2*time.Second, 0, "unpaid")
	r.Advance(overdueAfter)
	if _, blocked := r.c.Intake(); len(blocked) != 1 || blocked[0].Why != errForwarding {
		t.Errorf("blocked routes: %v", blocked)
	}
	healthtest.Want(t, r.c.Health, r.Now())
}
