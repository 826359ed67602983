package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestDeleteRecordsNeedsTheDeletePolicy(t *testing.T) {
	for policy, want := range map[string]protocol.Code{"compact": protocol.PolicyViolation, "compact,delete": protocol.OK, "delete": protocol.OK} {
		onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
			c.create("cleanup.policy", policy)
			c.produce(batch(0, "v"), protocol.OK, 0)
			req := &protocol.DeleteRecordsRequest{Topics: inTopic(protocol.PartitionOffset{Offset: -1})}
			c.expect(call[protocol.DeleteRecordsResponse](c, protocol.DeleteRecords, req).Topics[0].Partitions[0].Code, want)
			c.expect(c.fetch(0).Records == 0, want == protocol.OK)
		})
	}
}

func TestHoldRefusesKafkasDeletions(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		id := c.create("hold", "on").ID
		c.produce(batch(0, "v"), protocol.OK, 0)
		reset := &protocol.AlterConfigsRequest[protocol.Config]{Resources: []protocol.ConfigResource[protocol.Config]{{Type: 2, Name: "t"}}}
		c.expect(call[protocol.AlterConfigsResponse](c, protocol.AlterConfigs, reset).Results[0].Code, protocol.OK)
		trim := &protocol.DeleteRecordsRequest{Topics: inTopic(protocol.PartitionOffset{Offset: -1})}
		c.expect(call[protocol.DeleteRecordsResponse](c, protocol.DeleteRecords, trim).Topics[0].Partitions[0].Code, protocol.InvalidRequest)
		deletion := &protocol.DeleteTopicsRequest{Topics: []protocol.TopicRef{{ID: id}}}
		c.expect(call[protocol.DeleteTopicsResponse](c, protocol.DeleteTopics, deletion).Topics[0].Code, protocol.InvalidRequest)
		c.expect(c.fetch(0).Records > 0, true)
	})
}

func TestAlterDoesNotCoverSettings(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		const deny, allow = 2, 3
		create := func(user string, op wire.Op, permission int8) {
			rule := protocol.ACL{ResourceType: 2, Name: "t", PatternType: 3, Principal: "User:" + user, Host: "*", Operation: int8(op), Permission: permission}
			c.expect(call[protocol.CreateACLsResponse](c, protocol.CreateACLs, &protocol.CreateACLsRequest{ACLs: []protocol.ACL{rule}}).Results[0].Code, protocol.OK)
		}
		createNative := func(op wire.Op) error {
			return cluster.Call(1, &wire.AlterACLsRequest{Add: []wire.ACL{{Principal: "native", Type: wire.ResourceTopic, Name: "t", Op: op}}}, new(wire.AlterACLsResponse))
		}
		rights := func(user string) (allowed []bool) {
			for _, op := range []wire.Op{wire.OpAlter, wire.OpDescribe, wire.OpAlterConfigs, wire.OpDescribeConfigs} {
				var r wire.CheckACLResponse
				c.expect(cluster.Call(1, &wire.CheckACLRequest{Principal: user, Type: wire.ResourceTopic, Name: "t", Op: op}, &r), nil)
				allowed = append(allowed, r.Allowed)
			}
			return allowed
		}
		create("allowed", wire.OpAlter, allow)
		create("denied", wire.OpAll, allow)
		create("denied", wire.OpAlter, deny)
		c.expect(createNative(wire.OpAlter), nil)
		c.expect(rights("allowed"), []bool{true, true, false, false})
		c.expect(rights("denied"), []bool{false, true, true, true})
		c.expect(rights("native"), []bool{true, true, true, true})

		filter := protocol.ACLFilter{ResourceType: 1, PatternType: 1, Operation: int8(wire.OpAlter), Permission: 1}
		c.expect(len(call[protocol.DeleteACLsResponse](c, protocol.DeleteACLs, &protocol.DeleteACLsRequest{Filters: []protocol.ACLFilter{filter}}).Results[0].ACLs), 3)
		c.expect(rights("allowed"), make([]bool, 4))
		c.expect(createNative(wire.OpAlterOnly), nil)
	})
}

func TestRestartedStaticLeaderStillLeads(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		call[protocol.FindCoordinatorResponse](c, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "g"})
		time.Sleep(time.Second)
		join := func(member string) *protocol.JoinGroupResponse {
			j := call[protocol.JoinGroupResponse](c, protocol.JoinGroup, &protocol.JoinGroupRequest{
				Group: "g", Member: member, Instance: "pod", SessionTimeoutMillis: 60_000, ProtocolType: "custom", Protocols: []protocol.GroupProtocol{{Name: "p"}},
			})
			c.expect(j.Leader, j.Member)
			c.expect(len(j.Members), 1)
			sync := &protocol.SyncGroupRequest{Group: "g", Member: j.Member, Instance: "pod", Generation: j.Generation}
			c.expect(call[protocol.SyncGroupResponse](c, protocol.SyncGroup, sync).Code, protocol.OK)
			return j
		}
		first, restarted := join(""), join("")
		grown := join(restarted.Member) // as when it has noticed a new partition
		c.expect([]bool{first.SkipAssignment, restarted.SkipAssignment, grown.SkipAssignment}, []bool{false, true, false})
		c.expect([]int32{restarted.Generation, grown.Generation}, []int32{first.Generation, first.Generation + 1})
	})
}

// Clients take an end of -1 without an error for a truncated log.
func TestDeposedLeaderDoesNotJudgeLaterEpochs(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		p := c.describe().Partitions[0]
		c = dialKafka(c.T, cluster, int(p.Leader))
		c.produce(batch(0, "v"), protocol.OK, 0)
		req := &protocol.OffsetForLeaderEpochRequest{Topics: inTopic(protocol.EpochQuery{LeaderEpoch: -1, Epoch: p.LeaderEpoch + 1})}
		c.expect(call[protocol.OffsetForLeaderEpochResponse](c, protocol.OffsetForLeaderEpoch, req).Topics[0].Partitions[0].Code, protocol.UnknownLeaderEpoch)
	})
}

func TestNoProducerIDsOnAFullDisk(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		total, free, _ := cluster.Disk(1).Space(".")
		cluster.Disk(1).SetCapacity((total - free) * 101 / 100)
		time.Sleep(3 * time.Second)
		c.expect(call[protocol.InitProducerIDResponse](c, protocol.InitProducerID, &protocol.InitProducerIDRequest{}).Code, protocol.CoordinatorLoadInProgress)
	}, func(c *broker.Config, _ *broker.Env) { c.Reserve = 4 << 20 })
}

// Only its leader knows an epoch without records. Another must not take it for a lost one.
func TestLatestOffsetOutlivesAnIdleEpoch(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		leader := 1
		dialLeader := func() {
			time.Sleep(10 * time.Second)
			leader = int(dialKafka(c.T, cluster, leader).describe().Partitions[0].Leader)
			c = dialKafka(c.T, cluster, leader)
		}
		failOver := func() {
			cluster.Stop(leader)
			cluster.Restart(leader)
			dialLeader()
		}
		c.create()
		dialLeader()
		c.produce(batch(0, "v"), protocol.OK, 0)
		failOver()
		list := &protocol.ListOffsetsRequest{Topics: inTopic(protocol.OffsetQuery{LeaderEpoch: -1, Time: -1})}
		latest := call[protocol.ListOffsetsResponse](c, protocol.ListOffsets, list).Topics[0].Partitions[0]
		failOver()
		c.produce(batch(1, "v"), protocol.OK, 1)
		time.Sleep(30 * time.Second) // flushed, so the power cut loses nothing
		for n := range 3 {
			cluster.CutPower(n + 1)
		}
		cluster.Restart(1, 2, 3)
		dialLeader()
		req := &protocol.OffsetForLeaderEpochRequest{Topics: inTopic(protocol.EpochQuery{LeaderEpoch: -1, Epoch: latest.LeaderEpoch})}
		c.expect(call[protocol.OffsetForLeaderEpochResponse](c, protocol.OffsetForLeaderEpoch, req).Topics[0].Partitions[0].End, latest.Offset)
	})
}

// Java sends these batches if its first one is too large while the second is in flight.
func TestKafkaNewEpochStartsAtZeroAfterARefusal(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		inEpoch := func(epoch int16, sequence int32, value string) []byte {
			builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic, Producer: 1, ProducerEpoch: epoch, BaseSequence: sequence})
			builder.Add(1000, nil, []byte(value), nil)
			buf, _ := builder.Build()
			return append(wire.Batch(buf.B).AppendKafkaHeader(nil), buf.B[wire.HeaderSize:]...)
		}
		c.create("max.message.bytes", "2000")
		c.produce(inEpoch(0, 0, strings.Repeat("x", 5000)), protocol.MessageTooLarge, -1)
		c.produce(inEpoch(0, 1, "second"), protocol.OutOfOrderSequenceNumber, -1)
		c.produce(inEpoch(1, 1, "third"), protocol.OutOfOrderSequenceNumber, -1)
		c.produce(inEpoch(1, 0, "second"), protocol.OK, 0)
		c.produce(inEpoch(1, 1, "third"), protocol.OK, 1)
	})
}
