package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// growth acts as an operator who changes the cluster while the faults strike. It
// moves the partitions of the other workloads, whose checks then cover the moves.
// Every move and decommission that the controller accepts must finish.
type growth struct {
	c       *cluster
	client  *client
	pending int   // requests without a final response
	joined  bool  // a broker was added
	leaving *node // the one broker to decommission
	voters  []wire.NodeID
}

func newGrowth(c *cluster) workload {
	if c.OneIn("growth", 2) {
		c.configure = append(c.configure, func(config *broker.Config, _ *broker.Env) {
			config.DataDirs = append(config.DataDirs, dataDir+"2")
		})
	}
	return &growth{c: c, client: c.newClient()}
}

func (w *growth) start() {
	actions := []func(){w.join, w.join, w.move, w.move, w.move, w.moveDir, w.moveDir, w.cancel, w.transfer, w.drain, w.throttle, w.setVoters, w.decommission}
	w.c.every("growth", 200*time.Millisecond, func() { actions[w.c.Rand("growth").IntN(len(actions))]() })
}

// send repeats a request until it is accepted or refused. A refusal is legal, since
// the operator acts without regard to the cluster's health.
func (w *growth) send(what string, req wire.AlterClusterRequest, done func(accepted bool)) {
	w.pending++
	req.Request = w.c.newID()
	w.client.insist(&req, &wire.AlterClusterResponse{}, func(err error) {
		w.pending--
		switch wire.CodeOf(err) {
		case wire.CodeOK:
			w.c.Count(what)
		case wire.CodeInvalidRequest, wire.CodeTopicRecreated:
		default:
			w.c.Violate("%s: %v", what, err)
		}
		if done != nil {
			done(err == nil)
		}
	})
}

func (w *growth) onPartition(f func(wire.PartitionID, *coord.Partition)) {
	var ids []wire.PartitionID
	for id := range w.c.partitions {
		if id.Topic >= wire.FirstUserTopic || id.Partition == 0 {
			ids = append(ids, id)
		}
	}
	if len(ids) > 0 {
		id := ids[w.c.Rand("growth").IntN(len(ids))]
		f(id, w.c.image.Partition(id))
	}
}

func (w *growth) someNodes(count int) (nodes []wire.NodeID) {
	for _, n := range w.c.Rand("growth").Perm(len(w.c.nodes))[:min(count, len(w.c.nodes))] {
		nodes = append(nodes, w.c.nodes[n].id)
	}
	return nodes
}

func (w *growth) join() {
	if !w.joined && len(w.c.nodes) < maxNodes {
		w.joined = true
		w.c.Count("broker joined")
		w.c.addNode()
	}
}

func (w *growth) sendMove(what string, m wire.PartitionMove) {
	w.send(what, wire.AlterClusterRequest{Action: wire.ClusterMove, Moves: []wire.PartitionMove{m}}, nil)
}

func (w *growth) move() {
	w.onPartition(func(id wire.PartitionID, p *coord.Partition) {
		w.sendMove("move between brokers", wire.PartitionMove{ID: id, Replicas: w.someNodes(len(p.Assigned()))})
	})
}

func (w *growth) moveDir() {
	w.onPartition(func(id wire.PartitionID, p *coord.Partition) {
		at := w.c.Rand("growth").IntN(len(p.Replicas))
		for _, dir := range w.c.image.Broker(p.Replicas[at]).Dirs {
			if dir.ID != p.Dirs[at] {
				w.sendMove("move between directories", wire.PartitionMove{ID: id, Dir: dir.ID})
			}
		}
	})
}

func (w *growth) cancel() {
	for id, p := range w.c.partitions {
		if p.Moving() {
			w.sendMove("move cancelled", wire.PartitionMove{ID: id})
			return
		}
	}
}

func (w *growth) transfer() {
	w.onPartition(func(id wire.PartitionID, _ *coord.Partition) {
		w.send("leader transferred", wire.AlterClusterRequest{Action: wire.ClusterTransferLeader, Partition: id, Node: wire.NoNode}, nil)
	})
}

// drain uses node 1, which is never decommissioned: an undrain would cancel that.
func (w *growth) drain() {
	req := wire.AlterClusterRequest{Action: wire.ClusterDrain, Node: 1}
	if w.c.image.Broker(1).Draining {
		req.Action = wire.ClusterUndrain
	}
	w.send("drain or undrain", req, nil)
}

func (w *growth) throttle() {
	w.send("throttle changed", wire.AlterClusterRequest{Action: wire.ClusterSetThrottle, Value: 20_000 * w.c.Rand("growth").Int64N(4)}, nil)
}

func (w *growth) setVoters() {
	if w.voters != nil || len(w.c.nodes) == 3 {
		return
	}
	w.voters = w.someNodes(3 + w.c.Rand("growth").IntN(3))
	w.send("voters changed", wire.AlterClusterRequest{Action: wire.ClusterSetVoters, Nodes: w.voters}, func(accepted bool) {
		if !accepted {
			w.voters = w.voters[:0]
		}
	})
}

// decommission spares node 1, through which brokers join.
func (w *growth) decommission() {
	n := w.c.anyNode("growth")
	if w.leaving != nil || n.id == 1 || len(w.c.image.Brokers()) <= 3 || w.c.unhealthy() != "" || n.diskFaulty {
		return
	}
	w.leaving, n.retired = n, true
	w.send("decommission", wire.AlterClusterRequest{Action: wire.ClusterDecommission, Node: n.id}, func(accepted bool) {
		if b := w.c.image.Broker(n.id); !accepted && b != nil && !b.Leaving {
			w.c.After(2*time.Second, func() { w.reinstate(n) }) // a delayed attempt may yet be accepted
			w.pending++
		}
	})
}

func (w *growth) reinstate(n *node) {
	b := w.c.image.Broker(n.id)
	n.retired = b == nil || b.Leaving
	w.pending--
}

func (w *growth) unsettled() string {
	if w.pending > 0 {
		return "an administrative request has no response"
	}
	for id, p := range w.c.partitions {
		if p.Moving() {
			return fmt.Sprintf("%s is still moving: %+v", w.c.name(id), *p)
		}
	}
	if n := w.leaving; n != nil && n.retired && w.c.image.Broker(n.id) != nil {
		return fmt.Sprintf("node %d is still being decommissioned", n.id)
	}
	for _, id := range w.voters {
		if n := w.c.node(id); !n.retired && (!n.serving() || !slices.Contains(votersOf(n), id)) {
			return fmt.Sprintf("node %d has not become a voter", id)
		}
	}
	return ""
}

func votersOf(n *node) (ids []wire.NodeID) {
	for _, v := range n.process.b.Quorum().Members.Voters {
		ids = append(ids, wire.NodeID(v.ID))
	}
	return ids
}

func (w *growth) check() {
	w.c.settle(healTime, func() string {
		for id, p := range w.c.partitions {
			for _, n := range w.c.nodes {
				if !n.retired && p.HasReplica(n.id) != (n.view(id) != nil) {
					return fmt.Sprintf("node %d disagrees with the replicas %v of %s", n.id, p.Replicas, w.c.name(id))
				}
			}
		}
		return ""
	})
}
