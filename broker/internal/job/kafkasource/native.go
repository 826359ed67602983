package kafkasource

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// GoBuf answers a native request on a goroutine of its own. The buffer is always nil.
func (c *Conn) GoBuf(req, resp wire.Message, done func(*mem.Buf, error)) {
	c.Go(func() { done(nil, c.translate(req, resp)) })
}

func (c *Conn) translate(req, resp wire.Message) error {
	switch req := req.(type) {
	case *wire.MetadataRequest:
		return c.metadata(req, resp.(*wire.MetadataResponse))
	case *wire.DescribeTopicsRequest:
		return c.describeTopics(req, resp.(*wire.DescribeTopicsResponse))
	case *wire.ListOffsetsRequest:
		return c.listOffsets(req, resp.(*wire.ListOffsetsResponse))
	case *wire.FindCoordinatorRequest:
		return c.groupCoordinators(resp.(*wire.FindCoordinatorResponse))
	case *wire.ListGroupsRequest:
		return c.listGroups(resp.(*wire.ListGroupsResponse))
	case *wire.OffsetFetchRequest:
		return c.groupOffsets(req, resp.(*wire.OffsetFetchResponse))
	}
	return wire.Errorf(wire.CodeUnsupported, "%v has no counterpart in Kafka", req.API())
}

// A partitionKey finds the part of a response that belongs to a part of its request.
type partitionKey struct {
	topic
	number int32
}

// addQuery names each topic once.
func addQuery[Q any](topics []protocol.Topic[Q], name string, q Q) []protocol.Topic[Q] {
	for i, t := range slices.Backward(topics) {
		if t.Name == name {
			topics[i].Partitions = append(t.Partitions, q)
			return topics
		}
	}
	return append(topics, protocol.Topic[Q]{Name: name, Partitions: []Q{q}})
}

// listOffsets answers queries for the earliest and the latest offset, one per partition.
func (c *Conn) listOffsets(req *wire.ListOffsetsRequest, out *wire.ListOffsetsResponse) error {
	q, index := protocol.ListOffsetsRequest{Replica: -1, ReadCommitted: req.ReadCommitted}, map[partitionKey]int{}
	out.Results = slices.Repeat([]wire.OffsetResult{{Code: wire.CodeUnknownTopic, Offset: -1}}, len(req.Queries))
	for i, query := range req.Queries {
		t, ok := c.topics.lookup(query.Topic)
		if !ok {
			continue
		}
		p := protocol.OffsetQuery{Partition: query.Partition, LeaderEpoch: int32(query.Epoch), Time: -1}
		if query.Kind == wire.Earliest {
			p.Time = -2
		}
		q.Topics, index[partitionKey{topic{name: t.name}, p.Partition}] = addQuery(q.Topics, t.name, p), i
	}
	var resp protocol.ListOffsetsResponse
	err := c.call(protocol.ListOffsets, &q, &resp)
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.Code == protocol.OK && p.Offset < 0 {
				p.Code = protocol.OffsetNotAvailable
			}
			if i, ok := index[partitionKey{topic{name: t.Name}, p.Partition}]; ok {
				out.Results[i] = wire.OffsetResult{Code: codeOf(p.Code), Offset: wire.Offset(p.Offset)}
			}
		}
	}
	return err
}

// groupCoordinators returns each broker as a shard. No broker would list the groups of an
// offline partition of the offsets topic, so that is an error.
func (c *Conn) groupCoordinators(out *wire.FindCoordinatorResponse) error {
	var m wire.MetadataResponse
	if err := c.metadata(&wire.MetadataRequest{Topics: []string{offsetsTopic}}, &m); err != nil {
		return err
	}
	if len(m.Topics) == 1 && slices.ContainsFunc(m.Topics[0].Partitions, func(p wire.PartitionMeta) bool { return p.Leader < 0 }) {
		return wire.Errorf(wire.CodeCoordinatorUnavailable, "a partition of %s has no leader", offsetsTopic)
	}
	out.Shards = nil
	for _, n := range m.Nodes {
		out.Shards = append(out.Shards, wire.ShardLeader{Node: n.ID, Addr: n.Addr})
	}
	return nil
}

func (c *Conn) listGroups(out *wire.ListGroupsResponse) error {
	var resp protocol.ListGroupsResponse
	err := c.call(protocol.ListGroups, &protocol.ListGroupsRequest{}, &resp)
	out.Groups = nil
	for _, g := range resp.Groups {
		if g.Group != "" {
			out.Groups = append(out.Groups, wire.GroupSummary{Name: g.Group, ProtocolType: g.ProtocolType})
		}
	}
	return cmp.Or(err, errorOf(resp.Code))
}

// groupOffsets returns a group's offsets in the known topics, in a fixed order. Their
// leader epochs are dropped: in another cluster, clients would take them for a truncation.
func (c *Conn) groupOffsets(req *wire.OffsetFetchRequest, out *wire.OffsetFetchResponse) error {
	var resp protocol.OffsetFetchResponse
	out.Offsets = nil
	err := c.call(protocol.OffsetFetch, &protocol.OffsetFetchRequest{Group: req.Group, RequireStable: req.Stable}, &resp)
	if err != nil || resp.Code == protocol.GroupIDNotFound {
		return err
	}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if id := (wire.PartitionID{Topic: c.topics.id(t.Name), Partition: p.Partition}); id.Topic != 0 {
				o := wire.GroupOffset{ID: id, Offset: wire.Offset(p.Offset), Epoch: wire.NoEpoch, Metadata: p.Metadata}
				out.Offsets = append(out.Offsets, wire.FetchedOffset{GroupOffset: o, Code: codeOf(p.Code)})
			}
		}
	}
	slices.SortFunc(out.Offsets, func(a, b wire.FetchedOffset) int {
		return cmp.Or(cmp.Compare(a.ID.Topic, b.ID.Topic), cmp.Compare(a.ID.Partition, b.ID.Partition))
	})
	return errorOf(resp.Code)
}
