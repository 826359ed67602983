package ops

import (
	"cmp"
	"errors"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

func (c *Call) groups() *group.Coordinator { return c.services.Coordinators.Groups.Coordinator }

// FindCoordinator returns the broker that coordinates a group or a transactional id.
func (c *Call) FindCoordinator(kind wire.CoordinatorKind, key string) (wire.NodeID, error) {
	row, resource := "group.find", groupID
	if kind == wire.TxnCoordinator {
		row, resource = "txn.find", txnID
	}
	return run(c, row, resource, key, func(done func(wire.NodeID, error)) {
		c.services.Coordinators.Locator.Find(kind, key, func(node wire.NodeID, _ int32, err error) { done(node, err) })
	})
}

// JoinClassic returns once the group's next generation has formed.
func (c *Call) JoinClassic(req kafkagroup.ClassicJoin) (kafkagroup.ClassicJoined, error) {
	return run(c, "group.join-classic", groupID, req.Group, with(req, c.groups().JoinClassic))
}

// SyncClassic returns once the group's leader has assigned the partitions.
func (c *Call) SyncClassic(req kafkagroup.ClassicSync) (kafkagroup.ClassicSynced, error) {
	return run(c, "group.sync", groupID, req.Group, with(req, c.groups().SyncClassic))
}

// HeartbeatClassic extends a member's session.
func (c *Call) HeartbeatClassic(m wire.GroupMember) error {
	return c.do("group.heartbeat", groupID, m.Group, with(m, c.groups().HeartbeatClassic))
}

// LeaveGroup removes a member.
func (c *Call) LeaveGroup(m wire.GroupMember) error {
	return c.do("group.leave", groupID, m.Group, with(m, c.groups().Leave))
}

// HeartbeatConsumer serves a member of Kafka's consumer protocol. validate may refuse the
// request once it is authorized.
func (c *Call) HeartbeatConsumer(req kafkagroup.Heartbeat,
	validate func() error) (none kafkagroup.HeartbeatResult, _ error) {
	const row = "group.join-consumer"
	err := c.need(row, groupID, req.Group)
	for i := 0; i < len(req.Topics) && err == nil; i++ {
		err = c.need(row, topic, req.Topics[i])
	}
	if err == nil {
		err = validate()
	}
	if err != nil {
		return none, err
	}
	return await(c, with(req, c.groups().HeartbeatConsumer))
}

// SetMatches subscribes a member to those matches of its pattern that the caller may describe.
func (c *Call) SetMatches(m wire.GroupMember, pattern string, topics []string) (changed bool, _ error) {
	topics = without(topics, func(name string) bool { return !c.who.May(describe, topic, name) })
	return run(c, "group.join-consumer", groupID, m.Group, func(done func(bool, error)) {
		c.groups().SetMatches(m, pattern, topics, done)
	})
}

// ListGroups lists the visible groups of all the shards that this broker leads. As in
// Kafka, a caller that may describe the cluster sees them all.
func (c *Call) ListGroups() ([]wire.GroupSummary, error) {
	groups, err := await(c, c.groups().List)
	if c.who.May(describe, cluster, "") {
		return groups, err
	}
	listing := &wire.ListGroupsResponse{Groups: groups}
	err = cmp.Or(err, Withhold(c.who, c.image(), new(wire.ListGroupsRequest), listing))
	return listing.Groups, err
}

// DescribeGroup leaves out the lag, and so waits for no partition leader.
func (c *Call) DescribeGroup(name string) (*wire.GroupDescription, error) {
	g, err := run(c, "group.describe", groupID, name, with(name, c.groups().Describe))
	if err != nil {
		return nil, err
	}
	shown := &wire.DescribeGroupResponse{GroupDescription: *g}
	return &shown.GroupDescription, Withhold(c.who, c.image(), &wire.DescribeGroupRequest{Group: name}, shown)
}

// DescribeConsumers describes a group of the consumer protocol, unless it reads a hidden topic.
func (c *Call) DescribeConsumers(name string) (*kafkagroup.Description, error) {
	return c.describeMembers(name, c.groups().DescribeConsumers)
}

func (c *Call) describeMembers(name string, ask func(string, func(*kafkagroup.Description, error))) (*kafkagroup.Description, error) {
	d, err := run(c, "group.describe", groupID, name, with(name, ask))
	hidden := func(t wire.GroupTopic) bool { return !c.who.May(describe, topic, t.Name) }
	for i := 0; err == nil && i < len(d.Members); i++ {
		if m := &d.Members[i]; slices.ContainsFunc(slices.Concat(m.Assignment, m.Target), hidden) {
			return nil, wire.Errorf(wire.CodeDenied, "the group reads topics that the client may not describe")
		}
	}
	return d, err
}

// CommitOffsets stores offsets. Without a member, a tool's seek and the progress of a
// consumer that assigns its own partitions are the same request. What is not known to be
// a seek is still counted under its principal, which waits for no controller.
func (c *Call) CommitOffsets(m wire.GroupMember, offsets []wire.GroupOffset, origin group.Origin, byTool bool) error {
	store := func(done func(error)) { c.groups().CommitConsumed(m, offsets, origin, done) }
	if m.Member != "" || !trail(c.services).Enabled {
		return c.do("group.commit", groupID, m.Group, store)
	}
	movesBack := func(done func(bool, error)) { c.groups().MovesBack(m.Group, offsets, done) }
	rewinds, err := run(c, "group.seek", groupID, m.Group, movesBack)
	if err != nil {
		return err
	}
	if rewinds || byTool {
		seek := &wire.OffsetCommitRequest{GroupMember: m, Offsets: offsets}
		_, err = audited(c, "group.seek", seek, task.NoValue(store))
		return err
	}
	err = c.wait(store)
	if err == nil || !wire.CodeOf(err).Definite() { // stored, or possibly so
		event := wire.AuditRecord{Action: "group.commit", ResourceType: groupID.String(), Resource: m.Group, Outcome: "ok"}
		trail(c.services).Observe(c.who, event)
	}
	return err
}

// FetchOffsets returns the offsets of ids, or with nil of all visible topics.
func (c *Call) FetchOffsets(m wire.GroupMember, ids []wire.PartitionID,
	stable, byTool bool) ([]wire.FetchedOffset, error) {
	all := ids == nil
	err := c.need("group.offsets", groupID, m.Group)
	if err == nil && m.Member != "" && m.Generation > 0 {
		err = c.wait(with(m, c.groups().CheckReader))
	}
	if err != nil || !all && len(ids) == 0 {
		return nil, err
	}
	found, err := await(c, func(done func([]wire.FetchedOffset, error)) { c.groups().FetchConsumed(m.Group, ids, stable, done) })
	// A consumer names its topics. It gets what it committed, and waits for no partition leader.
	if err == nil && len(found) > 0 && (all || byTool) {
		err = c.wait(func(done func(error)) { c.groups().PassForks(m.Group, found, done) })
	}
	if err != nil || !all {
		return found, err
	}
	listing := &wire.OffsetFetchResponse{Offsets: found}
	err = Withhold(c.who, c.image(), &wire.OffsetFetchRequest{Group: m.Group}, listing)
	return listing.Offsets, err
}

// DeleteOffsets gives each partition an outcome of its own.
func (c *Call) DeleteOffsets(name string, ids []wire.PartitionID) ([]wire.Code, error) {
	if err := c.need("group.delete-offsets", groupID, name); err != nil {
		return nil, err
	}
	start := func(done func([]wire.Code, error)) { c.groups().DeleteOffsets(name, ids, done) }
	if len(ids) == 0 { // nothing changes, but the client still learns of a missing group
		return await(c, start)
	}
	req := &wire.DeleteGroupRequest{Group: name, Partitions: ids}
	codes, err := audited(c, "group.delete-offsets", req, func(done func([]wire.Code, error)) {
		start(func(codes []wire.Code, err error) { done(codes, cmp.Or(err, firstRefusal(codes))) })
	})
	if errors.As(err, new(partialFailure)) {
		err = nil
	}
	return codes, err
}

// A partialFailure is the outcome, for the audit trail, of a request that some partitions have refused.
type partialFailure struct{ error }

func (e partialFailure) Unwrap() error { return e.error }

func firstRefusal(codes []wire.Code) error {
	refusals := without(codes, func(code wire.Code) bool { return code == wire.CodeOK })
	if len(refusals) == 0 {
		return nil
	}
	return partialFailure{wire.Errorf(refusals[0], "%d of %d partitions kept their offsets", len(refusals), len(codes))}
}
