package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// committedOffset returns the first offset of the group "g". Without topics it asks as a tool does.
func (c *kafkaClient) committedOffset(topics ...protocol.OffsetTopic[int32]) int64 {
	req := &protocol.OffsetFetchRequest{Groups: []protocol.GroupOffsetsQuery{{Group: "g", Topics: topics}}}
	return call[protocol.OffsetFetchResponse](c, protocol.OffsetFetch, req).Groups[0].Topics[0].Partitions[0].Offset
}

func TestToolsCountNoForkAsLag(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		commit := c.committer()
		c.store(cluster, "rferereff")
		asConsumer := byID(c.describe().ID, int32(0))
		for _, test := range []struct {
			name            string
			committed, want int64
		}{
			{"at a record before a fork", 0, 0},
			{"at a fork before records", 1, 2},
			{"at an empty batch before a record", 4, 4},
			{"at an empty batch before two forks", 6, 9},
			{"at the last fork", 8, 9},
			{"at the end", 9, 9},
			{"beyond the end", 20, 20},
		} {
			commit("consumer", test.committed)
			if got := c.committedOffset(); got != test.want {
				c.Errorf("%s: a tool got %d, want %d", test.name, got, test.want)
			}
			if got := c.committedOffset(asConsumer...); got != test.committed {
				c.Errorf("%s: a consumer got %d, want %d", test.name, got, test.committed)
			}
		}
	})
}

func TestTieredForkIsNoLag(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		commit := c.committer("segment.bytes", "4096", "local.retention.bytes", "0", "remote.storage.enable", "true")
		c.store(cluster, "rfr")
		cluster.Await("the fork is only in the store", func() bool { return c.listOffset(-4).Offset == 2 })
		for offset, want := range []int64{2, 1} {
			commit("consumer", int64(offset))
			time.Sleep(20 * time.Second)
			var resp wire.DescribeGroupResponse
			c.expect(cluster.Call(1, &wire.DescribeGroupRequest{Group: "g"}, &resp), nil)
			c.expect(resp.Partitions[0].Records, want)
		}
		c.expect(c.committedOffset(), 2)
	}, func(c *broker.Config, env *broker.Env) { c.TierURL, env.TierFS = "file:///tier", vfs.NewMemFS(1) })
}

// An offset below the log start makes a consumer reset, by default past the newer records.
func TestDeletedForkLeavesNoGroupOutOfRange(t *testing.T) {
	for log, want := range map[string]int64{"rfe": 3, "rfr": 1} {
		onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
			commit := c.committer()
			c.store(cluster, log)
			commit("consumer", 1)
			time.Sleep(20 * time.Second)
			c.store(cluster, "r")
			trim := &wire.TrimRequest{Topic: cluster.Broker(1).Image().Topic("t").ID, Before: 3}
			c.expect(cluster.Call(1, trim, new(wire.TrimResponse)), nil)
			time.Sleep(20 * time.Second)
			if got := c.committedOffset(byID(c.describe().ID, int32(0))...); got != want {
				c.Errorf("after the deletion of %q: got offset %d, want %d", log, got, want)
			}
		})
	}
}
