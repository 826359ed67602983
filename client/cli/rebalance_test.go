package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testenv"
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

func TestRebalanceNeedsTheRight(t *testing.T) {
	testenv.Long(t)
	commands["user"], commands["acl"], commands["cluster"], commands["partition"] = User, ACL, Cluster, Partition
	s := newSecuredShell(t, func(n *inproc.Node) { n.Config.DataDirs = []string{"a", "b"} })
	s.run("topic create orders -p 2", "")
	s.run("partition move orders/0 --node 1 --dir a --wait", "")
	s.run("partition move orders/1 --node 1 --dir a --wait", "")
	s.run("user create --password-file monitor.password monitor", "")
	s.fails("cluster rebalance --auth-user monitor", "", exitAuth, "describe")
	s.run("acl allow --principal monitor --cluster --op describe", "")
	s.run("acl allow --principal monitor --topic * --op describe", "")
	s.fails("cluster rebalance --measure 100ms --auth-user monitor", "", exitAuth, "alter")
	s.shows("cluster moves -o json", `"moves": []`)
	s.shows("cluster rebalance --measure 0 --dry-run", "orders")
}

func TestMovesShowWhichWait(t *testing.T) {
	testenv.Long(t)
	s, _ := newClusterShell(t)
	s.run("topic create big -p 6 -r 1", "")
	for n := range 6 {
		s.run(fmt.Sprintf("partition move big/%d --to 1 --wait", n), "")
		for range 32 { // batches, so that no copy ends with its first fetch
			s.run(fmt.Sprintf("produce big --partition %d", n), strings.Repeat("v", 4<<10)+"\n")
		}
	}
	s.run("cluster throttle 8KiB/s", "")
	for n := range 6 {
		s.run(fmt.Sprintf("partition move big/%d --to 2", n), "")
	}
	for {
		out := s.run("cluster moves", "")
		if strings.Count(out, "big") != 6 {
			t.Fatalf("a move ended before two were shown as waiting:\n%s", out)
		}
		if strings.Count(out, "2 (waiting)") == 2 {
			break
		}
		time.Sleep(50 * time.Millisecond)
	}
	s.shows("cluster moves -o json", `"waiting": true`)
}
