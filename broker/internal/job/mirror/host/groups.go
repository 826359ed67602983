package host

import (
	"fmt"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// ErrLocalMembers is the Refusal for a group that cannot take mirrored offsets.
var ErrLocalMembers = Refusef("it has members in this cluster, so it cannot take the source's offsets; " +
	"stop them, or leave it out of --groups")

// CheckMembers refuses groups that have members in this cluster.
func (s *Host) CheckMembers(co *task.Coro, groups []string) error {
	return Each(co, groups, func(co *task.Coro, group string) error {
		d, err := s.DescribeGroup(co, group)
		if wire.CodeOf(err) == wire.CodeUnknownGroup {
			return nil
		} else if err == nil && len(d.Members) > 0 {
			err = ErrLocalMembers
		}
		return About(fmt.Sprintf("offsets of group %q", group), err)
	})
}

// DescribeGroup asks a group's coordinator in this cluster.
func (s *Host) DescribeGroup(co *task.Coro, group string) (d wire.DescribeGroupResponse, err error) {
	shards := s.Image().TopicByID(coord.GroupsTopic)
	if shards == nil {
		return d, wire.CodeUnknownGroup
	}
	leader := shards.States[wire.ShardOf(group, len(shards.States))].Leader
	if leader == wire.NoNode {
		return d, wire.CodeCoordinatorUnavailable
	}
	err = s.CallPeer(co, leader, &wire.DescribeGroupRequest{Group: group}, &d)
	d.Coordinator = leader
	return d, err
}
