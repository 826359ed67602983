package kafka

import (
	"errors"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/wire"
)

func (h *groupHandler) offsetCommit(req *protocol.OffsetCommitRequest) *protocol.OffsetCommitResponse {
	member := wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation}
	sender := member
	if req.Generation < 0 { // a consumer with assigned partitions, or a tool
		sender.Member, sender.Instance = "", ""
	}
	topics := commit(h.request, req.Topics, h.authorizeOffsets(req.Group), func(offsets []wire.GroupOffset) error {
		origin := group.Origin{Connection: h.connection, Closed: h.gone}
		err := h.ops.CommitOffsets(sender, offsets, origin, h.isTool())
		if errors.Is(err, wire.CodeGroupNotEmpty) && sender != member { // a member that waits for its first generation keeps its id
			err = h.ops.CommitOffsets(member, offsets, origin, false)
		}
		return h.staleEpoch(err)
	})
	return &protocol.OffsetCommitResponse{Topics: topics}
}

// authorizeOffsets authorizes a request for a group's offsets. It also logs an empty name,
// which Kafka accepts there, since the coordinator's refusal reaches the client without its reason.
func (rq *request) authorizeOffsets(group string) error {
	err := rq.authorize(onGroup, group)
	if err == nil && group == "" {
		rq.logUnserved("the offsets of a group without a name; set group.id")
	}
	return err
}

// javaAdminClient begins the default client.id of Java's Admin.
const javaAdminClient = "adminclient-"

// isTool reports whether the client is known to manage or monitor groups.
func (h *groupHandler) isTool() bool {
	return h.inspectsGroups || strings.HasPrefix(h.header.ClientID, javaAdminClient)
}

// staleEpoch picks the code that OffsetCommit and OffsetFetch have from version 9.
func (h *groupHandler) staleEpoch(err error) error {
	if h.header.Version >= 9 && errors.Is(err, group.ErrStaleEpoch) {
		return errorf(protocol.StaleMemberEpoch, "%s", message(err))
	}
	return err
}

// eachOffset is eachPartition for topics that may be given by id.
func eachOffset[P, R any](topics []protocol.OffsetTopic[P], f func(t *protocol.OffsetTopic[P], p P, result *R)) []protocol.OffsetTopic[R] {
	results := make([]protocol.OffsetTopic[R], len(topics))
	for i, t := range topics {
		results[i] = protocol.OffsetTopic[R]{Name: t.Name, ID: t.ID, Partitions: make([]R, len(t.Partitions))}
		for j, p := range t.Partitions {
			f(&topics[i], p, &results[i].Partitions[j])
		}
	}
	return results
}

// offsetPartition authorizes the request for a partition of t, and returns it.
func offsetPartition[P any](rq *request, t *protocol.OffsetTopic[P], n int32) (wire.PartitionID, error) {
	if rq.header.Version < 10 {
		return rq.partition(t.Name, n)
	}
	return rq.partitionByUUID(t.ID, n)
}

// commit passes the valid offsets to store, and refuses the others one by one. A denial refuses them all.
func commit[C protocol.Commit | protocol.TxnCommit](rq *request, topics []protocol.OffsetTopic[C], denial error, store func([]wire.GroupOffset) error) []protocol.OffsetTopic[protocol.PartitionCode] {
	var offsets []wire.GroupOffset
	var results []*protocol.PartitionCode
	out := eachOffset(topics, func(t *protocol.OffsetTopic[C], p C, r *protocol.PartitionCode) {
		q := protocol.Commit(p)
		id, err := wire.PartitionID{}, denial
		if err == nil {
			id, err = offsetPartition(rq, t, q.Partition)
		}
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
	switch {
	case errors.Is(err, wire.CodeGroupNotEmpty), errors.Is(err, wire.CodeUnknownGroup):
		err = wire.CodeUnknownMember
	case errors.Is(err, wire.CodeInconsistentProtocol): // a share group
		err = wire.CodeUnknownGroup
	}
	for _, r := range results {
		r.Code = groupErrors.code(err)
	}
	return out
}

func (h *groupHandler) offsetFetch(req *protocol.OffsetFetchRequest) *protocol.OffsetFetchResponse {
	if h.header.Version < 8 {
		g := h.fetchOffsets(&protocol.GroupOffsetsQuery{Group: req.Group, Topics: req.Topics}, req.RequireStable)
		return &protocol.OffsetFetchResponse{Topics: g.Topics, Code: g.Code}
	}
	resp, seen := new(protocol.OffsetFetchResponse), map[string]bool{}
	for _, q := range req.Groups {
		if !seen[q.Group] { // repeats must not multiply the response
			resp.Groups, seen[q.Group] = append(resp.Groups, h.fetchOffsets(&q, req.RequireStable)), true
		}
	}
	return resp
}

func (h *groupHandler) fetchOffsets(req *protocol.GroupOffsetsQuery, stable bool) protocol.GroupOffsets {
	var ids []wire.PartitionID // nil asks for all
	if req.Topics != nil {
		ids = []wire.PartitionID{}
	}
	var results []*protocol.Committed
	denial := h.authorizeOffsets(req.Group)
	err := denial
	topics := eachOffset(req.Topics, func(t *protocol.OffsetTopic[int32], partition int32, r *protocol.Committed) {
		*r = protocol.Committed{Partition: partition, Offset: -1, LeaderEpoch: -1, Code: groupErrors.code(denial)}
		if denial != nil {
			return
		}
		switch id, e := offsetPartition(h.request, t, partition); groupErrors.code(e) {
		case protocol.OK:
			ids, results = append(ids, id), append(results, r)
		case protocol.UnknownTopicOrPartition: // it has no offset
		case protocol.TopicAuthorizationFailed, protocol.UnknownTopicID:
			r.Code = groupErrors.code(e)
		default: // "no offset" would reset the consumer's position
			r.Code, err = groupErrors.code(e), e
		}
	})
	var found []wire.FetchedOffset
	if err == nil {
		member := wire.GroupMember{Group: req.Group, Member: req.Member, Generation: req.Epoch}
		found, err = h.ops.FetchOffsets(member, ids, stable, h.isTool())
		err = h.staleEpoch(err)
	}
	for i, r := range results {
		if err != nil {
			r.Code = groupErrors.code(err)
		} else {
			*r = committed(found[i])
		}
	}
	if req.Topics == nil && err == nil {
		topics = h.byTopic(found)
	}
	return protocol.GroupOffsets{Group: req.Group, Topics: topics, Code: groupErrors.code(err)}
}

func committed(o wire.FetchedOffset) protocol.Committed {
	return protocol.Committed{Partition: o.ID.Partition, Offset: int64(o.Offset), LeaderEpoch: int32(o.Epoch), Metadata: o.Metadata, Code: groupErrors.code(o.Code)}
}

// byTopic groups sorted offsets and leaves out those of deleted topics.
func (h *groupHandler) byTopic(offsets []wire.FetchedOffset) (topics []protocol.OffsetTopic[protocol.Committed]) {
	for _, o := range offsets {
		t := h.image().TopicByID(o.ID.Topic)
		if t == nil {
			continue
		}
		if len(topics) == 0 || topics[len(topics)-1].Name != t.Name {
			topics = append(topics, protocol.OffsetTopic[protocol.Committed]{Name: t.Name, ID: topicUUID(t.ID)})
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, committed(o))
	}
	return topics
}

func (h *groupHandler) offsetDelete(req *protocol.OffsetDeleteRequest) *protocol.OffsetDeleteResponse {
	if err := h.authorize(onGroup, req.Group); err != nil {
		return &protocol.OffsetDeleteResponse{Code: groupErrors.code(err)}
	}
	topics, ids, results, _ := h.resolve(req.Topics)
	codes, err := h.ops.DeleteOffsets(req.Group, ids)
	if err != nil {
		return &protocol.OffsetDeleteResponse{Code: groupErrors.code(err)}
	}
	for i, r := range results {
		r.Code = groupErrors.code(codes[i])
	}
	return &protocol.OffsetDeleteResponse{Topics: topics}
}
