package ops

import (
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var groupOps = []*Operation{
	{Name: "coordinator.list", Open: true, native: byListener(wire.APIFindCoordinator)},
	{Name: "group.find", Needs: Rights{Group: describe}, Kafka: keys{protocol.FindCoordinator}},
	{Name: "group.join", Needs: Rights{Group: read, Topic: read},
		native: via(groups, groupHandlers.join), check: on(checkJoinGroup)},
	{Name: "group.join-classic", Needs: Rights{Group: read}, Kafka: keys{protocol.JoinGroup}},
	{Name: "group.join-consumer", Needs: Rights{Group: read, Topic: describe},
		Kafka: keys{protocol.ConsumerGroupHeartbeat}},
	{Name: "group.join-share", Needs: Rights{Group: read, Topic: describe},
		Kafka: keys{protocol.ShareGroupHeartbeat}},
	{Name: "group.sync", Needs: Rights{Group: read}, Kafka: keys{protocol.SyncGroup},
		native: via(groups, groupHandlers.sync),
		check:  on(func(c *check, r *wire.SyncGroupRequest) { c.need(groupID, r.Group) })},
	{Name: "group.heartbeat", Needs: Rights{Group: read}, Kafka: keys{protocol.Heartbeat},
		native: via(groups, groupHandlers.heartbeat),
		check:  on(func(c *check, r *wire.GroupHeartbeatRequest) { c.need(groupID, r.Group) })},
	{Name: "group.leave", Needs: Rights{Group: read}, Kafka: keys{protocol.LeaveGroup},
		native: via(groups, groupHandlers.leave),
		check:  on(func(c *check, r *wire.LeaveGroupRequest) { c.need(groupID, r.Group) })},
	{Name: "group.own", Needs: Rights{Group: read, Topic: read}, Audit: "group.own",
		native: via(accounts, (*security.Service).PrepareHandler), check: on(checkPrepareHandler)},

	{Name: "group.commit", Needs: Rights{Group: read, Topic: read}, Kafka: keys{protocol.OffsetCommit},
		native: via(groups, groupHandlers.commitOffsets), actions: []any{byMember(true)},
		check: on(func(c *check, r *wire.OffsetCommitRequest) { c.needCommit(r.Group, r.Offsets) })},
	{Name: "group.seek", Needs: Rights{Group: read, Topic: read}, Audit: "group.seek",
		Kafka: keys{protocol.OffsetCommit, protocol.AlterShareGroupOffsets}, HTTP: routes{"POST /api/group/seek"},
		native: via(groups, groupHandlers.commitOffsets), actions: []any{byMember(false)}, check: on(checkSeek)},
	{Name: "group.offsets", Needs: Rights{Group: describe, Topic: describe},
		Kafka:  keys{protocol.OffsetFetch, protocol.DescribeShareGroupOffsets},
		native: via(groups, groupHandlers.fetchOffsets), check: on(checkOffsetFetch)},

	{Name: "group.list", Open: true, Kafka: keys{protocol.ListGroups}, HTTP: routes{"/api/groups"},
		native: via(groups, groupHandlers.list), check: on(checkListGroups)},
	{Name: "group.describe", Needs: Rights{Group: describe},
		Kafka:  keys{protocol.DescribeGroups, protocol.ConsumerGroupDescribe, protocol.ShareGroupDescribe},
		native: via(groups, groupHandlers.describe), check: on(checkDescribeGroup)},
	{Name: "group.details", Needs: Rights{Group: describe},
		native: viaJSON(groups, groupHandlers.details), actions: []any{manageapi.GroupDetails}, check: on(checkGroupDetails)},
	{Name: "http.group", Needs: Rights{Group: describe}, HTTP: routes{"/api/group"}},
	{Name: "group.settings", Needs: Rights{Group: describeConfigs}, Kafka: keys{protocol.DescribeConfigs},
		native: viaJSON(settingsOfGroups, groupSettings.list), actions: []any{manageapi.GroupSettings}, check: on(checkNamedGroup)},
	{Name: "group.alter", Needs: Rights{Group: alterConfigs}, Audit: "group.alter",
		Kafka: kafkaAlterConfigs, HTTP: routes{"POST /api/group/alter"}, tables: []string{group.SettingsTable},
		native: viaJSON(settingsOfGroups, groupSettings.alter), actions: []any{manageapi.AlterGroup}, check: on(checkNamedGroup)},
	{Name: "group.delete", Needs: Rights{Group: remove}, Audit: "group.delete", Kafka: keys{protocol.DeleteGroups},
		native: via(groups, groupHandlers.delete), actions: []any{wholeGroup(true)}, check: on(checkDeleteGroup)},
	{Name: "group.delete-offsets", Needs: Rights{Group: remove, Topic: read}, Audit: "group.delete-offsets",
		Kafka:  keys{protocol.OffsetDelete},
		native: via(groups, groupHandlers.delete), actions: []any{wholeGroup(false)}, check: on(checkDeleteGroup)},
	{Name: "group.delete-share-offsets", Needs: Rights{Group: remove, Topic: read}, Audit: "group.delete-offsets",
		Kafka: keys{protocol.DeleteShareGroupOffsets}},
}

func checkJoinGroup(c *check, req *wire.JoinGroupRequest) {
	c.need(groupID, req.Group)
	for _, name := range req.Topics {
		c.need(topic, name)
	}
}

func checkPrepareHandler(c *check, req *wire.PrepareHandlerRequest) {
	c.need(groupID, req.Group)
	if req.Topic != "" {
		c.need(topic, req.Topic)
	}
}

func (c *check) needCommit(name string, offsets []wire.GroupOffset) {
	c.need(groupID, name)
	for _, o := range offsets {
		c.needTopic(o.ID.Topic)
	}
}

func checkSeek(c *check, req *wire.OffsetCommitRequest) {
	c.needCommit(req.Group, req.Offsets)
	var moves []string
	for _, o := range req.Offsets {
		moves = append(moves, fmt.Sprintf("%s/%d to %d", topicName(c.image, o.ID.Topic), o.ID.Partition, o.Offset))
	}
	c.audit(groupID, req.Group, "%s", strings.Join(moves, ", "))
}

func checkOffsetFetch(c *check, req *wire.OffsetFetchRequest) {
	c.need(groupID, req.Group)
	for _, id := range req.Partitions {
		c.needTopic(id.Topic)
	}
	filter(c, func(r *wire.OffsetFetchResponse) {
		r.Offsets = without(r.Offsets, func(o wire.FetchedOffset) bool {
			return len(req.Partitions) == 0 && c.hidesTopic(wire.OpDescribe, o.ID.Topic)
		})
	})
}

func checkListGroups(c *check, _ *wire.ListGroupsRequest) {
	filter(c, func(r *wire.ListGroupsResponse) {
		r.Groups = without(r.Groups, func(g wire.GroupSummary) bool { return c.hides(groupID, g.Name) })
	})
}

func checkDescribeGroup(c *check, req *wire.DescribeGroupRequest) {
	c.need(groupID, req.Group)
	filter(c, func(r *wire.DescribeGroupResponse) { c.hideTopics(&r.GroupDescription) })
}

func checkDeleteGroup(c *check, req *wire.DeleteGroupRequest) {
	c.need(groupID, req.Group)
	var partitions []string
	for _, id := range req.Partitions {
		partitions = append(partitions, fmt.Sprintf("%s/%d", c.needTopic(id.Topic), id.Partition))
	}
	c.audit(groupID, req.Group, "%s", strings.Join(partitions, ", "))
}

// groupHandlers translates the requests to a group coordinator.
type groupHandlers struct{ groups *coordinators.Groups }

func (h groupHandlers) join(who *admission.Caller, req *wire.JoinGroupRequest, reply Reply) {
	h.groups.Join(req, who.Addr, func(a wire.GroupAssignment, err error) { reply(&wire.JoinGroupResponse{GroupAssignment: a}, err) })
}

func (h groupHandlers) sync(_ *admission.Caller, req *wire.SyncGroupRequest, reply Reply) {
	h.groups.Sync(req.GroupMember, func(err error) { reply(&wire.SyncGroupResponse{}, err) })
}

func (h groupHandlers) heartbeat(_ *admission.Caller, req *wire.GroupHeartbeatRequest, reply Reply) {
	h.groups.CountRetries(req.GroupMember, req.Retries)
	h.groups.Heartbeat(req.GroupMember, time.Duration(req.MaxWaitMillis)*time.Millisecond, func(a wire.GroupAssignment, err error) {
		reply(&wire.GroupHeartbeatResponse{GroupAssignment: a}, err)
	})
}

func (h groupHandlers) leave(_ *admission.Caller, req *wire.LeaveGroupRequest, reply Reply) {
	h.groups.CountRetries(req.GroupMember, req.Retries)
	h.groups.Leave(req.GroupMember, func(err error) { reply(&wire.LeaveGroupResponse{}, err) })
}

// validOffsets refuses the negative offsets that only Kafka's clients may store.
func validOffsets(offsets []wire.GroupOffset) error {
	for _, o := range offsets {
		if o.Offset < -1 {
			return wire.Errorf(wire.CodeInvalidRequest, "offset %d is negative", o.Offset)
		}
	}
	return nil
}

func (h groupHandlers) commitOffsets(_ *admission.Caller, req *wire.OffsetCommitRequest, reply Reply) {
	if err := validOffsets(req.Offsets); err != nil {
		reply(nil, err)
		return
	}
	h.groups.CommitInOrder(req.GroupMember, req.Offsets, req.Order, func(err error) { reply(&wire.OffsetCommitResponse{}, err) })
}

// commitMirrored stores the offsets that a mirror has copied from its source.
func (h groupHandlers) commitMirrored(req *wire.OffsetCommitRequest, reply Reply) {
	h.groups.CommitMirrored(req.GroupMember, req.Offsets, req.Order, func(err error) { reply(&wire.OffsetCommitResponse{}, err) })
}

func (h groupHandlers) fetchOffsets(_ *admission.Caller, req *wire.OffsetFetchRequest, reply Reply) {
	h.groups.Fetch(req.Group, req.Partitions, req.Stable, func(offsets []wire.FetchedOffset, err error) {
		for i := range offsets {
			offsets[i].Offset = max(offsets[i].Offset, -1) // Kafka's clients may store any negative number
		}
		reply(&wire.OffsetFetchResponse{Offsets: offsets}, err)
	})
}

func (h groupHandlers) list(_ *admission.Caller, req *wire.ListGroupsRequest, reply Reply) {
	h.groups.ListShard(req.Shard, func(groups []wire.GroupSummary, err error) {
		reply(&wire.ListGroupsResponse{Groups: groups}, shard.ListingError(err))
	})
}

func (h groupHandlers) describe(_ *admission.Caller, req *wire.DescribeGroupRequest, reply Reply) {
	h.groups.DescribeLag(req.Group, func(d *wire.GroupDescription, err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		reply(&wire.DescribeGroupResponse{GroupDescription: *d}, nil)
	})
}

func (h groupHandlers) delete(_ *admission.Caller, req *wire.DeleteGroupRequest, reply Reply) {
	done := func(err error) { reply(&wire.DeleteGroupResponse{}, err) }
	if len(req.Partitions) > 0 {
		h.groups.DeleteAllOrNone(req.Group, req.Partitions, done)
	} else {
		h.groups.Delete(req.Group, done)
	}
}

func (h groupHandlers) exchangeBacklog(req *peer.BacklogRequest, reply Reply) {
	h.groups.ExchangeBacklog(req, func(resp *peer.BacklogResponse, err error) { reply(resp, err) })
}
