package heal

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// grown returns the metadata before and after the brokers 4 and 5 join three that hold two topics.
func grown(t *testing.T) (before, after *coord.Image) {
	h := nodetest.New(t)
	join := func(node wire.NodeID) {
		r := h.Node.Image().Broker(1).Registration
		r.Node, r.Incarnation, r.Dirs = node, h.NewID(), []coord.BrokerDir{{ID: h.NewID(), Path: "a"}}
		r.Listeners = []coord.Listener{{Name: coord.ListenerPeer, Addr: fmt.Sprintf("n%d:1", node)}}
		h.Must(h.Submit(coord.RegisterBroker{Registration: r}))
		h.Must(h.Submit(coord.UnfenceBroker{Node: node, Epoch: h.Node.Image().Broker(node).Epoch}))
	}
	join(2)
	join(3)
	h.Must(h.Submit(coord.CreateTopic{Name: "a", Partitions: 12, Replication: 3}))
	h.Must(h.Submit(coord.CreateTopic{Name: "b", Partitions: 12, Replication: 3}))
	before = h.Node.Image()
	join(4)
	join(5)
	return before, h.Node.Image()
}

func TestImbalanceMustLast(t *testing.T) {
	even, skewed := grown(t)
	var m imbalance
	var now time.Duration
	f := func(image *coord.Image, after time.Duration, want int) {
		t.Helper()
		now += after
		if got := m.observe(image, now); len(got) != want {
			t.Fatalf("findings %v, want %d", got, want)
		}
	}
	f(even, 0, 0)
	f(even, time.Hour, 0)
	f(skewed, 0, 0)
	f(skewed, imbalanceDelay-1, 0)
	f(skewed, 1, 1)
	large, tiny := []wire.DirDescription{{Free: 1 << 40}}, []wire.DirDescription{{Free: 1 << 30}}
	m.disks = disks{1: large, 2: large, 3: large, 4: tiny, 5: tiny}
	f(skewed, 0, 0) // a rebalance would give the new brokers nothing
}

func TestHealingSpreadsEachTopicByDisks(t *testing.T) {
	_, image := grown(t)
	p := newPlan(image, 1, available(image)[1:])
	p.space = map[wire.NodeID]int64{4: 1 << 30, 5: 1 << 30}
	p.capacity = map[wire.NodeID]int64{4: 2 << 30, 5: 1 << 30}
	for _, id := range p.wanted {
		p.bytes[id] = 1
	}
	replicas, leaders := map[wire.NodeID]int{}, map[wire.NodeID]int{}
	for _, m := range p.moves() {
		if m.ID.Topic == image.Topic("b").ID {
			leaders[m.Replicas[0]]++
			for _, node := range m.Replicas {
				replicas[node]++
			}
		}
	}
	if !maps.Equal(replicas, map[wire.NodeID]int{2: 12, 3: 12, 4: 8, 5: 4}) || leaders[4]+leaders[5] != 4 {
		t.Errorf("replicas %v and leaders %v", replicas, leaders)
	}
}
