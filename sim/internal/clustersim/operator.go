package clustersim

import (
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// operator compacts single replicas, so that coordinator logs roll and replicas
// differ in how far they are compacted. It also lists what the coordinators hold,
// and aborts transactions. The other workloads' checks cover the effects.
type operator struct {
	c      *cluster
	client *client
}

func newOperator(c *cluster) workload { return &operator{c, c.newClient()} }

func (w *operator) start() {
	w.c.every("operator", 500*time.Millisecond, func() {
		n := w.c.anyNode("operator")
		for id := range w.c.partitions {
			if v := n.view(id); v != nil && v.End > 0 && w.c.image.TopicByID(id.Topic).Config.Cleanup.Compacts() && w.c.OneIn("operator", 2) {
				n.compact(id)
				w.inspect(id)
			}
		}
	})
}

// compact has a broker compact its open replica, as a leader asks a follower to.
func (n *node) compact(id wire.PartitionID) {
	if !n.serving() || n.process.paused {
		return
	}
	const api = wire.APICompact
	req := &wire.CompactRequest{ID: id, Target: n.view(id).Stable}
	n.process.b.ServePeerCall(rpc.NewCall(api, api.MaxVersion(), req.AppendTo(nil, api.MaxVersion()), func([]byte, []wire.FileRange) {}))
	n.process.received(api)
}

// ask makes one attempt, and calls done if that succeeds.
func (w *operator) ask(id wire.PartitionID, req, resp wire.Message, done func()) {
	w.client.callLeader(id, req, resp, func(err error) {
		if err == nil {
			done()
		}
	})
}

func (w *operator) inspect(id wire.PartitionID) {
	switch id.Topic {
	case coord.GroupsTopic:
		list := new(wire.ListGroupsResponse)
		w.ask(id, &wire.ListGroupsRequest{Shard: id.Partition}, list, func() {
			for _, g := range list.Groups {
				w.describe(id, g.Name)
			}
		})
	case coord.TransactionsTopic:
		list := new(wire.ListTxnsResponse)
		w.ask(id, &wire.ListTxnsRequest{Shard: id.Partition, ActiveOnly: true}, list, func() {
			if len(list.Txns) > 0 && !w.c.lasting && w.c.OneIn("operator", 2) { // canaries expect to commit
				w.c.faults.aborted = append(w.c.faults.aborted, list.Txns[0].Producer)
				w.ask(id, &wire.AbortTxnRequest{Producer: list.Txns[0].Producer}, new(wire.AbortTxnResponse), func() { w.c.Count("operator aborted a transaction") })
			}
		})
	case coord.DelaysTopic:
		const limit = 8
		list := new(wire.ListDelaysResponse)
		w.ask(id, &wire.ListDelaysRequest{Shard: id.Partition, Limit: limit}, list, func() {
			if len(list.Records) > limit {
				w.c.Violate("%s lists %d records for a limit of %d", w.c.name(id), len(list.Records), limit)
			}
		})
	}
}

func (w *operator) describe(shard wire.PartitionID, group string) {
	d := new(wire.DescribeGroupResponse)
	w.ask(shard, &wire.DescribeGroupRequest{Group: group}, d, func() {
		if int(d.MemberCount) != len(d.Members) {
			w.c.Violate("group %s counts %d members and lists %d", group, d.MemberCount, len(d.Members))
		}
	})
}

func (w *operator) unsettled() string { return "" }

func (w *operator) check() {
	for id, p := range w.c.partitions {
		if v := w.c.losses.leaderOf(p).view(id); v != nil && id.Topic < wire.FirstUserTopic && v.Log.Cleaned() > 0 {
			w.c.Count("coordinator log compacted")
		}
	}
}
