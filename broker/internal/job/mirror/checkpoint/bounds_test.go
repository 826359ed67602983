package checkpoint

import (
	"bytes"
	"testing"

	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

func TestBoundsFollowAMovedReplica(t *testing.T) {
	on := func(id wire.TopicID, node wire.NodeID) *topicBounds {
		return &topicBounds{linkOf(id, &coord.Partition{Replicas: []wire.NodeID{node}}).Topic, []fetch.Bound{{Settled: 7}}}
	}
	var old boundMap
	cow.Set(&old, 1, on(1, 1))
	cow.Set(&old, 2, on(2, 3))
	all, id := cow.Fork(old), wire.PartitionID{Topic: 1}
	cow.Set(&all, 1, on(1, 2))
	for node, want := range map[wire.NodeID][]byte{1: fetch.AppendBound(nil, id, fetch.Bound{}), 2: fetch.AppendBound(nil, id, fetch.Bound{Settled: 7}), 3: nil} {
		if got := encodeBounds(node, old, all); !bytes.Equal(got, want) {
			t.Errorf("broker %d gets %x, want %x", node, got, want)
		}
	}
}
