package broker

import (
	"runtime"

	"github.com/teralog/teralog/broker/internal/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

var coordinatorTopics = [...]wire.TopicID{
	wire.GroupCoordinator: coord.GroupsTopic,
	wire.TxnCoordinator:   coord.TransactionsTopic,
	wire.DelayCoordinator: coord.DelaysTopic,
}

// shardConfig connects a coordinator runtime to its internal topic.
func (b *Broker) shardConfig(kind wire.CoordinatorKind) shard.Config {
	id := coordinatorTopics[kind]
	queue := b.work.NewDetachedQueue(kind.String()+" coordinator", min(max(runtime.GOMAXPROCS(0), 4), 16), 0)
	return shard.Config{
		Kind: kind, TopicID: id, Now: b.time, Wheel: b.wheel, Log: b.log,
		Topic:   &shard.Replicas{ID: id, Node: b.config.Node, Image: b.Image, Set: b.set, Now: b.time},
		NewTask: func(f func()) func() { return queue.NewTask(f).Wake },
	}
}

// coordinatorTopic finds the internal topic of a kind. Without create it is nil
// if the cluster has never used it.
func (b *Broker) coordinatorTopic(kind wire.CoordinatorKind, create bool, done func(*coord.Topic, error)) {
	id := coordinatorTopics[kind]
	found := func(err error) { done(b.Image().TopicByID(id), err) }
	if b.Image().TopicByID(id) != nil {
		found(nil)
		return
	}
	b.barrier(func(err error) {
		if err == nil && create {
			err = b.requireLevel2(kind.String() + "s")
		}
		if err != nil || !create || b.Image().TopicByID(id) != nil {
			found(err)
			return
		}
		b.submit(coord.CreateInternalTopic{ID: id}, func(_ coord.Result, err error) { found(err) })
	})
}

// findCoordinator finds the broker and shard that coordinate key.
func (b *Broker) findCoordinator(kind wire.CoordinatorKind, key string, done func(node wire.NodeID, partition int32, err error)) {
	b.coordinatorTopic(kind, true, func(t *coord.Topic, err error) {
		if err != nil {
			done(wire.NoNode, -1, err)
			return
		}
		p := wire.ShardOf(key, len(t.Partitions))
		leader := shardLeader(b.set, t, p)
		if leader == wire.NoNode {
			err = wire.Errorf(wire.CodeCoordinatorUnavailable, "%s coordinator %d has no leader", kind, p)
		}
		done(leader, p, err)
	})
}

// shardLeader returns the leader of a shard, unless that is this broker and suspended.
func shardLeader(set *repl.Set, t *coord.Topic, shard int32) wire.NodeID {
	if set.Suspended(wire.PartitionID{Topic: t.ID, Partition: shard}) {
		return wire.NoNode
	}
	return t.Partitions[shard].Leader
}

func (b *Broker) serveFindCoordinator(c *wire.Call) {
	var req wire.FindCoordinatorRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	b.coordinatorTopic(req.Kind, req.Create, func(t *coord.Topic, err error) {
		if err != nil {
			b.refuse(c, err)
			return
		}
		var resp wire.FindCoordinatorResponse
		for i := 0; t != nil && i < len(t.Partitions); i++ {
			leader := shardLeader(b.set, t, int32(i))
			resp.Shards = append(resp.Shards, wire.ShardLeader{Node: leader, Epoch: t.Partitions[i].Epoch, Addr: b.nodeAddr(c, leader)})
		}
		c.Reply(&resp)
	})
}
