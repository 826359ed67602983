package integration

import (
	"bytes"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func byID[P any](id [16]byte, p ...P) []protocol.OffsetTopic[P] {
	return []protocol.OffsetTopic[P]{{ID: id, Partitions: p}}
}

// firstHeartbeat starts the group coordinator, and returns a request to join "g".
func (c *kafkaClient) firstHeartbeat(pattern string) *protocol.ConsumerGroupHeartbeatRequest {
	find := protocol.Header{Key: protocol.FindCoordinator}
	c.send(find, &protocol.FindCoordinatorRequest{Key: "g"})
	receive[protocol.FindCoordinatorResponse](c, find)
	time.Sleep(time.Second)
	return &protocol.ConsumerGroupHeartbeatRequest{Group: "g", Member: "m", RebalanceTimeoutMillis: 60_000, Pattern: &pattern, Owned: []protocol.PartitionsByID{}}
}

func (c *kafkaClient) heartbeat(req *protocol.ConsumerGroupHeartbeatRequest, want protocol.Code) *protocol.ConsumerGroupHeartbeatResponse {
	c.Helper()
	resp := call[protocol.ConsumerGroupHeartbeatResponse](c, protocol.ConsumerGroupHeartbeat, req)
	c.expect(resp.Code, want)
	req.Epoch = resp.Epoch
	time.Sleep(100 * time.Millisecond)
	return resp
}

func TestConsumerProtocol(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.heartbeat(c.firstHeartbeat("["), protocol.InvalidRegularExpression)
		req := c.firstHeartbeat("t|u")
		c.heartbeat(req, protocol.OK)
		req.Pattern = nil
		id := c.create().ID
		c.expect(c.heartbeat(req, protocol.OK).IntervalMillis, 250)
		resp := c.heartbeat(req, protocol.OK)
		c.expect(resp.Assignment.Topics, []protocol.PartitionsByID{{ID: id, Partitions: []int32{0}}})
		c.expect(resp.IntervalMillis, 5000)

		commit := func(id [16]byte, epoch int32) protocol.Code {
			q := &protocol.OffsetCommitRequest{Group: "g", Member: "m", Generation: epoch, Topics: byID(id, protocol.Commit{Offset: 7})}
			return call[protocol.OffsetCommitResponse](c, protocol.OffsetCommit, q).Topics[0].Partitions[0].Code
		}
		c.expect(commit(id, req.Epoch-1), protocol.StaleMemberEpoch)
		c.expect(commit([16]byte{1}, req.Epoch), protocol.UnknownTopicID)
		c.expect(commit(id, req.Epoch), protocol.OK)
		fetch := func(member string, topics []protocol.OffsetTopic[int32]) protocol.GroupOffsets {
			q := &protocol.OffsetFetchRequest{Groups: []protocol.GroupOffsetsQuery{{Group: "g", Member: member, Epoch: req.Epoch, Topics: topics}}}
			return call[protocol.OffsetFetchResponse](c, protocol.OffsetFetch, q).Groups[0]
		}
		c.expect(fetch("m", nil).Topics, byID(id, protocol.Committed{Offset: 7}))
		c.expect(fetch("m", byID[int32]([16]byte{1}, 0)).Topics[0].Partitions[0].Code, protocol.UnknownTopicID)
		c.expect(fetch("other", nil).Code, protocol.UnknownMemberID)

		progress := &protocol.OffsetCommitRequest{Group: wire.DeadLetterTopic("g"), Generation: -1, Topics: byID(id, protocol.Commit{Offset: 1})} // as of a redrive
		c.expect(call[protocol.OffsetCommitResponse](c, protocol.OffsetCommit, progress).Topics[0].Partitions[0].Code, protocol.OK)
		for kind, want := range map[string]string{"Consumer": "[{g consumer Stable consumer}]", "classic": "[]"} {
			c.expect(call[protocol.ListGroupsResponse](c, protocol.ListGroups, &protocol.ListGroupsRequest{Types: []string{kind}}).Groups, want)
		}
		req.Pattern = new("")
		c.heartbeat(req, protocol.OK)
		c.expect(len(c.heartbeat(req, protocol.OK).Assignment.Topics), 0)
		req.Epoch++
		c.heartbeat(req, protocol.FencedMemberEpoch)
	})
}

func TestGroupSettings(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		set := func(name, value string, want protocol.Code) {
			c.Helper()
			req := &protocol.AlterConfigsRequest[protocol.ConfigChange]{Resources: []protocol.ConfigResource[protocol.ConfigChange]{{
				Type: 32, Name: "g", Configs: []protocol.ConfigChange{{Name: name, Value: &value}}}}}
			c.expect(call[protocol.AlterConfigsResponse](c, protocol.IncrementalAlterConfigs, req).Results[0].Code, want)
		}
		set("share.auto.offset.reset", "first", protocol.InvalidConfig)
		set("share.auto.offset.reset", "earliest", protocol.OK)
		set("consumer.heartbeat.interval.ms", "-1", protocol.InvalidConfig)
		set("consumer.session.timeout.ms", "2000", protocol.InvalidConfig) // below the interval
		set("consumer.heartbeat.interval.ms", "700", protocol.OK)
		set("consumer.session.timeout.ms", "2000", protocol.OK)
		req := c.firstHeartbeat("t")
		c.heartbeat(req, protocol.OK)
		c.expect(c.heartbeat(req, protocol.OK).IntervalMillis, 700)
		time.Sleep(3 * time.Second)
		c.heartbeat(req, protocol.UnknownMemberID)

		var trail wire.ReadAuditResponse
		c.expect(cluster.Call(1, &wire.ReadAuditRequest{From: -1}, &trail), nil)
		c.expect(bytes.Count(trail.Lines, []byte(`"group.alter"`)), 3)
		c.expect(bytes.Count(trail.Lines, []byte(`"share.auto.offset.reset=earliest"`)), 1)
		c.expect(bytes.Count(trail.Lines, []byte(`"consumer.session.timeout.ms=2000"`)), 1)
	}, func(c *broker.Config, _ *broker.Env) { c.Audit = true })
}
