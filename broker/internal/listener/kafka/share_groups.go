package kafka

import (
	"net"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

func (h *groupHandler) shareGroupHeartbeat(req *protocol.ShareGroupHeartbeatRequest) *protocol.ConsumerGroupHeartbeatResponse {
	settings := group.SettingsOf(h.image(), req.Group).Share()
	beat := kafkagroup.ShareHeartbeat{Group: req.Group, Member: req.Member, Epoch: req.Epoch,
		Client: h.header.ClientID, SessionTimeout: settings.Session, Topics: req.Topics}
	beat.Host, _, _ = net.SplitHostPort(h.caller.Addr)
	if req.Rack != nil {
		beat.Rack = strings.TrimSpace(*req.Rack)
	}
	r, err := h.ops.HeartbeatShare(beat)
	return heartbeatResponse(req.Member, settings.Interval, r, err)
}

func (h *groupHandler) shareGroupDescribe(req *protocol.ConsumerGroupDescribeRequest) *protocol.ShareGroupDescribeResponse {
	h.inspectsGroups = true
	resp, seen := new(protocol.ShareGroupDescribeResponse), map[string]bool{}
	for _, name := range req.Groups {
		if seen[name] {
			continue
		}
		seen[name] = true
		g, err := h.describeShareGroup(name)
		g.Group, g.Code, g.Message = name, groupErrors.code(err), message(err)
		g.Operations = h.authorizedOperations(req.Operations && err == nil, onGroup, name)
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

func (h *groupHandler) describeShareGroup(name string) (protocol.ShareGroup, error) {
	d, err := h.ops.DescribeShares(name)
	if err != nil {
		return protocol.ShareGroup{}, err
	}
	g := protocol.ShareGroup{State: d.State.String(), Epoch: d.Generation, AssignmentEpoch: d.Generation, Assignor: d.Protocol}
	for _, m := range d.Members {
		g.Members = append(g.Members, protocol.ShareGroupMember{Member: m.ID, Rack: m.Rack, Epoch: m.Epoch,
			ClientID: m.Client, ClientHost: "/" + m.Host, Topics: m.Topics, Assignment: describeAssignment(m.Assignment)})
	}
	return g, nil
}

type describedShares = protocol.ShareOffsetTopic[protocol.ShareOffset]

func (h *groupHandler) describeShareOffsets(req *protocol.DescribeShareOffsetsRequest) *protocol.DescribeShareOffsetsResponse {
	h.inspectsGroups = true
	resp, seen := new(protocol.DescribeShareOffsetsResponse), map[string]bool{}
	for _, q := range req.Groups {
		if seen[q.Group] { // repeats must not multiply the response
			continue
		}
		seen[q.Group] = true
		partitions, err := h.ops.ShareOffsets(q.Group)
		g := protocol.ShareOffsets{Group: q.Group, Code: groupErrors.code(err), Message: message(err)}
		switch {
		case err != nil:
		case q.Topics == nil:
			g.Topics = h.allShareOffsets(partitions)
		default:
			g.Topics = h.namedShareOffsets(q.Topics, partitions)
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

// allShareOffsets leaves out the retry topics, to which no member subscribes.
func (h *groupHandler) allShareOffsets(partitions []wire.GroupPartition) (topics []describedShares) {
	for _, p := range partitions {
		if p.Topic == "" || wire.IsRetryTopic(p.Topic) {
			continue
		}
		if len(topics) == 0 || topics[len(topics)-1].Name != p.Topic {
			topics = append(topics, describedShares{Name: p.Topic, ID: topicUUID(p.ID.Topic)})
		}
		last := &topics[len(topics)-1]
		last.Partitions = append(last.Partitions, shareOffset(h.image(), p))
	}
	return topics
}

func (h *groupHandler) namedShareOffsets(asked []protocol.Topic[int32], partitions []wire.GroupPartition) (topics []describedShares) {
	byID := make(map[wire.PartitionID]wire.GroupPartition, len(partitions))
	for _, p := range partitions {
		byID[p.ID] = p
	}
	for _, q := range asked {
		out := describedShares{Name: q.Name}
		var topicID wire.TopicID
		t, err := h.topic(q.Name)
		if err == nil {
			topicID, out.ID = t.ID, topicUUID(t.ID)
		} else if wire.CodeOf(err) == wire.CodeUnknownTopic { // it has no offsets
			err = nil
		}
		for _, n := range q.Partitions {
			id := wire.PartitionID{Topic: topicID, Partition: n}
			p, known := byID[id]
			if !known {
				p = wire.GroupPartition{ID: id, Offset: -1}
			}
			o := shareOffset(h.image(), p)
			o.Code, o.Message = groupErrors.code(err), message(err)
			out.Partitions = append(out.Partitions, o)
		}
		topics = append(topics, out)
	}
	return topics
}

// shareOffset gives -1 for what is not known.
func shareOffset(image *coord.Image, p wire.GroupPartition) protocol.ShareOffset {
	o := protocol.ShareOffset{Partition: p.ID.Partition, Start: int64(p.Offset), LeaderEpoch: -1, Lag: -1}
	if p.Offset < 0 {
		return o
	}
	if state := image.Partition(p.ID); state != nil {
		o.LeaderEpoch = int32(state.LeaderEpoch)
	}
	if p.Code == wire.CodeOK {
		o.Lag = p.Records
	}
	return o
}

func (h *groupHandler) alterShareOffsets(req *protocol.AlterShareOffsetsRequest) *protocol.AlterShareOffsetsResponse {
	refusal := func(err error) *protocol.AlterShareOffsetsResponse {
		return &protocol.AlterShareOffsetsResponse{Code: shareOffsetsCode(err), Message: message(err)}
	}
	if err := h.authorize(onGroup, req.Group); err != nil {
		return refusal(err)
	}
	resp := new(protocol.AlterShareOffsetsResponse)
	var offsets []wire.GroupOffset
	for _, q := range req.Topics {
		out := protocol.ShareOffsetTopic[protocol.AlteredShareOffset]{Name: q.Name}
		t, topicErr := h.topic(q.Name)
		if topicErr == nil {
			out.ID = topicUUID(t.ID)
		}
		for _, p := range q.Partitions {
			id, err := wire.PartitionID{}, topicErr
			if err == nil {
				id, err = h.partitionOf(t, p.Partition)
			}
			if err == nil {
				offsets = append(offsets, wire.GroupOffset{ID: id, Offset: max(wire.Offset(p.Offset), -1), Epoch: wire.NoEpoch})
			}
			out.Partitions = append(out.Partitions, protocol.AlteredShareOffset{Partition: p.Partition, Code: groupErrors.code(err), Message: message(err)})
		}
		resp.Topics = append(resp.Topics, out)
	}
	if err := h.ops.SeekShares(req.Group, offsets); err != nil {
		return refusal(err)
	}
	return resp
}

func shareOffsetsCode(err error) protocol.Code {
	switch wire.CodeOf(err) {
	case wire.CodeTooLarge:
		return protocol.InvalidRequest
	}
	return groupErrors.code(err)
}

func (h *groupHandler) deleteShareOffsets(req *protocol.DeleteShareOffsetsRequest) *protocol.DeleteShareOffsetsResponse {
	refusal := func(err error) *protocol.DeleteShareOffsetsResponse {
		return &protocol.DeleteShareOffsetsResponse{Code: shareOffsetsCode(err), Message: message(err)}
	}
	if err := h.authorize(onGroup, req.Group); err != nil {
		return refusal(err)
	}
	resp, seen := new(protocol.DeleteShareOffsetsResponse), map[string]bool{}
	var ids []wire.PartitionID
	for _, q := range req.Topics {
		if seen[q.Name] {
			continue
		}
		seen[q.Name] = true
		t, err := h.currentTopic(q.Name) // with its newest partitions
		out := protocol.DeletedShareOffsets{Name: q.Name, Code: groupErrors.code(err), Message: message(err)}
		if err == nil {
			out.ID = topicUUID(t.ID)
			for n := range int32(len(t.Partitions)) {
				ids = append(ids, wire.PartitionID{Topic: t.ID, Partition: n})
			}
		}
		resp.Topics = append(resp.Topics, out)
	}
	deleted, err := h.ops.DeleteShares(req.Group, ids)
	if err != nil {
		return refusal(err)
	}
	for i := range resp.Topics {
		out := &resp.Topics[i]
		if out.Code == protocol.OK && !slices.ContainsFunc(deleted, func(id wire.TopicID) bool { return topicUUID(id) == out.ID }) {
			out.Code, out.Message = protocol.UnknownTopicOrPartition, "the group has no offsets in this topic"
		}
	}
	return resp
}
