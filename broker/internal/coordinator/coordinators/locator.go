package coordinators

import (
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var topicIDs = [...]wire.TopicID{
	wire.GroupCoordinator:  coord.GroupsTopic,
	wire.TxnCoordinator:    coord.TransactionsTopic,
	wire.DelayCoordinator:  coord.DelaysTopic,
	wire.MirrorCoordinator: coord.MirrorsTopic,
}

// A Locator finds coordinators in a node's metadata.
type Locator struct{ Node *node.Node }

// Topic finds the internal topic of a kind. Without create it is nil
// if the cluster has never used it.
func (l Locator) Topic(kind wire.CoordinatorKind, create bool, done func(*coord.Topic, error)) {
	id := topicIDs[kind]
	found := func(err error) {
		t := l.Node.Image().TopicByID(id)
		if t == nil && create && err == nil {
			err = wire.Errorf(wire.CodeCoordinatorUnavailable, "a restore is replacing the %s coordinators", kind)
		}
		done(t, err)
	}
	if l.Node.Image().TopicByID(id) != nil {
		found(nil)
		return
	}
	l.Node.Barrier(func(err error) {
		if err != nil || !create || l.Node.Image().TopicByID(id) != nil {
			found(err)
			return
		}
		l.Node.Submit(coord.CreateInternalTopic{ID: id}, func(_ coord.Result, err error) { found(err) })
	})
}

// Find finds the broker and shard that coordinate key.
func (l Locator) Find(kind wire.CoordinatorKind, key string, done func(node wire.NodeID, partition int32, err error)) {
	l.Topic(kind, true, func(t *coord.Topic, err error) {
		if err != nil {
			done(wire.NoNode, -1, err)
			return
		}
		p := wire.ShardOf(key, len(t.Partitions))
		leader := l.Leader(t, p)
		if leader == wire.NoNode {
			err = wire.Errorf(wire.CodeCoordinatorUnavailable, "%s coordinator %d has no leader", kind, p)
		}
		done(leader, p, err)
	})
}

// Leader returns the leader of a shard, unless that is this broker and suspended.
func (l Locator) Leader(t *coord.Topic, shard int32) wire.NodeID {
	if l.Node.Set().Suspended(wire.PartitionID{Topic: t.ID, Partition: shard}) {
		return wire.NoNode
	}
	return t.Partitions[shard].Leader
}

// Call sends a request with an empty response to the coordinator of key.
func (l Locator) Call(kind wire.CoordinatorKind, key string, req wire.Message, done func(error)) {
	l.Find(kind, key, func(node wire.NodeID, _ int32, err error) {
		if err != nil {
			done(err)
			return
		}
		l.Node.Net().Call(node, peernet.Service, req, peer.NewResponse(req.API()), done)
	})
}

func (l Locator) partitionLeader(id wire.PartitionID) (node wire.NodeID, exists bool) {
	if p := l.Node.Image().Partition(id); p != nil {
		return p.Leader, true
	}
	return wire.NoNode, false
}

func (l Locator) lossEpoch(id wire.PartitionID) wire.Epoch {
	if p := l.Node.Image().Partition(id); p != nil {
		return p.LossEpoch
	}
	return wire.NoEpoch
}

func (l Locator) leaderEpoch(id wire.PartitionID) wire.Epoch {
	if p := l.Node.Image().Partition(id); p != nil {
		return p.LeaderEpoch
	}
	return wire.NoEpoch
}

// txnShards returns 0 until transactions are first used.
func (l Locator) txnShards() int {
	if t := l.Node.Image().TopicByID(coord.TransactionsTopic); t != nil {
		return len(t.States)
	}
	return 0
}

func (l Locator) txnCoordinator(shard int32) wire.NodeID {
	node, _ := l.partitionLeader(wire.PartitionID{Topic: coord.TransactionsTopic, Partition: shard})
	return node
}
