package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
)

func (c *kafkaClient) fetchIn(version int16, req *protocol.FetchRequest) *protocol.FetchResponse {
	h := protocol.Header{Key: protocol.Fetch, Version: version}
	c.send(h, req)
	return receive[protocol.FetchResponse](c, h)
}

func TestFetchByTopicID(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		req, id := fetchFrom(0), c.create("trash.period", "1h").ID
		req.Topics[0].ID = id
		c.produce(batch(0, "v"), protocol.OK, 0)
		for version := int16(13); version <= protocol.APIs[protocol.Fetch].MaxVersion; version++ {
			got := c.fetchIn(version, req).Topics[0]
			c.expect(got.ID, id)
			c.expect(got.Partitions[0].Records, len(batch(0, "v")))
		}
		req.Topics[0].ID[0]++
		c.expect(c.fetchIn(13, req).Topics[0].Partitions[0].Code, protocol.UnknownTopicID)

		req.Topics[0].ID = id
		c.deleteTopic(id)
		c.expect(c.fetchIn(13, req).Topics[0].Partitions[0].Code, protocol.UnknownTopicID)
	})
}

func (c *kafkaClient) deleteTopic(id [16]byte) {
	byID := &protocol.DeleteTopicsRequest{Topics: []protocol.TopicRef{{ID: id}}}
	c.expect(call[protocol.DeleteTopicsResponse](c, protocol.DeleteTopics, byID).Topics[0].Code, protocol.OK)
}

func TestIncrementalFetch(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		id, writer := c.create().ID, dialKafka(c.T, cluster, 1)
		req := fetchFrom(0)
		req.SessionEpoch, req.MaxWaitMillis = 0, 100
		next := func(want string) {
			c.Helper()
			resp, got := c.fetchIn(12, req), ""
			for _, t := range resp.Topics {
				r := t.Partitions[0]
				got += fmt.Sprint(r.Code, r.HighWatermark, r.Records > 0)
			}
			c.expect(resp.Code, protocol.OK)
			c.expect(got, want)
			req.SessionID, req.SessionEpoch, req.Topics, req.Forgotten = resp.SessionID, req.SessionEpoch+1, nil, nil
		}
		next("0 0 false")
		next("")
		c.expect(writer.fetchIn(12, req).Code, protocol.FetchSessionIDNotFound)
		writer.produce(batch(0, "v"), protocol.OK, 0)
		next("0 1 true")
		next("0 1 true") // until the client moves on
		req.Topics = fetchFrom(1).Topics
		next("")

		req.Forgotten = []protocol.FetchTopic[int32]{{Name: "t", Partitions: []int32{0}}}
		writer.produce(batch(1, "v"), protocol.OK, 1)
		next("")
		c.expect(req.SessionID, 0) // it was empty

		req.SessionEpoch, req.Topics = 0, fetchFrom(2).Topics
		next("0 2 false")
		writer.deleteTopic(id)
		next("3 -1 false")
		next("3 -1 false")
	})
}

func TestFetchFromTheNearestReplica(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		p := c.describe().Partitions[0]
		near := p.Leader%3 + 1
		leader, follower := dialKafka(c.T, cluster, int(p.Leader)), dialKafka(c.T, cluster, int(near))
		leader.produce(batch(0, "v"), protocol.OK, 0)
		from := func(offset int64, rack int32) *protocol.FetchRequest {
			req := fetchFrom(offset)
			req.Rack, req.Topics[0].Partitions[0].LeaderEpoch = fmt.Sprint(rack), p.LeaderEpoch
			return req
		}
		f := func(at *kafkaClient, req *protocol.FetchRequest, code protocol.Code, replica int32, records bool) {
			c.Helper()
			r := at.fetchIn(12, req).Topics[0].Partitions[0]
			c.expect([]any{r.Code, r.PreferredReplica, r.Records > 0}, []any{code, replica, records})
		}
		f(leader, from(0, p.Leader), protocol.OK, -1, true)
		f(leader, from(0, 9), protocol.OK, -1, true)
		f(leader, from(0, near), protocol.OK, near, false)
		f(leader, from(0, near), protocol.OK, -1, true) // back without progress
		f(follower, from(0, near), protocol.OK, -1, true)
		f(follower, fetchFrom(0), protocol.NotLeaderOrFollower, -1, false)
		f(follower, from(7, near), protocol.OK, p.Leader, false)
		f(leader, from(7, near), protocol.OffsetOutOfRange, -1, false)

		// A follower that is cut off ends the long poll of an idle session.
		req := from(1, near)
		req.SessionEpoch, req.MaxWaitMillis = 0, 0
		req.SessionID = follower.fetchIn(12, req).SessionID
		req.SessionEpoch, req.MaxWaitMillis, req.Topics = 1, 50_000, nil
		cluster.Isolate(int(near))
		began := time.Now()
		f(follower, req, protocol.OK, p.Leader, false)
		c.expect(time.Since(began) <= 5*time.Second, true)
	}, func(c *broker.Config, _ *broker.Env) { c.Rack = fmt.Sprint(c.Node) })
}

// The event loop that would end the session's watch hangs in an append.
func TestSessionLeavesALeaderWithAHungDisk(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		node := int(c.describe().Partitions[0].Leader)
		reader, writer := dialKafka(c.T, cluster, node), dialKafka(c.T, cluster, node)
		writer.produce(batch(0, "v"), protocol.OK, 0)
		req := fetchFrom(1)
		req.SessionEpoch, req.MaxWaitMillis = 0, 500
		req.SessionID, req.Topics = reader.fetchIn(12, req).SessionID, nil

		healed := make(chan struct{})
		defer close(healed)
		cluster.Disk(node).BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite && strings.Contains(op.Name, "topics/t/") {
				<-healed
			}
			return nil
		})
		writer.sendBatch(-1, batch(1, "v"))
		cluster.Isolate(node)
		for req.SessionEpoch = 1; req.SessionEpoch < 20; req.SessionEpoch++ {
			if resp := reader.fetchIn(12, req); len(resp.Topics) > 0 {
				c.expect(resp.Topics[0].Partitions[0].Code, protocol.NotLeaderOrFollower)
				return
			}
		}
		c.Error("the session still watches the partition")
	})
}
