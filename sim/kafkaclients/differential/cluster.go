package differential

import (
	"net/netip"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const metadataTopic = "__cluster_metadata"

// Sequences share the clusters, so none of these actions may change one.
var clusterActions = []action{
	{"ApiVersions", "", "bad-software", apiVersions},
	{"DescribeCluster", "operations=no|yes fenced=no|yes", "controllers unknown-type", describeCluster},
	{"DescribeLogDirs", partitionParam + "all=no|no|yes", partitionMistakes, describeLogDirs},
	{"AlterReplicaLogDirs", partitionParam, partitionMistakes + "unknown-dir", alterReplicaLogDirs},
	{"AlterPartitionAssignments", partitionParam + "do=keep|cancel resize=yes|no", partitionMistakes + "unknown-broker repeated-broker no-replicas", alterReassignments},
	{"ListPartitionReassignments", partitionParam + "all=no|yes", partitionMistakes, listReassignments},
	{"ElectLeaders", partitionParam + "type=0|1", partitionMistakes, electLeaders},
	{"DescribeQuorum", "", "unknown-topic unknown-partition", describeQuorum},
	{"AddRaftVoter", "", "other-cluster", addRaftVoter},
	{"RemoveRaftVoter", "", "other-cluster", removeRaftVoter},
	{"UnregisterBroker", "", "", func(s *side) { s.send(&kmsg.UnregisterBrokerRequest{BrokerID: 7}) }},
	{"UpdateFeatures", "feature=transaction.version|group.version|share.version", "unknown-feature too-high downgrade", updateFeatures},
}

func apiVersions(s *side) {
	resp := ask[*kmsg.ApiVersionsResponse](s, &kmsg.ApiVersionsRequest{ClientSoftwareName: unless(s, "test", "bad-software", "a test"), ClientSoftwareVersion: "1.0"})
	s.observeResponse(resp)
}

func describeCluster(s *side) {
	s.send(&kmsg.DescribeClusterRequest{
		EndpointType:                       unless(s, unless[int8](s, 1, "controllers", 2), "unknown-type", 9),
		IncludeClusterAuthorizedOperations: s.flag("operations"), IncludeFencedBrokers: s.flag("fenced"),
	})
}

func describeLogDirs(s *side) {
	req := new(kmsg.DescribeLogDirsRequest)
	if !s.flag("all") {
		req.Topics = []kmsg.DescribeLogDirsRequestTopic{{Topic: s.target().name, Partitions: []int32{s.partition()}}}
	}
	s.send(req)
}

func alterReplicaLogDirs(s *side) {
	dir := check[*kmsg.DescribeLogDirsResponse](s, &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{}}).Dirs[0].Dir
	topics := []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: s.target().name, Partitions: []int32{s.partition()}}}
	s.send(&kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{Dir: unless(s, dir, "unknown-dir", dir+"-other"), Topics: topics}}})
}

func alterReassignments(s *side) {
	replicas, ok := map[string][]int32{"unknown-broker": {7}, "repeated-broker": {1, 1}, "no-replicas": {}}[s.arg("mistake")]
	if !ok && s.is("do", "keep") {
		replicas = []int32{1}
	}
	partitions := []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: s.partition(), Replicas: replicas}}
	s.change(&kmsg.AlterPartitionAssignmentsRequest{
		TimeoutMillis: timeoutMillis, AllowReplicationFactorChange: s.flag("resize"),
		Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: s.target().name, Partitions: partitions}},
	})
}

func listReassignments(s *side) {
	req := &kmsg.ListPartitionReassignmentsRequest{TimeoutMillis: timeoutMillis}
	if !s.flag("all") {
		req.Topics = []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: s.target().name, Partitions: []int32{s.partition()}}}
	}
	s.send(req)
}

func electLeaders(s *side) {
	topics := []kmsg.ElectLeadersRequestTopic{{Topic: s.target().name, Partitions: []int32{s.partition()}}}
	s.send(&kmsg.ElectLeadersRequest{ElectionType: int8(s.number("type")), Topics: topics, TimeoutMillis: timeoutMillis})
}

func describeQuorum(s *side) {
	partitions := []kmsg.DescribeQuorumRequestTopicPartition{{Partition: unless[int32](s, 0, "unknown-partition", 9)}}
	topics := []kmsg.DescribeQuorumRequestTopic{{Topic: unless(s, metadataTopic, "unknown-topic", "other"), Partitions: partitions}}
	resp := ask[*kmsg.DescribeQuorumResponse](s, &kmsg.DescribeQuorumRequest{Topics: topics})
	for _, t := range resp.Topics {
		for i := range t.Partitions { // the logs of the quorums have nothing in common
			p := &t.Partitions[i]
			p.LeaderEpoch, p.HighWatermark = min(p.LeaderEpoch, 1), min(p.HighWatermark, 1)
			for j := range p.CurrentVoters {
				p.CurrentVoters[j].LogEndOffset = min(p.CurrentVoters[j].LogEndOffset, 1)
			}
		}
	}
	s.observeResponse(resp)
}

// addRaftVoter adds the broker that is a voter already.
func addRaftVoter(s *side) {
	listeners := []kmsg.AddRaftVoterRequestListener{{Name: "CONTROLLER", Host: "127.0.0.1", Port: s.port()}}
	s.send(&kmsg.AddRaftVoterRequest{ClusterID: unless(s, nil, "other-cluster", new("other")), TimeoutMillis: 1000, VoterID: 1, VoterDirectoryID: [16]byte{1}, Listeners: listeners})
}

func (s *side) port() uint16 { return netip.MustParseAddrPort(s.client.Addr).Port() }

// removeRaftVoter removes a broker that does not exist.
func removeRaftVoter(s *side) {
	s.send(&kmsg.RemoveRaftVoterRequest{ClusterID: unless(s, nil, "other-cluster", new("other")), VoterID: 7, VoterDirectoryID: [16]byte{1}})
}

// updateFeatures asks for the version in force, or for one that must be refused.
func updateFeatures(s *side) {
	var level int16 // Kafka has a later share.version
	for _, f := range check[*kmsg.ApiVersionsResponse](s, &kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1.0"}).FinalizedFeatures {
		if f.Name == s.arg("feature") {
			level = f.MaxVersionLevel
		}
	}
	const upgrade = 1
	update := kmsg.UpdateFeaturesRequestFeatureUpdate{
		Feature:         unless(s, s.arg("feature"), "unknown-feature", "other.version"),
		MaxVersionLevel: unless(s, unless(s, level, "too-high", 99), "downgrade", level-1), UpgradeType: upgrade,
	}
	s.send(&kmsg.UpdateFeaturesRequest{TimeoutMillis: timeoutMillis, FeatureUpdates: repeated(s, update)})
}
