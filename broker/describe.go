package broker

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/broker/internal/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// describeTimeout bounds the wait for another broker's figures.
const describeTimeout = time.Second

func (b *Broker) describe(_ *admission.Caller, req *wire.DescribeTopicsRequest, reply func(wire.Message, error)) {
	b.barrier(func(err error) {
		image := b.Image()
		if err != nil && lacksTopic(image, req.Topics) {
			reply(nil, err)
			return
		}
		b.describeTopics(image, req.Topics, func(topics []wire.TopicDescription) {
			reply(&wire.DescribeTopicsResponse{Topics: topics, Stale: err != nil}, nil)
		})
	})
}

// describeTopics describes the named topics, or all, with their leaders' figures.
func (b *Broker) describeTopics(image *coord.Image, names []string, done func([]wire.TopicDescription)) {
	var topics []wire.TopicDescription
	var ids []wire.PartitionID
	for name, t := range selectTopics(image, names, len(names) == 0) {
		d := wire.TopicDescription{Name: name, Code: wire.CodeUnknownTopic}
		if t != nil {
			d.Code, d.ID, d.Created, d.Settings, d.Replicas = wire.CodeOK, t.ID, t.Created, t.Config.Settings(), replicaSets(t)
			ids = appendPartitionIDs(ids, t)
		}
		topics = append(topics, d)
	}
	b.describePartitions(image, ids, describeTimeout, func(all []wire.PartitionDescription) {
		for i := range topics {
			n := len(topics[i].Replicas)
			topics[i].Partitions, all = all[:n:n], all[n:]
		}
		done(topics)
	})
}

func appendPartitionIDs(ids []wire.PartitionID, t *coord.Topic) []wire.PartitionID {
	for n := range t.States {
		ids = append(ids, wire.PartitionID{Topic: t.ID, Partition: int32(n)})
	}
	return ids
}

// describePartitions asks the leaders for the state of partitions that are in
// image. The result is parallel to ids, with -1 for what is not known in time.
func (b *Broker) describePartitions(image *coord.Image, ids []wire.PartitionID, timeout time.Duration, done func([]wire.PartitionDescription)) {
	all, byLeader := make([]wire.PartitionDescription, len(ids)), map[wire.NodeID][]int{}
	for i, id := range ids {
		switch leader := image.Partition(id).Leader; leader {
		case b.config.Node:
			all[i] = b.describeReplica(image, id)
		case wire.NoNode:
			all[i] = unknownPartition(image, id, wire.CodeOffline)
		default:
			all[i], byLeader[leader] = unknownPartition(image, id, wire.CodeTimeout), append(byLeader[leader], i)
		}
	}
	answered := countdown(len(byLeader)+1, func() { done(all) })
	defer answered()
	for _, leader := range slices.Sorted(maps.Keys(byLeader)) {
		req, resp := &wire.DescribeReplicasRequest{Index: image.Version()}, new(wire.DescribeReplicasResponse)
		for _, i := range byLeader[leader] {
			req.Partitions = append(req.Partitions, ids[i])
		}
		var first sync.Once
		cancel := b.after(timeout, func() { first.Do(answered) })
		b.net.Call(leader, peer.Service, req, resp, func(err error) {
			cancel()
			first.Do(func() {
				if err == nil && len(resp.Replicas) == len(req.Partitions) {
					for k, i := range byLeader[leader] {
						all[i] = resp.Replicas[k]
					}
				}
				answered()
			})
		})
	}
}

func (b *Broker) serveDescribeReplicas(c *wire.Call) {
	var req wire.DescribeReplicasRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	var topic wire.TopicID // a request for one topic waits until its logs are open
	if ids := req.Partitions; len(ids) > 0 && ids[0].Topic == ids[len(ids)-1].Topic {
		topic = ids[0].Topic
	}
	b.replicas.Await(req.Index, topic, func(error) { // each description carries its own code
		var resp wire.DescribeReplicasResponse
		image := b.Image()
		for _, id := range req.Partitions {
			resp.Replicas = append(resp.Replicas, b.describeReplica(image, id))
		}
		c.Reply(&resp)
	})
}

// describeReplica describes this broker's copy of a partition.
func (b *Broker) describeReplica(image *coord.Image, id wire.PartitionID) wire.PartitionDescription {
	_, err := b.ledPartition(id)
	d := unknownPartition(image, id, wire.CodeOf(err))
	if p := b.set.Replica(id); p != nil {
		v := p.View()
		d.Code, d.Directory = wire.CodeOf(cmp.Or(v.Err, err, v.Log.Unreadable())), p.Dir().ID()
		d.Start, d.Committed, d.End = tier.Start(b.Image(), id, v.Start), v.Committed, v.End
		d.Bytes, d.GreatestTime, d.LastAppendTime = v.Log.Bytes(), v.Log.GreatestTime(), v.Log.LastAppendTime()
	}
	return d
}

// unknownPartition describes a partition from the metadata alone.
func unknownPartition(image *coord.Image, id wire.PartitionID, why wire.Code) wire.PartitionDescription {
	d := wire.PartitionDescription{Partition: id.Partition, Leader: wire.NoNode, Epoch: wire.NoEpoch, Code: why, Start: -1, Committed: -1, End: -1, Bytes: -1}
	if p := image.Partition(id); p != nil {
		d.Leader, d.Epoch, d.Directory = p.Leader, p.LeaderEpoch, p.Dirs[max(slices.Index(p.Replicas, p.Leader), 0)]
	}
	return d
}
