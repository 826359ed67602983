package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

// ListGroups lists the cluster's consumer groups in order of name.
// If some shards fail, it returns the rest with an *IncompleteError.
func (c *Client) ListGroups(ctx context.Context) ([]wire.GroupSummary, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	shards, err := listShards(ctx, c, wire.GroupCoordinator, func(shard int32) ([]wire.GroupSummary, error) {
		var resp wire.ListGroupsResponse
		err := c.coordinators.askShard(ctx, wire.GroupCoordinator, shard, &wire.ListGroupsRequest{Shard: shard}, &resp)
		return resp.Groups, err
	})
	if err != nil {
		err = fmt.Errorf("list groups: %w", err)
	}
	groups := slices.Concat(shards...)
	slices.SortFunc(groups, func(a, b wire.GroupSummary) int { return cmp.Compare(a.Name, b.Name) })
	return groups, err
}

// askGroup sends an admin request about an existing group.
func (k *coordinators) askGroup(ctx context.Context, action, group string, req, resp wire.Message) error {
	if err := wire.CheckGroupName(group); err != nil {
		return err
	}
	ctx, cancel := k.c.bounded(ctx)
	defer cancel()
	n, err := k.shardCount(ctx, wire.GroupCoordinator, false)
	if n > 0 {
		err = k.ask(ctx, wire.GroupCoordinator, group, req, resp)
	} else if err == nil {
		err = wire.Errorf(wire.CodeUnknownGroup, "there is no group %q", group)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", action, err)
	}
	return nil
}

// changeGroup is askGroup for a change.
func changeGroup(ctx context.Context, c *Client, action, group string, req wire.Message) error {
	ctx, change := beginChange(ctx, req.API())
	return change.outcome(c.coordinators.askGroup(ctx, action, group, req, req.API().NewResponse()))
}

// DescribeGroup returns a group's members, offsets and lag, or UNKNOWN_GROUP.
func (c *Client) DescribeGroup(ctx context.Context, group string) (*wire.GroupDescription, error) {
	var resp wire.DescribeGroupResponse
	if err := c.coordinators.askGroup(ctx, "describe group", group, &wire.DescribeGroupRequest{Group: group}, &resp); err != nil {
		return nil, err
	}
	return &resp.GroupDescription, nil
}

// DeleteGroup deletes a group and its offsets. Errors: UNKNOWN_GROUP, GROUP_NOT_EMPTY.
func (c *Client) DeleteGroup(ctx context.Context, group string) error {
	return changeGroup(ctx, c, "delete group", group, &wire.DeleteGroupRequest{Group: group})
}

// DeleteGroupOffsets deletes a group's offsets of one topic. It fails with
// GROUP_SUBSCRIBED while a member subscribes to the topic.
func (c *Client) DeleteGroupOffsets(ctx context.Context, group, topic string) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	ids, err := c.partitionIDs(ctx, topic)
	if err != nil {
		return err
	}
	return changeGroup(ctx, c, "delete offsets", group, &wire.DeleteGroupRequest{Group: group, Partitions: ids})
}

// RemoveGroupMember takes a member's partitions away without waiting for its
// session to expire. If it is still running it joins again.
func (c *Client) RemoveGroupMember(ctx context.Context, group, memberID string) error {
	req := wire.LeaveGroupRequest{Group: group, Member: memberID}
	return changeGroup(ctx, c, "remove member", group, &req)
}

// GroupOffsets returns a group's committed offsets in a topic, by partition; -1
// stands for none. It waits for transactions that hold newer ones.
func (c *Client) GroupOffsets(ctx context.Context, group, topic string) ([]GroupOffset, error) {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	ids, err := c.partitionIDs(ctx, topic)
	if err != nil {
		return nil, err
	}
	fetched, err := c.stableOffsets(ctx, group, ids)
	if err != nil {
		return nil, err
	}
	offsets := make([]GroupOffset, len(ids))
	for i, o := range fetched {
		offsets[i] = GroupOffset{TopicPartition{topic, int32(i)}, o.Offset, o.Metadata}
	}
	return offsets, nil
}

// SetGroupOffsets replaces committed offsets, all or none, and creates the group
// if necessary. It fails with GROUP_NOT_EMPTY while the group has members.
func (c *Client) SetGroupOffsets(ctx context.Context, group string, offsets ...GroupOffset) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	req := wire.OffsetCommitRequest{Group: group, Order: c.coordinators.nextCommit()}
	refreshed := map[string]bool{}
	for _, o := range offsets {
		t, err := c.meta.topic(ctx, o.Topic, !refreshed[o.Topic])
		if err = cmp.Or(err, o.check()); err != nil {
			return err
		}
		if o.Partition < 0 || int(o.Partition) >= len(t.parts) {
			return wire.Errorf(wire.CodeUnknownPartition, "topic %q has partitions 0 to %d", o.Topic, len(t.parts)-1)
		}
		refreshed[o.Topic] = true
		id := wire.PartitionID{Topic: t.id, Partition: o.Partition}
		req.Offsets = append(req.Offsets, wire.GroupOffset{ID: id, Offset: o.Offset, Epoch: wire.NoEpoch, Metadata: o.Metadata})
	}
	ctx, change := beginChange(ctx, req.API())
	if err := c.coordinators.ask(ctx, wire.GroupCoordinator, group, &req, new(wire.OffsetCommitResponse)); err != nil {
		return fmt.Errorf("set offsets: %w", change.outcome(err))
	}
	return nil
}

func (c *Client) partitionIDs(ctx context.Context, topic string) ([]wire.PartitionID, error) {
	t, err := c.meta.topic(ctx, topic, true)
	if err != nil {
		return nil, err
	}
	ids := make([]wire.PartitionID, len(t.parts))
	for p := range ids {
		ids[p] = wire.PartitionID{Topic: t.id, Partition: int32(p)}
	}
	return ids, nil
}

// fetchOffsets returns one result for each of ids, which is not empty.
func (c *Client) fetchOffsets(ctx context.Context, conns *conns, group string, ids []wire.PartitionID) ([]wire.FetchedOffset, error) {
	var resp wire.OffsetFetchResponse
	req := wire.OffsetFetchRequest{Group: group, Partitions: ids, Stable: true}
	err := shardCall{c: c, conns: conns, kind: wire.GroupCoordinator}.byKey(ctx, group, &req, &resp)
	if err == nil && len(resp.Offsets) != len(ids) {
		err = retry.Final(fmt.Errorf("%w response: %d offsets for %d partitions", wire.ErrCorrupt, len(resp.Offsets), len(ids)))
	}
	if err != nil {
		return nil, fmt.Errorf("fetch offsets: %w", err)
	}
	return resp.Offsets, nil
}

// stableOffsets is fetchOffsets that waits until none is pending in a transaction.
func (c *Client) stableOffsets(ctx context.Context, group string, ids []wire.PartitionID) (offsets []wire.FetchedOffset, err error) {
	err = c.retry(ctx, func(ctx context.Context) error {
		offsets, err = c.fetchOffsets(ctx, c.conns, group, ids)
		for _, o := range offsets {
			if o.Code != wire.CodeOK {
				return wire.Errorf(o.Code, "offset of group %q in partition %s", group, o.ID)
			}
		}
		return err
	})
	return offsets, err
}
