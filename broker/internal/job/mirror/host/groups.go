package host

import (
	"fmt"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// ErrLocalMembers is the Refusal for a group that cannot take mirrored offsets.
var ErrLocalMembers = Refusef("it has members in this cluster, so it cannot take the source's offsets; " +
	"stop them, or leave it out of --groups")

// CheckMembers refuses groups that have members in this cluster.
func (s *Host) CheckMembers(co *task.Coro, groups []string) error {
	shards := s.Image().TopicByID(coord.GroupsTopic)
	if shards == nil {
		return nil
	}
	return Each(co, groups, func(co *task.Coro, group string) error {
		leader := shards.States[wire.ShardOf(group, len(shards.States))].Leader
		return About(fmt.Sprintf("offsets of group %q", group), s.checkGroup(co, leader, group))
	})
}

func (s *Host) checkGroup(co *task.Coro, leader wire.NodeID, group string) error {
	if leader == wire.NoNode {
		return wire.CodeCoordinatorUnavailable
	}
	var resp wire.DescribeGroupResponse
	err := s.CallPeer(co, leader, &wire.DescribeGroupRequest{Group: group}, &resp)
	switch {
	case wire.CodeOf(err) == wire.CodeUnknownGroup:
		return nil
	case err == nil && len(resp.Members) > 0:
		return ErrLocalMembers
	}
	return err
}
