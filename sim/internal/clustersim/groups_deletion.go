package clustersim

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A groupStep is one request in the life of a group.
type groupStep struct {
	req       wire.Message
	forbidden string // if not empty, what a success would mean
}

// runShortLived takes a new group from its first static member to its deletion.
func (w *groups) runShortLived() {
	c, id := w.c, wire.PartitionID{Topic: w.topic}
	group := "brief-" + c.newID().String()
	first := wire.GroupMember{Group: group, Member: "first", Instance: "host", Generation: 1}
	second := wire.GroupMember{Group: group, Member: "second", Instance: "host"}
	ahead := first
	ahead.Generation = 100
	join := func(who wire.GroupMember, topic string) groupStep {
		who.Generation = 0
		return groupStep{req: &wire.JoinGroupRequest{GroupMember: who, Topics: []string{topic}, SessionMillis: 60_000, RebalanceMillis: 60_000}}
	}
	commit := func(who wire.GroupMember) wire.Message {
		return &wire.OffsetCommitRequest{GroupMember: who, Offsets: []wire.GroupOffset{{ID: id, Offset: 1}}}
	}
	remove := &wire.DeleteGroupRequest{Group: group}
	if c.OneIn("group lives", 2) {
		remove.Partitions = []wire.PartitionID{id}
	}
	w.takeSteps(group, []groupStep{
		{req: commit(wire.GroupMember{Group: group})},
		join(first, sharedTopic),
		join(first, "records0"),
		{&wire.SyncGroupRequest{GroupMember: ahead}, "a future generation was accepted"},
		join(second, sharedTopic),
		{commit(first), "a replaced static member committed"},
		{remove, "offsets in use were deleted"},
		{commit(wire.GroupMember{Group: group}), "a non-member committed for an active group"},
		{req: &wire.LeaveGroupRequest{Group: group, Instance: "host"}},
		{req: remove},
	})
}

// takeSteps gives up at the first unexpected error, after which the group's state
// is unknown.
func (w *groups) takeSteps(group string, steps []groupStep) {
	if len(steps) == 0 {
		w.c.Count("group offsets deleted")
		w.deleted = append(w.deleted, group)
		w.checkDeleted(group)
		return
	}
	s := steps[0]
	w.client.callLeader(w.c.shardOf(coord.GroupsTopic, group), s.req, s.req.API().NewResponse(), func(err error) {
		switch {
		case err == nil && s.forbidden != "":
			w.c.Violate("group %s: %s", group, s.forbidden)
		case err == nil, s.forbidden != "" && wire.CodeOf(err).Definite():
			w.takeSteps(group, steps[1:])
		}
	})
}

func (w *groups) checkDeleted(group string) {
	resp := new(wire.OffsetFetchResponse)
	w.ask(w.client, group, &wire.OffsetFetchRequest{Group: group}, resp, func(err error) {
		if w.c.expect(err); len(resp.Offsets) > 0 {
			w.c.Violate("the deleted offsets of group %s are back: %+v", group, resp.Offsets)
		}
	})
}
