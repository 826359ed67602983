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

// createOn makes the topic "t" with these replicas for each partition.
func (c *kafkaClient) createOn(cluster *testcluster.Cluster, placement ...[]wire.NodeID) {
	c.expect(cluster.Call(1, &wire.CreateTopicRequest{Name: "t", Partitions: int32(len(placement)), Placement: placement}, new(wire.CreateTopicResponse)), nil)
}

// reassign moves the first partitions of "t".
func (c *kafkaClient) reassign(allowResize int8, targets ...[]int32) (codes []protocol.Code) {
	var moves []protocol.Reassignment
	for n, replicas := range targets {
		moves = append(moves, protocol.Reassignment{Partition: int32(n), Replicas: replicas})
	}
	req := &protocol.AlterReassignmentsRequest{AllowResize: allowResize, Topics: inTopic(moves...)}
	for _, p := range call[protocol.AlterReassignmentsResponse](c, protocol.AlterPartitionReassignments, req).Topics[0].Partitions {
		codes = append(codes, p.Code)
	}
	return codes
}

func TestReassignmentsSucceedOrFailOneByOne(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		type codes = []protocol.Code
		moving := func() any {
			return call[protocol.ListReassignmentsResponse](c, protocol.ListPartitionReassignments, &protocol.ListReassignmentsRequest{}).Topics
		}
		one := []wire.NodeID{1}
		c.createOn(cluster, one, one, one)
		cluster.Stop(3)
		time.Sleep(time.Second)
		c.expect(c.reassign(0, []int32{1, 2}, []int32{}, nil), codes{protocol.InvalidReplicationFactor, protocol.InvalidReplicaAssignment, protocol.NoReassignmentInProgress})
		c.expect(c.reassign(1, []int32{3}, []int32{9}, []int32{2, 1}, []int32{1}), codes{0, protocol.InvalidReplicaAssignment, 0, protocol.UnknownTopicOrPartition})
		time.Sleep(2 * time.Second)
		c.expect(c.describe().Partitions[2].Replicas, "[2 1]")
		c.expect(moving(), "[{t [{0 [3 1] [3] [1]}]}]")
		c.expect(c.reassign(1, nil), codes{0})
		c.expect(moving(), "[]")
	})
}

func TestElections(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		const preferred, unclean = 0, 1
		elect := func(kind int8, topics []protocol.Topic[int32], want protocol.Code, leader int) {
			c.Helper()
			time.Sleep(3 * time.Second)
			resp := call[protocol.ElectLeadersResponse](c, protocol.ElectLeaders, &protocol.ElectLeadersRequest{Type: kind, Topics: topics, TimeoutMillis: 10_000})
			c.expect([]any{resp.Topics[0].Partitions[0].Code, c.describe().Partitions[0].Leader}, []any{want, leader})
		}
		fourth := cluster.Join()
		c.createOn(cluster, []wire.NodeID{3, wire.NodeID(fourth)})
		elect(preferred, inTopic[int32](0), protocol.ElectionNotNeeded, 3)
		cluster.Stop(3)
		elect(preferred, nil, protocol.PreferredLeaderNotAvailable, fourth)
		cluster.Restart(3)
		elect(preferred, nil, protocol.OK, 3)
		cluster.Stop(fourth)
		cluster.Stop(3)
		elect(unclean, nil, protocol.EligibleLeadersNotAvailable, -1)
		cluster.Restart(fourth)
		elect(unclean, nil, protocol.OK, fourth)
	})
}

func TestLogDirs(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		dirs := func() []protocol.LogDir {
			return call[protocol.DescribeLogDirsResponse](c, protocol.DescribeLogDirs, &protocol.DescribeLogDirsRequest{}).Dirs
		}
		move := func(path string, partition int32) protocol.Code {
			req := &protocol.AlterReplicaLogDirsRequest{Dirs: []protocol.LogDirMoves{{Path: path, Topics: inTopic(partition)}}}
			return call[protocol.AlterReplicaLogDirsResponse](c, protocol.AlterReplicaLogDirs, req).Topics[0].Partitions[0].Code
		}
		c.create()
		c.produce(batch(0, strings.Repeat("v", 1000)), protocol.OK, 0)
		before := dirs()
		to := len(before[0].Topics)
		c.expect([]any{len(before), before[0].TotalBytes > 0, before[1-to].Topics[0].Partitions[0].Bytes > 1000}, "[2 true true]")
		c.expect(move("/none", 0), protocol.LogDirNotFound)
		c.expect(move(before[to].Path, 1), protocol.UnknownTopicOrPartition)
		c.expect(move(before[to].Path, 0), protocol.OK)
		time.Sleep(5 * time.Second)
		c.expect([]any{dirs()[to].Topics, dirs()[1-to].Topics}, []any{before[1-to].Topics, "[]"})
	}, func(c *broker.Config, _ *broker.Env) { c.MetadataDir, c.DataDirs = "m", []string{"a", "b"} })
}

func TestMembership(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		quorum := func() protocol.Quorum {
			time.Sleep(2 * time.Second)
			req := &protocol.DescribeQuorumRequest{Topics: []protocol.Topic[protocol.QuorumQuery]{{Name: "__cluster_metadata", Partitions: []protocol.QuorumQuery{{}}}}}
			return call[protocol.DescribeQuorumResponse](c, protocol.DescribeQuorum, req).Topics[0].Partitions[0]
		}
		change := func(key protocol.Key, req any, want protocol.Code) {
			c.Helper()
			c.expect(call[protocol.MembershipResponse](c, key, req).Code, want)
		}
		brokers := func(fenced bool) []protocol.ClusterBroker {
			return call[protocol.DescribeClusterResponse](c, protocol.DescribeCluster, &protocol.DescribeClusterRequest{EndpointType: 1, Fenced: fenced}).Brokers
		}
		cluster.Join()
		q := quorum()
		c.expect([]any{len(q.Voters), q.Observers[0].End}, []any{3, q.HighWatermark})
		change(protocol.AddRaftVoter, &protocol.AddVoterRequest{Node: 4, ClusterID: "other"}, protocol.InconsistentClusterID)
		change(protocol.AddRaftVoter, &protocol.AddVoterRequest{Node: 4, TimeoutMillis: 10_000}, protocol.OK)
		change(protocol.RemoveRaftVoter, &protocol.RemoveVoterRequest{Node: 4}, protocol.VoterNotFound)
		change(protocol.RemoveRaftVoter, &protocol.RemoveVoterRequest{Node: 4, Directory: q.Observers[0].Directory}, protocol.OK)
		change(protocol.UnregisterBroker, &protocol.UnregisterBrokerRequest{Node: 4}, protocol.InvalidRequest)
		cluster.Stop(4)
		c.expect([]any{quorum().Observers[0].End, len(brokers(false)), brokers(true)[3].Fenced}, "[-1 3 true]")
		change(protocol.UnregisterBroker, &protocol.UnregisterBrokerRequest{Node: 4}, protocol.OK)
		c.expect(quorum().Observers, "[]")
	})
}

func TestFeaturesOnlyRise(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		f := func(name string, version int16, validateOnly bool, want protocol.Code, level int) {
			c.Helper()
			req := &protocol.UpdateFeaturesRequest{Updates: []protocol.FeatureUpdate{{Name: name, Version: version}}, ValidateOnly: validateOnly}
			c.expect([]any{call[protocol.UpdateFeaturesResponse](c, protocol.UpdateFeatures, req).Code, cluster.Broker(1).Image().Level()}, []any{want, level})
		}
		f("group.version", 0, false, protocol.InvalidUpdateVersion, 6)
		f("group.version", 1, false, protocol.OK, 6)
		f("teralog.version", 7, true, protocol.OK, 6)
		f("teralog.version", 7, false, protocol.OK, 7)
		f("teralog.version", 6, false, protocol.InvalidUpdateVersion, 7)
	}, atLevel6)
}
