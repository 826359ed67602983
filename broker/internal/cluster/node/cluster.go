package node

import (
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// BroadcastTimeout bounds the wait for a broker that is failing but not yet fenced.
const BroadcastTimeout = time.Second

// EvacuationDelay is the time that package heal has to place the replicas of a decommissioned broker.
const EvacuationDelay = 5 * time.Second

// IsolationDelay bounds the time in which a broker that is cut off finds its metadata stale and
// its followers gone. From then on it deletes no records.
const IsolationDelay = 3 * time.Second

// Barrier calls done once Image holds everything that was committed before the
// call. Errors are retriable.
func (n *Node) Barrier(done func(error)) { n.barriers.Wait(done) }

// Submit has a command decided, and calls done once this broker's replicas
// reflect the outcome.
func (n *Node) Submit(cmd coord.Command, done func(coord.Result, error)) {
	n.coord.Submit(cmd, func(r coord.Result, err error) {
		if err != nil {
			done(r, err)
			return
		}
		await := n.reconciler.Await
		if transfersLeadership(cmd) {
			await = n.reconciler.AwaitHandOvers
		}
		await(r.Offset, r.Topic, func(err error) { done(r, err) })
	})
}

func transfersLeadership(cmd coord.Command) bool {
	switch c := cmd.(type) {
	case coord.As:
		return transfersLeadership(c.Command)
	case coord.TransferLeader, coord.DrainBroker, coord.DecommissionBroker, coord.Reassign:
		return true
	}
	return false
}

// Publish submits cmd and waits until the live brokers have applied it.
func (n *Node) Publish(cmd coord.Command, done func(error)) {
	n.Submit(cmd, func(r coord.Result, err error) {
		if err != nil {
			done(err)
			return
		}
		n.NotifyAll(&peer.DescribeReplicasRequest{Index: r.Offset}, func() { done(nil) })
	})
}

// Broadcast sends req to nodes. For each, onResult runs once, while the
// response is valid and possibly at the same time as for others. done follows.
func (n *Node) Broadcast(nodes []wire.NodeID, req wire.Message, onResult func(i int, resp wire.Message, err error), done func()) {
	finished := work.Countdown(len(nodes), done)
	for i, node := range nodes {
		var once sync.Once
		resp := peer.NewResponse(req.API())
		end := func(err error) {
			once.Do(func() {
				onResult(i, resp, err)
				finished()
			})
		}
		cancel := n.After(BroadcastTimeout, func() { end(wire.CodeTimeout) })
		n.net.Call(node, peernet.Service, req, resp, func(err error) {
			cancel()
			end(err)
		})
	}
}

// NotifyAll broadcasts req to the live brokers and ignores the results.
func (n *Node) NotifyAll(req wire.Message, done func()) {
	n.Broadcast(n.LiveNodes(n.Image()), req, func(int, wire.Message, error) {}, done)
}

// LiveNodes returns the unfenced brokers, and this one in any case.
func (n *Node) LiveNodes(image *coord.Image) []wire.NodeID {
	nodes := []wire.NodeID{n.config.ID}
	for _, other := range image.Brokers() {
		if !other.Fenced && other.Node != n.config.ID {
			nodes = append(nodes, other.Node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// Leaderless reports whether this node knows no controller.
func (n *Node) Leaderless() bool {
	return n.config.clustered() && n.coord.Status().Leader == raft.Peer{}
}
