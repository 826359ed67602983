package ops

import (
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// HeartbeatShare serves a member of a share group.
func (c *Call) HeartbeatShare(req kafkagroup.ShareHeartbeat) (none kafkagroup.HeartbeatResult, _ error) {
	const row = "group.join-share"
	err := c.need(row, groupID, req.Group)
	for i := 0; i < len(req.Topics) && err == nil; i++ {
		err = c.need(row, topic, req.Topics[i])
	}
	if err != nil {
		return none, err
	}
	return await(c, with(req, c.groups().HeartbeatShare))
}

// DescribeShares describes a share group, unless it reads a hidden topic.
func (c *Call) DescribeShares(name string) (*kafkagroup.Description, error) {
	return c.describeMembers(name, c.groups().DescribeShares)
}

// ShareOffsets returns a share group's visible partitions with their lag, in order. A group
// that is absent or of another kind has none.
func (c *Call) ShareOffsets(name string) ([]wire.GroupPartition, error) {
	d, err := run(c, "group.offsets", groupID, name, with(name, c.groups().DescribeLag))
	switch {
	case wire.CodeOf(err) == wire.CodeUnknownGroup:
		return nil, nil
	case err != nil || d.ProtocolType != kafkagroup.ShareType:
		return nil, err
	}
	return without(d.Partitions, func(p wire.GroupPartition) bool { return !c.who.May(describe, topic, p.Topic) }), nil
}

// SeekShares moves an empty share group, and creates it if needed.
func (c *Call) SeekShares(name string, offsets []wire.GroupOffset) error {
	if err := c.need("group.seek", groupID, name); err != nil {
		return err
	}
	start := func(done func(error)) { c.groups().SeekShares(name, offsets, done) }
	if len(offsets) == 0 { // nothing changes, but the client still learns of a group that cannot be moved
		return c.wait(start)
	}
	seek := &wire.OffsetCommitRequest{Group: name, Offsets: offsets}
	_, err := audited(c, "group.seek", seek, task.NoValue(start))
	return err
}

// DeleteShares removes offsets from an empty share group, and returns the topics that had any.
func (c *Call) DeleteShares(name string, ids []wire.PartitionID) ([]wire.TopicID, error) {
	if err := c.need("group.delete-share-offsets", groupID, name); err != nil {
		return nil, err
	}
	start := func(done func([]wire.TopicID, error)) { c.groups().DeleteShares(name, ids, done) }
	if len(ids) == 0 {
		return await(c, start)
	}
	return audited(c, "group.delete-offsets", &wire.DeleteGroupRequest{Group: name, Partitions: ids}, start)
}
