package kafka

import (
	"errors"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/wire"
)

func (h *groupHandler) offsetCommit(req *protocol.OffsetCommitRequest) *protocol.OffsetCommitResponse {
	member := wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation}
	if req.Generation < 0 { // a consumer with assigned partitions, or a tool
		member.Member, member.Instance = "", ""
	}
	topics := commit(h.request, req.Topics, func(offsets []wire.GroupOffset) error {
		store := func(done func(error)) { h.groups.Commit(member, offsets, done) }
		if member.Member == "" {
			return h.commitFromOutside(req.Group, offsets, store)
		}
		return h.staleEpoch(h.waitOn(onGroup, req.Group, store))
	})
	return &protocol.OffsetCommitResponse{Topics: topics}
}

// commitFromOutside audits and stores a commit without a member. A tool's seek and the
// progress of a consumer that assigns its own partitions are the same request. What is not
// known to be a seek is still counted under its principal, which waits for no controller.
func (h *groupHandler) commitFromOutside(name string, offsets []wire.GroupOffset, store func(done func(error))) error {
	trail := h.ops.Security.Trail
	if !trail.Enabled {
		return h.waitOn(onGroup, name, store)
	}
	rewinds, err := awaitOn(h.request, onGroup, name, func(done func(bool, error)) { h.groups.MovesBack(name, offsets, done) })
	if err != nil {
		return err
	}
	if rewinds || h.isTool() {
		seek := &wire.OffsetCommitRequest{GroupMember: wire.GroupMember{Group: name}, Offsets: offsets}
		return h.audited("group.seek", seek, func() error { return h.wait(store) })
	}
	err = h.wait(store)
	if err == nil || !wire.CodeOf(err).Definite() { // stored, or possibly so
		event := wire.AuditRecord{Action: "group.commit", ResourceType: onGroup.String(), Resource: name, Outcome: "ok"}
		trail.Observe(h.caller, event)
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

// commit passes the valid offsets to store, and refuses the others one by one.
func commit[C protocol.Commit | protocol.TxnCommit](rq *request, topics []protocol.OffsetTopic[C], store func([]wire.GroupOffset) error) []protocol.OffsetTopic[protocol.PartitionCode] {
	var offsets []wire.GroupOffset
	var results []*protocol.PartitionCode
	out := eachOffset(topics, func(t *protocol.OffsetTopic[C], p C, r *protocol.PartitionCode) {
		q := protocol.Commit(p)
		id, err := offsetPartition(rq, t, q.Partition)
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
	var ids []wire.PartitionID
	var results []*protocol.Committed
	err := h.authorize(onGroup, req.Group)
	if err == nil && req.Member != "" && req.Epoch > 0 {
		who := wire.GroupMember{Group: req.Group, Member: req.Member, Generation: req.Epoch}
		err = h.staleEpoch(h.wait(func(done func(error)) { h.groups.CheckReader(who, done) }))
	}
	topics := eachOffset(req.Topics, func(t *protocol.OffsetTopic[int32], partition int32, r *protocol.Committed) {
		*r = protocol.Committed{Partition: partition, Offset: -1, LeaderEpoch: -1}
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
	if err == nil && (len(ids) > 0 || req.Topics == nil) {
		found, err = await(h.request, func(done func([]wire.FetchedOffset, error)) { h.groups.Fetch(req.Group, ids, stable, done) })
	}
	// A consumer names its topics. It gets what it committed, and waits for no partition leader.
	if err == nil && len(found) > 0 && (req.Topics == nil || h.isTool()) {
		err = h.wait(func(done func(error)) { h.groups.PassForks(req.Group, found, done) })
		if err != nil {
			found = nil
		}
	}
	for i, r := range results {
		if err != nil {
			r.Code = groupErrors.code(err)
		} else {
			*r = committed(found[i])
		}
	}
	if req.Topics == nil && err == nil {
		listing := &wire.OffsetFetchResponse{Offsets: found}
		err = ops.Withhold(h.caller, h.image(), &wire.OffsetFetchRequest{Group: req.Group}, listing)
		topics = h.byTopic(listing.Offsets)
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
	var codes []wire.Code
	remove := func() (err error) {
		codes, err = await(h.request, func(done func([]wire.Code, error)) { h.groups.DeleteOffsets(req.Group, ids, done) })
		return err
	}
	var err error
	if len(ids) == 0 { // nothing changes, but the client still learns of a missing group
		err = remove()
	} else {
		err = h.audited("group.delete-offsets", &wire.DeleteGroupRequest{Group: req.Group, Partitions: ids}, remove)
	}
	if err != nil {
		return &protocol.OffsetDeleteResponse{Code: groupErrors.code(err)}
	}
	for i, r := range results {
		r.Code = groupErrors.code(codes[i])
	}
	return &protocol.OffsetDeleteResponse{Topics: topics}
}
