package kafka

import (
	"errors"
	"fmt"
	"strings"

	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

func (c *conn) offsetCommit(req *protocol.OffsetCommitRequest) *protocol.OffsetCommitResponse {
	member := wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation}
	if req.Generation < 0 { // a consumer with assigned partitions, or a tool
		member.Member, member.Instance = "", ""
	}
	topics := commit(c, req.Topics, func(offsets []wire.GroupOffset) error {
		store := func(done func(error)) { c.Groups.Commit(member, offsets, done) }
		if member.Member == "" {
			return c.changeGroup("group.seek", req.Group, describeSeek(req.Topics), store)
		}
		return c.waitOn(onGroup, req.Group, store)
	})
	return &protocol.OffsetCommitResponse{Topics: topics}
}

func describeSeek(topics []protocol.Topic[protocol.Commit]) string {
	var moves []string
	for _, t := range topics {
		for _, p := range t.Partitions {
			moves = append(moves, fmt.Sprintf("%.249s/%d to %d", t.Name, p.Partition, p.Offset))
		}
	}
	return strings.Join(moves, ", ")
}

// commit passes the valid offsets to store, and refuses the others one by one.
func commit[C protocol.Commit | protocol.TxnCommit](c *conn, topics []protocol.Topic[C], store func([]wire.GroupOffset) error) []protocol.Topic[protocol.PartitionCode] {
	var offsets []wire.GroupOffset
	var results []*protocol.PartitionCode
	out := eachPartition(topics, func(topic string, p *C, r *protocol.PartitionCode) {
		q := protocol.Commit(*p)
		id, err := c.partition(topic, q.Partition)
		if err == nil && len(q.Metadata) > wire.MaxCommitMetadata {
			err = errorf(protocol.OffsetMetadataTooLarge, "the commit's metadata is too long")
		}
		if r.Partition, r.Code = q.Partition, groupErrors.code(err); err == nil {
			offsets = append(offsets, wire.GroupOffset{ID: id, Offset: wire.Offset(q.Offset), Epoch: leaderEpoch(q.LeaderEpoch), Metadata: q.Metadata})
			results = append(results, r)
		}
	})
	if len(offsets) == 0 {
		return out
	}
	err := store(offsets)
	if errors.Is(err, wire.CodeGroupNotEmpty) || errors.Is(err, wire.CodeUnknownGroup) {
		err = wire.CodeUnknownMember
	}
	for _, r := range results {
		r.Code = groupErrors.code(err)
	}
	return out
}

func (c *conn) offsetFetch(req *protocol.OffsetFetchRequest) *protocol.OffsetFetchResponse {
	var ids []wire.PartitionID
	var results []*protocol.Committed
	err := c.authorize(onGroup, req.Group)
	topics := eachPartition(req.Topics, func(topic string, partition *int32, r *protocol.Committed) {
		*r = protocol.Committed{Partition: *partition, Offset: -1, LeaderEpoch: -1}
		switch id, e := c.partition(topic, *partition); groupErrors.code(e) {
		case protocol.OK:
			ids, results = append(ids, id), append(results, r)
		case protocol.UnknownTopicOrPartition: // it has no offset
		case protocol.TopicAuthorizationFailed:
			r.Code = protocol.TopicAuthorizationFailed
		default: // "no offset" would reset the consumer's position
			r.Code, err = groupErrors.code(e), e
		}
	})
	var found []wire.FetchedOffset
	if err == nil && (len(ids) > 0 || req.Topics == nil) {
		found, err = await(c, func(done func([]wire.FetchedOffset, error)) { c.Groups.Fetch(req.Group, ids, req.RequireStable, done) })
	}
	for i, r := range results {
		if err != nil {
			r.Code = groupErrors.code(err)
		} else {
			*r = committed(found[i])
		}
	}
	if req.Topics == nil {
		topics = c.byTopic(found)
	}
	return &protocol.OffsetFetchResponse{Topics: topics, Code: groupErrors.code(err)}
}

func committed(o wire.FetchedOffset) protocol.Committed {
	return protocol.Committed{Partition: o.ID.Partition, Offset: int64(o.Offset), LeaderEpoch: int32(o.Epoch), Metadata: o.Metadata, Code: groupErrors.code(o.Code)}
}

// byTopic groups sorted offsets and leaves out those of deleted or hidden topics.
func (c *conn) byTopic(offsets []wire.FetchedOffset) (topics []protocol.Topic[protocol.Committed]) {
	for _, o := range offsets {
		t := c.Image().TopicByID(o.ID.Topic)
		if t == nil || !c.visible(onTopic, t.Name) {
			continue
		}
		if len(topics) == 0 || topics[len(topics)-1].Name != t.Name {
			topics = append(topics, protocol.Topic[protocol.Committed]{Name: t.Name})
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, committed(o))
	}
	return topics
}

// resolve returns a response with the errors of the partitions that do not
// exist, and the ids and results of those that do.
func (c *conn) resolve(topics []protocol.Topic[int32]) (out []protocol.Topic[protocol.PartitionCode], ids []wire.PartitionID, results []*protocol.PartitionCode, complete bool) {
	complete = true
	out = eachPartition(topics, func(topic string, partition *int32, r *protocol.PartitionCode) {
		id, err := c.partition(topic, *partition)
		if r.Partition, r.Code = *partition, findErrors.code(err); err != nil {
			complete = false
		} else {
			ids, results = append(ids, id), append(results, r)
		}
	})
	return out, ids, results, complete
}

func (c *conn) offsetDelete(req *protocol.OffsetDeleteRequest) *protocol.OffsetDeleteResponse {
	succeeded, err := c.intend("group.delete-offsets", onGroup, req.Group, fmt.Sprint(req.Topics))
	if err != nil {
		return &protocol.OffsetDeleteResponse{Code: groupErrors.code(err)}
	}
	topics, ids, results, _ := c.resolve(req.Topics)
	codes, err := await(c, func(done func([]wire.Code, error)) { c.Groups.DeleteOffsets(req.Group, ids, done) })
	if err != nil {
		return &protocol.OffsetDeleteResponse{Code: groupErrors.code(err)}
	}
	succeeded()
	for i, r := range results {
		r.Code = groupErrors.code(codes[i])
	}
	return &protocol.OffsetDeleteResponse{Topics: topics}
}
