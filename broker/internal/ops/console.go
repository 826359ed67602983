package ops

import (
	"cmp"
	"context"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Brokers is the response of /api/brokers.
type Brokers struct {
	Brokers []monitor.Overview `json:"brokers"`
	Missing []wire.NodeID      `json:"missing_nodes"` // gave no response
	Health  metrics.Health     `json:"health"`
}

// Brokers collects the overviews of all brokers.
func (c *Call) Brokers() (Brokers, error) {
	return run(c, "cluster.describe", cluster, "", func(done func(Brokers, error)) {
		all := Brokers{Brokers: []monitor.Overview{}, Missing: []wire.NodeID{}, Health: metrics.ClusterHealth(c.image())}
		req := manageapi.Request(manageapi.Overview, struct{}{})
		admin.AskAllJSON(c.services.Cluster, req, 0, func(each []monitor.Overview, missing []wire.NodeID) {
			all.Brokers, all.Missing = append(all.Brokers, each...), missing
			done(all, nil)
		})
	})
}

func report[T any](c *Call, row string, read func(*monitor.Reporter) T) (T, error) {
	return run(c, row, cluster, "", func(done func(T, error)) { done(read(c.services.Reporter), nil) })
}

// Overview returns this broker's health and totals.
func (c *Call) Overview() (*monitor.Overview, error) {
	return report(c, "http.overview", (*monitor.Reporter).Overview)
}

// Recovery reports on this broker's last start and its damage.
func (c *Call) Recovery() (any, error) {
	return report(c, "node.recovery", (*monitor.Reporter).Recovery)
}

// Cluster describes the brokers and their replication.
func (c *Call) Cluster() (monitor.Cluster, error) {
	return report(c, "cluster.describe", (*monitor.Reporter).Cluster)
}

// DescribeTopics is Topics with the leaders' figures. Unlike the native request, it waits for no controller.
func (c *Call) DescribeTopics(match func(name string) bool) (all []wire.TopicDescription) {
	var names []string
	for _, t := range c.Topics(match) {
		names = append(names, t.Name)
	}
	if len(names) > 0 {
		all, _ = task.Block(context.Background(), nil, nil, func(done func([]wire.TopicDescription, error)) {
			c.services.Topics.DescribeIn(c.image(), names, func(all []wire.TopicDescription) { done(all, nil) })
		})
	}
	return all
}

// LocalReplica returns the write queue of this broker's replica of a visible topic, and its
// directory if the caller may describe the cluster.
func (c *Call) LocalReplica(id wire.PartitionID) (queued int, queuedBytes int64, dir string) {
	p := c.services.Node.Set().Replica(id)
	if p == nil || !c.who.May(describe, topic, p.Topic()) {
		return 0, 0, ""
	}
	if c.who.May(describe, cluster, "") {
		dir = p.Dir().Path()
	}
	stats := p.Stats()
	return stats.Queued, stats.QueuedBytes, dir
}

// Backlog measures all that the first partition of a topic holds.
func (c *Call) Backlog(t *coord.Topic) wire.PartitionLag {
	var resp peer.PartitionLagResponse
	err := c.need("topic.describe", topic, t.Name)
	if err == nil {
		start := wire.GroupOffset{ID: wire.PartitionID{Topic: t.ID}, Offset: -1}
		err = c.askLeader(t, 0, &peer.PartitionLagRequest{Offsets: []wire.GroupOffset{start}}, &resp)
	}
	if len(resp.Partitions) == 1 {
		return resp.Partitions[0]
	}
	return wire.PartitionLag{Code: wire.CodeOf(err)}
}

// AskShard sends a listing request to a coordinator, and applies its row to the response.
func (c *Call) AskShard(t *coord.Topic, shard int32, req, resp wire.Message) error {
	err := c.askLeader(t, shard, req, resp)
	return cmp.Or(Withhold(c.who, c.image(), req, resp), err)
}

// askLeader waits for a leader's response, whose byte slices are not valid afterwards.
func (c *Call) askLeader(t *coord.Topic, partition int32, req, resp wire.Message) error {
	leader := t.Partitions[partition].Leader
	if leader == wire.NoNode {
		return wire.Errorf(wire.CodeOffline, "%s/%d has no leader", t.Name, partition)
	}
	return c.services.callPeer(leader, req, resp, func() wire.Code { return wire.CodeOK })
}
