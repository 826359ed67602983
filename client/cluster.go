package client

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

// administer sends a request that any broker can answer, with retries.
func (c *Client) administer(ctx context.Context, req, resp wire.Message) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	return c.meta.try(ctx, func(ctx context.Context, addr string) error {
		err := c.meta.askAt(ctx, addr, req, resp)
		if e, ok := errors.AsType[*wire.Error](err); ok && e.RetryAfter == 0 &&
			(e.Code == wire.CodeUnknownTopic || e.Code == wire.CodeUnknownPartition || e.Code == wire.CodeQuota) {
			return retry.Final(err) // judged against current metadata, so a retry would not help
		}
		return err
	})
}

// alter is administer for a change. If the change may have been made although
// there is an error, the error wraps ErrUnanswered.
func (c *Client) alter(ctx context.Context, req wire.Message) error {
	err := sendChange(ctx, c.administer, req, req.API().NewResponse())
	if err != nil && retry.Judge(err).Again && !errors.Is(err, ErrUnanswered) {
		return fmt.Errorf("%w; %w", ErrUnanswered, err)
	}
	return err
}

// DescribeCluster returns the brokers and the health of the cluster.
func (c *Client) DescribeCluster(ctx context.Context) (*wire.DescribeClusterResponse, error) {
	resp := new(wire.DescribeClusterResponse)
	if err := c.administer(ctx, &wire.DescribeClusterRequest{}, resp); err != nil {
		return nil, fmt.Errorf("describe the cluster: %w", err)
	}
	return resp, nil
}

// ListPartitions returns the replication state of a topic's partitions, in order.
// An empty name selects all topics, including internal ones.
func (c *Client) ListPartitions(ctx context.Context, topic string, filter wire.PartitionFilter) (all []wire.PartitionStatus, err error) {
	req := wire.ListPartitionsRequest{Topic: topic, Filter: filter}
	for {
		var resp wire.ListPartitionsResponse
		if err := c.administer(ctx, &req, &resp); err != nil {
			return nil, fmt.Errorf("list partitions: %w", err)
		}
		all, req.From = append(all, resp.Partitions...), resp.Next
		if resp.Next == (wire.PartitionID{}) {
			return all, nil
		}
	}
}

// A TopicChange says what AlterTopic changes.
type TopicChange struct {
	Set          []wire.Setting
	Unset        []string // settings that return to their defaults
	Replication  int16    // 0: unchanged; new replicas are copied in the background
	ValidateOnly bool     // check the change without making it
}

func (c *Client) alterTopic(ctx context.Context, req wire.AlterTopicRequest) error {
	req.Request = newRequest()
	return c.alter(ctx, &req)
}

// AlterTopic changes a topic's settings or replication factor while it serves.
func (c *Client) AlterTopic(ctx context.Context, name string, change TopicChange) error {
	return c.alterTopic(ctx, wire.AlterTopicRequest{Name: name, Set: change.Set, Unset: change.Unset, Replication: change.Replication, ValidateOnly: change.ValidateOnly})
}

// AddPartitions grows a topic to total partitions, or only checks that it could.
func (c *Client) AddPartitions(ctx context.Context, name string, total int32, validateOnly bool) error {
	return c.addPartitions(ctx, name, total, nil, validateOnly)
}

func (c *Client) addPartitions(ctx context.Context, name string, total int32, placement [][]wire.NodeID, validateOnly bool) error {
	err := c.alterTopic(ctx, wire.AlterTopicRequest{Action: wire.TopicAddPartitions, Name: name, Partitions: total, Placement: placement, ValidateOnly: validateOnly})
	if err == nil {
		ctx, cancel := c.bounded(ctx)
		defer cancel()
		_, _ = c.meta.topic(ctx, name, true) // if this fails, the periodic refresh follows
	}
	return err
}

// UndeleteTopic brings back a topic that was deleted within its trash.period.
func (c *Client) UndeleteTopic(ctx context.Context, name string) error {
	return c.alterTopic(ctx, wire.AlterTopicRequest{Action: wire.TopicUndelete, Name: name})
}

// PurgeTopic deletes a topic in the trash for good, and frees its name.
func (c *Client) PurgeTopic(ctx context.Context, name string) error {
	return c.alterTopic(ctx, wire.AlterTopicRequest{Action: wire.TopicPurge, Name: name})
}

func (c *Client) alterCluster(ctx context.Context, req wire.AlterClusterRequest) error {
	req.Request = newRequest()
	return c.alter(ctx, &req)
}

// UpgradeCluster raises the feature level to the highest that the brokers
// support, or only checks that it could. Older builds cannot open the data
// afterwards.
func (c *Client) UpgradeCluster(ctx context.Context, validateOnly bool) error {
	return c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterUpgrade, ValidateOnly: validateOnly})
}

// SetMoveThrottle limits the bytes per second that each broker copies for moves,
// including those in progress. 0 removes the limit.
func (c *Client) SetMoveThrottle(ctx context.Context, rate int64) error {
	return c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterSetThrottle, Value: rate})
}

// SetVoters chooses the brokers that vote on the metadata, or only checks the
// choice. DescribeCluster shows when the change is complete.
func (c *Client) SetVoters(ctx context.Context, nodes []wire.NodeID, validateOnly bool) error {
	return c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterSetVoters, Nodes: nodes, ValidateOnly: validateOnly})
}

// DrainNode moves leadership off a broker wherever another replica is in sync,
// and keeps it off until UndrainNode. The broker continues to replicate.
func (c *Client) DrainNode(ctx context.Context, node wire.NodeID) error {
	return c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterDrain, Node: node})
}

// UndrainNode ends a drain, or cancels a decommission.
func (c *Client) UndrainNode(ctx context.Context, node wire.NodeID) error {
	return c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterUndrain, Node: node})
}

// DecommissionNode starts to move all replicas off a broker, or only checks that
// it could. When they are gone, the broker disappears from DescribeCluster.
func (c *Client) DecommissionNode(ctx context.Context, node wire.NodeID, validateOnly bool) error {
	return c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterDecommission, Node: node, ValidateOnly: validateOnly})
}

// TransferLeader makes an in-sync replica the partition's leader and preferred
// leader. With wire.NoNode the controller picks one.
func (c *Client) TransferLeader(ctx context.Context, id wire.PartitionID, to wire.NodeID) error {
	return c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterTransferLeader, Partition: id, Node: to})
}

// ElectUnclean starts an election among the running replicas of an offline
// partition, or only checks that it could. Acknowledged records may be lost;
// once there is a leader, ListPartitions shows from which offset on.
func (c *Client) ElectUnclean(ctx context.Context, id wire.PartitionID, validateOnly bool) error {
	return c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterElectUnclean, Partition: id, ValidateOnly: validateOnly})
}

// movesPerRequest is how many moves the controller accepts or refuses together.
const movesPerRequest = 10_000

// MovePartitions starts or cancels moves, or only checks them. They continue
// without this client; ListPartitions with wire.MovingPartition shows progress.
func (c *Client) MovePartitions(ctx context.Context, moves []wire.PartitionMove, validateOnly bool) error {
	for batch := range slices.Chunk(moves, movesPerRequest) {
		if err := c.alterCluster(ctx, wire.AlterClusterRequest{Action: wire.ClusterMove, Moves: batch, ValidateOnly: validateOnly}); err != nil {
			return err
		}
	}
	return nil
}
