package kafkaclients

import (
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// operate sends the requests of operators, after the session's transaction has committed.
func (s *session) operate() {
	s.placeReplicas()
	s.manageClients()
	s.inspectTransactions()

	page := call[*kmsg.DescribeTopicPartitionsResponse](s, &kmsg.DescribeTopicPartitionsRequest{Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: s.name}}, ResponsePartitionLimit: 1})
	s.equal("the next page", page.NextCursor.Partition, 1)
	s.equal("brokers with settings", len(call[*kmsg.ListConfigResourcesResponse](s, &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{4}}).ConfigResources), min(s.version, 1))

	quorum := call[*kmsg.DescribeQuorumResponse](s, &kmsg.DescribeQuorumRequest{Topics: []kmsg.DescribeQuorumRequestTopic{{
		Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}})
	s.equal("the voter", quorum.Topics[0].Partitions[0].CurrentVoters[0].ReplicaID, 1)
	s.equal("a voter twice", call[*kmsg.AddRaftVoterResponse](s, &kmsg.AddRaftVoterRequest{VoterID: 1}).ErrorCode, 126)
	s.equal("an unknown voter", call[*kmsg.RemoveRaftVoterResponse](s, &kmsg.RemoveRaftVoterRequest{VoterID: 9}).ErrorCode, 127)
	s.equal("an unknown broker", call[*kmsg.UnregisterBrokerResponse](s, &kmsg.UnregisterBrokerRequest{BrokerID: 9}).ErrorCode, 102)
	s.equal("the present level", call[*kmsg.UpdateFeaturesResponse](s, &kmsg.UpdateFeaturesRequest{
		FeatureUpdates: []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "teralog.version", MaxVersionLevel: feature.MaxLevel}}}).ErrorCode, 0)
}

func (s *session) placeReplicas() {
	first := []int32{0}
	dir := call[*kmsg.DescribeLogDirsResponse](s, &kmsg.DescribeLogDirsRequest{Topics: []kmsg.DescribeLogDirsRequestTopic{{Topic: s.name, Partitions: first}}}).Dirs[0]
	s.equal("replicas", len(dir.Topics[0].Partitions), 1)
	moved := call[*kmsg.AlterReplicaLogDirsResponse](s, &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir: dir.Dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: s.name, Partitions: first}}}}})
	s.equal("a move to a directory", moved.Topics[0].Partitions[0].ErrorCode, 0)
	reassigned := call[*kmsg.AlterPartitionAssignmentsResponse](s, &kmsg.AlterPartitionAssignmentsRequest{Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
		Topic: s.name, Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Replicas: []int32{1}}}}}})
	s.equal("a reassignment", reassigned.Topics[0].Partitions[0].ErrorCode, 0)
	s.equal("moves", len(call[*kmsg.ListPartitionReassignmentsResponse](s, &kmsg.ListPartitionReassignmentsRequest{}).Topics), 0)
	elected := call[*kmsg.ElectLeadersResponse](s, &kmsg.ElectLeadersRequest{Topics: []kmsg.ElectLeadersRequestTopic{{Topic: s.name, Partitions: first}}})
	s.equal("a needless election", elected.Topics[0].Partitions[0].ErrorCode, 84)
}

func (s *session) manageClients() {
	call[*kmsg.AlterClientQuotasResponse](s, &kmsg.AlterClientQuotasRequest{Entries: []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &s.name}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1024}}}}})
	quotas := call[*kmsg.DescribeClientQuotasResponse](s, &kmsg.DescribeClientQuotasRequest{Components: []kmsg.DescribeClientQuotasRequestComponent{{EntityType: "user", Match: &s.name}}})
	s.equal("the quota", quotas.Entries[0].Values[0].Value, 1024)
	call[*kmsg.AlterUserSCRAMCredentialsResponse](s, &kmsg.AlterUserSCRAMCredentialsRequest{Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
		Name: s.name, Mechanism: 2, Iterations: 8192, Salt: make([]byte, 16), SaltedPassword: make([]byte, 64)}}})
	users := call[*kmsg.DescribeUserSCRAMCredentialsResponse](s, &kmsg.DescribeUserSCRAMCredentialsRequest{Users: []kmsg.DescribeUserSCRAMCredentialsRequestUser{{Name: s.name}}})
	s.equal("iterations", users.Results[0].CredentialInfos[0].Iterations, 8192)
}

func (s *session) inspectTransactions() {
	txn := call[*kmsg.DescribeTransactionsResponse](s, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{s.name}}).TransactionStates[0]
	var listed *kmsg.ListTransactionsResponse
	s.succeeds(func() int16 {
		listed = call[*kmsg.ListTransactionsResponse](s, &kmsg.ListTransactionsRequest{ProducerIDFilters: []int64{txn.ProducerID}, DurationFilterMillis: -1})
		return listed.ErrorCode
	})
	s.equal("the listed id", listed.TransactionStates[0].TransactionalID, s.name)
	producers := call[*kmsg.DescribeProducersResponse](s, &kmsg.DescribeProducersRequest{Topics: []kmsg.DescribeProducersRequestTopic{{Topic: s.name, Partitions: []int32{0}}}})
	s.equal("DescribeProducers", producers.Topics[0].Partitions[0].ErrorCode, 0)
	aborted := call[*kmsg.WriteTxnMarkersResponse](s, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{{
		Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: s.name, Partitions: []int32{0}}}}}})
	s.equal("an abort without a transaction", aborted.Markers[0].Topics[0].Partitions[0].ErrorCode, 48)
}
