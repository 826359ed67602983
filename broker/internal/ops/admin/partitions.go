package admin

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// pageSize is the most partitions in one response.
const pageSize = 2000

// ListPartitions returns a page of partitions with the figures of their replicas.
func (s *Service) ListPartitions(_ *admission.Caller, req *wire.ListPartitionsRequest, reply func(wire.Message, error)) {
	if req.Filter > wire.MovingPartition {
		reply(nil, wire.Errorf(wire.CodeInvalidRequest, "unknown partition filter %d", req.Filter))
		return
	}
	s.Node.Barrier(func(err error) {
		image := s.Node.Image()
		switch {
		case req.Topic != "" && image.AnyTopic(req.Topic) == nil:
			reply(nil, cmp.Or(err, unknownTopic(req.Topic)))
		case req.Filter == wire.MovingPartition && err != nil:
			reply(nil, err) // a stale empty list would say that the moves are done
		default:
			resp := page(image, req)
			s.measure(image, resp.Partitions, func() { reply(resp, nil) })
		}
	})
}

func page(image *coord.Image, req *wire.ListPartitionsRequest) *wire.ListPartitionsResponse {
	resp, topics := new(wire.ListPartitionsResponse), image.AllTopics()
	if req.Topic != "" {
		topics = slices.Values([]*coord.Topic{image.AnyTopic(req.Topic)})
	}
	for t := range topics {
		if t == nil || t.ID < req.From.Topic {
			continue
		}
		for n, p := range t.States {
			switch id := (wire.PartitionID{Topic: t.ID, Partition: int32(n)}); {
			case t.ID == req.From.Topic && id.Partition < req.From.Partition:
			case req.Filter == wire.UnhealthyPartition && !p.UnderReplicated() && image.CanCommit(t, p, p.ISR):
			case req.Filter == wire.MovingPartition && !p.Moving():
			case len(resp.Partitions) == pageSize:
				resp.Next = id
				return resp
			default:
				resp.Partitions = append(resp.Partitions, status(image, t, id, p))
			}
		}
	}
	return resp
}

func status(image *coord.Image, t *coord.Topic, id wire.PartitionID, p *coord.Partition) wire.PartitionStatus {
	s := wire.PartitionStatus{
		ID: id, Topic: t.Name, Pool: t.Config.Pool, Leader: p.Leader, Epoch: p.LeaderEpoch, MinISR: int16(t.Config.MinISR),
		LeaderRack: t.Config.LeaderRack, MinRacks: int16(t.MinRacks(p)), TooFewRacks: !image.Spans(p.ISR, t.MinRacks(p)),
		ISR: p.ISR, ELR: p.ELR, LastKnown: p.LastKnown, Target: p.Target, Adding: p.Adding, LossEpoch: p.LossEpoch, LossOffset: p.LossOffset,
	}
	for n, node := range p.Replicas {
		s.Replicas = append(s.Replicas, wire.ReplicaStatus{Node: node, Dir: p.Dirs[n], NextDir: p.NextDir(node), End: -1, HighWatermark: -1, Bytes: -1, Copied: -1})
	}
	return s
}

// measure fills in the figures of the replicas whose brokers respond.
func (s *Service) measure(image *coord.Image, partitions []wire.PartitionStatus, done func()) {
	var queries []*query
	byNode, slots := map[wire.NodeID]*query{}, map[wire.NodeID][]*wire.ReplicaStatus{}
	for _, p := range partitions {
		for n, r := range p.Replicas {
			q := byNode[r.Node]
			if q == nil {
				q = &query{node: r.Node}
				byNode[r.Node], queries = q, append(queries, q)
			}
			q.request.Partitions = append(q.request.Partitions, p.ID)
			slots[r.Node] = append(slots[r.Node], &p.Replicas[n])
		}
	}
	s.gather(image, queries, func() {
		for _, q := range queries {
			if len(q.response.Replicas) != len(slots[q.node]) {
				continue
			}
			for n, slot := range slots[q.node] {
				r := q.response.Replicas[n]
				slot.End, slot.HighWatermark, slot.Bytes, slot.Copied = r.End, r.HighWatermark, r.Bytes, r.Copied
			}
		}
		done()
	})
}
