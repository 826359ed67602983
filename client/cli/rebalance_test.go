package cli

import (
	"strings"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestBrokersBeforeAndAfter(t *testing.T) {
	nodes := []wire.NodeDescription{
		{ID: 1, Up: true, Dirs: []wire.DirDescription{{Bytes: 4 << 30, Free: 4 << 30}}},
		{ID: 2, Up: true, Dirs: []wire.DirDescription{{Free: 8 << 30}}},
	}
	var all []wire.PartitionStatus
	for n := range int32(4) {
		all = append(all, wire.PartitionStatus{
			ID: wire.PartitionID{Topic: 2000, Partition: n}, Topic: "t", Leader: 1, ISR: []wire.NodeID{1}, Replicas: []wire.ReplicaStatus{{Node: 1, Bytes: 1 << 30}},
		})
	}
	traffic := client.Traffic{ // three partitions are not listed
		Topics:     []client.LogTraffic{{Topic: "t", BytesIn: 400, BytesOut: 800}},
		Partitions: []client.LogTraffic{{Topic: "t", BytesIn: 100, BytesOut: 200}},
	}
	var out strings.Builder
	err := brokerChanges(client.NewRebalancePlan(nodes, all, traffic).Brokers, true).write(&out)
	const want = "1 4 -> 2 4 -> 2 4.0GiB -> 2.0GiB 50% -> 25% 400B -> 200B 800B -> 400B"
	if err != nil || !strings.Contains(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("got %v and\n%s\nwant the row %s", err, &out, want)
	}
}
