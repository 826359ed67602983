package kafkaclients

import (
	"bytes"
	encoding "encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A session speaks to one broker through franz-go's codec, which is independent
// of ours, in the served version nearest to its own.
type session struct {
	*cluster
	conn    net.Conn
	version int16
	name    string // of its topic, group and transactional id
	served  map[int16]kmsg.ApiVersionsResponseApiKey
	used    map[[2]int16]bool // key and version
}

// call also checks that the response holds exactly the fields of its version.
func call[R kmsg.Response](s *session, req kmsg.Request) R {
	s.Helper()
	api := s.served[req.Key()]
	req.SetVersion(min(max(s.version, api.MinVersion), api.MaxVersion))
	s.used[[2]int16{req.Key(), req.GetVersion()}] = true
	body, err := s.exchange(new(kmsg.RequestFormatter).AppendRequest(nil, req, 7)[4:])
	s.must(err)
	if body = body[4:]; req.IsFlexible() && req.Key() != int16(kmsg.ApiVersions) {
		body = body[1:]
	}
	resp := req.ResponseKind()
	if err := resp.ReadFrom(body); err != nil || !bytes.Equal(resp.AppendTo(nil), body) {
		s.Fatalf("%T version %d: %v\n%x\n%x", resp, req.GetVersion(), err, body, resp.AppendTo(nil))
	}
	return resp.(R)
}

// exchange sends a frame and returns the next, both without their lengths.
func (s *session) exchange(frame []byte) ([]byte, error) {
	s.conn.Write(append(encoding.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...)) // the read reports a failure
	var size uint32
	if err := encoding.Read(s.conn, encoding.BigEndian, &size); err != nil {
		return nil, err
	}
	frame = make([]byte, size)
	_, err := io.ReadFull(s.conn, frame)
	return frame, err
}

// succeeds repeats a request while a coordinator loads or a transaction ends.
func (s *session) succeeds(request func() (code int16)) {
	s.Helper()
	var code int16
	s.eventually("the coordinator", func() bool {
		code = request()
		return code != 14 && code != 15 && code != 16 && code != 51 && code != 88
	})
	s.equal(s.name+": error code", code, 0)
}

func (c *cluster) newSession() *session {
	conn, err := net.Dial("tcp", c.seeds[0])
	c.must(err)
	c.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(patience))
	s := &session{cluster: c, conn: conn, served: map[int16]kmsg.ApiVersionsResponseApiKey{}, used: map[[2]int16]bool{}}
	for _, api := range call[*kmsg.ApiVersionsResponse](s, &kmsg.ApiVersionsRequest{}).ApiKeys {
		s.served[api.ApiKey] = api
	}
	return s
}

func TestEveryVersion(t *testing.T) {
	s := startCluster(t, 1).newSession()
	for s.version = range 18 {
		s.name = fmt.Sprint("v", s.version)
		s.administer()
		s.writeAndRead()
		s.useGroup()
		s.useConsumerGroup()
		s.useShareGroup()
		s.useTransaction()
		s.useSecurity()
		s.operate()
		s.cleanUp()
	}
	for key, api := range s.served {
		for v := api.MinVersion; v <= api.MaxVersion; v++ {
			if !s.used[[2]int16{key, v}] {
				t.Errorf("%s version %d is advertised but not tested", kmsg.NameForKey(key), v)
			}
		}
	}
}

func (s *session) administer() {
	s.equal("APIs", len(call[*kmsg.ApiVersionsResponse](s, &kmsg.ApiVersionsRequest{}).ApiKeys), len(s.served))
	s.equal("brokers", len(call[*kmsg.DescribeClusterResponse](s, &kmsg.DescribeClusterRequest{EndpointType: 1}).Brokers), 1)
	call[*kmsg.CreateTopicsResponse](s, &kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{Topic: s.name, NumPartitions: 1, ReplicationFactor: -1}}})
	call[*kmsg.CreatePartitionsResponse](s, &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: s.name, Count: 2}}})
	m := call[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &s.name}}})
	s.equal("ISR of the added partition", m.Topics[0].Partitions[1].ISR, []int{1})

	const topic = kmsg.ConfigResourceTypeTopic
	call[*kmsg.AlterConfigsResponse](s, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: topic, ResourceName: s.name, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("-1")}}}}})
	call[*kmsg.IncrementalAlterConfigsResponse](s, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: topic, ResourceName: s.name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Op: kmsg.IncrementalAlterConfigOpAppend, Value: new("compact")}}}}})
	configs := call[*kmsg.DescribeConfigsResponse](s, &kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: topic, ResourceName: s.name, ConfigNames: []string{"cleanup.policy", "retention.ms"}}}}).Resources[0].Configs
	s.equal("settings", *configs[0].Value+" "+*configs[1].Value, "delete,compact -1")
}

func (s *session) produce(batch []byte) int16 {
	return call[*kmsg.ProduceResponse](s, &kmsg.ProduceRequest{Acks: -1, Topics: []kmsg.ProduceRequestTopic{{
		Topic: s.name, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}}).Topics[0].Partitions[0].ErrorCode
}

func oneRecord() []byte {
	record := (&kmsg.Record{Length: 8, Key: []byte("k"), Value: []byte("v")}).AppendTo(nil)
	batch := (&kmsg.RecordBatch{
		Length: int32(49 + len(record)), Magic: 2, FirstTimestamp: 500, MaxTimestamp: 500, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1, Records: record,
	}).AppendTo(nil)
	encoding.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	return batch
}

func (s *session) writeAndRead() {
	batch := oneRecord()
	if s.version < 3 {
		s.equal("an old Produce", s.produce(batch), 35)
	}
	producer := *s
	producer.version = max(s.version, 3)
	s.equal("Produce", producer.produce(batch), 0)

	topicID := call[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &s.name}}}).Topics[0].TopicID
	fetched := call[*kmsg.FetchResponse](s, &kmsg.FetchRequest{ReplicaID: -1, MaxBytes: 1, Topics: []kmsg.FetchRequestTopic{{
		Topic: s.name, TopicID: topicID, Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}}}}).Topics[0].Partitions[0]
	s.equal("fetched", fetched.RecordBatches[16:], batch[16:])
	find := func(time int64) kmsg.ListOffsetsResponseTopicPartition {
		return call[*kmsg.ListOffsetsResponse](s, &kmsg.ListOffsetsRequest{Topics: []kmsg.ListOffsetsRequestTopic{{Topic: s.name,
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: time, MaxNumOffsets: 1}}}}}).Topics[0].Partitions[0]
	}
	if s.version == 0 {
		s.equal("start and end", append(find(-2).OldStyleOffsets, find(-1).OldStyleOffsets...), "[0 1]")
	} else {
		s.equal("time found", find(400).Timestamp, 500)
	}
	epoch := int32(encoding.BigEndian.Uint32(fetched.RecordBatches[12:]))
	end := call[*kmsg.OffsetForLeaderEpochResponse](s, &kmsg.OffsetForLeaderEpochRequest{Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
		Topic: s.name, Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: epoch, LeaderEpoch: epoch}}}}})
	s.equal("end of the epoch", end.Topics[0].Partitions[0].EndOffset, 1)
	if s.version <= 2 { // each takes a checkpoint
		trimmed := call[*kmsg.DeleteRecordsResponse](s, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{{
			Topic: s.name, Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: -1}}}}})
		s.equal("log start", trimmed.Topics[0].Partitions[0].LowWatermark, 1)
	}
}

func (s *session) committed() int64 {
	if s.version >= 8 {
		return call[*kmsg.OffsetFetchResponse](s, &kmsg.OffsetFetchRequest{Groups: []kmsg.OffsetFetchRequestGroup{{Group: s.name, MemberEpoch: -1,
			Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: s.name, TopicID: s.idOf(s.name), Partitions: []int32{0}}}}}}).Groups[0].Topics[0].Partitions[0].Offset
	}
	return call[*kmsg.OffsetFetchResponse](s, &kmsg.OffsetFetchRequest{Group: s.name, Topics: []kmsg.OffsetFetchRequestTopic{{
		Topic: s.name, Partitions: []int32{0}}}}).Topics[0].Partitions[0].Offset
}

func (s *session) useGroup() {
	s.succeeds(func() int16 {
		return call[*kmsg.FindCoordinatorResponse](s, &kmsg.FindCoordinatorRequest{CoordinatorKey: s.name}).ErrorCode
	})
	var joined *kmsg.JoinGroupResponse
	join := &kmsg.JoinGroupRequest{Group: s.name, InstanceID: &s.name, SessionTimeoutMillis: 60000, RebalanceTimeoutMillis: 60000,
		ProtocolType: "custom", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: []byte("meta")}}}
	s.succeeds(func() int16 {
		if joined = call[*kmsg.JoinGroupResponse](s, join); joined.ErrorCode == 79 {
			join.MemberID = joined.MemberID
			joined = call[*kmsg.JoinGroupResponse](s, join)
		}
		return joined.ErrorCode
	})
	member, generation := joined.MemberID, joined.Generation
	s.equal("metadata", string(joined.Members[0].ProtocolMetadata), "meta")
	synced := call[*kmsg.SyncGroupResponse](s, &kmsg.SyncGroupRequest{Group: s.name, Generation: generation, MemberID: member,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: member, MemberAssignment: []byte("mine")}}})
	s.equal("assignment", string(synced.MemberAssignment), "mine")
	s.equal("a stale heartbeat", call[*kmsg.HeartbeatResponse](s, &kmsg.HeartbeatRequest{Group: s.name, Generation: generation + 1, MemberID: member}).ErrorCode, 22)
	s.equal("described", call[*kmsg.DescribeGroupsResponse](s, &kmsg.DescribeGroupsRequest{Groups: []string{s.name}}).Groups[0].Members[0].MemberID, member)
	s.eventually("the listed group", func() bool { return len(call[*kmsg.ListGroupsResponse](s, &kmsg.ListGroupsRequest{}).Groups) == 1 })
	call[*kmsg.OffsetCommitResponse](s, &kmsg.OffsetCommitRequest{Group: s.name, Generation: generation, MemberID: member, Topics: []kmsg.OffsetCommitRequestTopic{{
		Topic: s.name, TopicID: s.idOf(s.name), Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 5}, {Partition: 1}}}}})
	s.equal("committed", s.committed(), 5)
	call[*kmsg.LeaveGroupResponse](s, &kmsg.LeaveGroupRequest{Group: s.name, MemberID: member, Members: []kmsg.LeaveGroupRequestMember{{MemberID: member}}})
}

func (s *session) useTransaction() {
	finder := *s
	finder.version = max(s.version, 1)
	call[*kmsg.FindCoordinatorResponse](&finder, &kmsg.FindCoordinatorRequest{CoordinatorKey: s.name, CoordinatorType: 1})
	var p *kmsg.InitProducerIDResponse
	s.succeeds(func() int16 {
		p = call[*kmsg.InitProducerIDResponse](s, &kmsg.InitProducerIDRequest{TransactionalID: &s.name, TransactionTimeoutMillis: 60000, ProducerID: -1, ProducerEpoch: -1})
		return p.ErrorCode
	})
	id, epoch := p.ProducerID, p.ProducerEpoch
	added := call[*kmsg.AddPartitionsToTxnResponse](s, &kmsg.AddPartitionsToTxnRequest{TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: s.name, Partitions: []int32{0}}}})
	s.equal("AddPartitionsToTxn", added.Topics[0].Partitions[0].ErrorCode, 0)
	call[*kmsg.AddOffsetsToTxnResponse](s, &kmsg.AddOffsetsToTxnRequest{TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch, Group: s.name})
	staged := call[*kmsg.TxnOffsetCommitResponse](s, &kmsg.TxnOffsetCommitRequest{TransactionalID: s.name, Group: s.name, ProducerID: id, ProducerEpoch: epoch, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: s.name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: 9}}}}})
	s.equal("TxnOffsetCommit", staged.Topics[0].Partitions[0].ErrorCode, 0)
	s.equal("before the commit", s.committed(), 5)
	s.equal("EndTxn", call[*kmsg.EndTxnResponse](s, &kmsg.EndTxnRequest{TransactionalID: s.name, ProducerID: id, ProducerEpoch: epoch, Commit: true}).ErrorCode, 0)
	s.eventually("the transaction's offset", func() bool { return s.committed() == 9 })
}

func (s *session) useSecurity() {
	s.equal("a handshake after other requests", call[*kmsg.SASLHandshakeResponse](s, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"}).ErrorCode, 34)
	s.equal("a token without a handshake", call[*kmsg.SASLAuthenticateResponse](s, &kmsg.SASLAuthenticateRequest{}).ErrorCode, 34)
	const anything = 1
	created := call[*kmsg.CreateACLsResponse](s, &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{}, {
		ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: "v", ResourcePatternType: kmsg.ACLResourcePatternTypePrefixed,
		Principal: "User:app", Host: "*", Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow}}})
	s.equal("an empty ACL", created.Results[0].ErrorCode, 42)
	applying := func(topic string) int {
		return len(call[*kmsg.DescribeACLsResponse](s, &kmsg.DescribeACLsRequest{ResourceType: anything, ResourceName: &topic,
			ResourcePatternType: kmsg.ACLResourcePatternTypeMatch, Operation: anything, PermissionType: anything}).Resources)
	}
	s.equal("ACLs of this topic and another", []int{applying(s.name), applying("other")}, []int{1, 0})
	deleted := call[*kmsg.DeleteACLsResponse](s, &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: anything, ResourcePatternType: anything, Operation: anything, PermissionType: anything}}})
	s.equal("deleted", deleted.Results[0].MatchingACLs[0].Principal, "User:app")
	s.equal("ACLs left", applying(s.name), 0)
}

func (s *session) cleanUp() {
	call[*kmsg.OffsetDeleteResponse](s, &kmsg.OffsetDeleteRequest{Group: s.name, Topics: []kmsg.OffsetDeleteRequestTopic{{
		Topic: s.name, Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}}}}})
	s.equal("a deleted offset", s.committed(), -1)
	s.equal("DeleteGroups", call[*kmsg.DeleteGroupsResponse](s, &kmsg.DeleteGroupsRequest{Groups: []string{s.name}}).Groups[0].ErrorCode, 0)
	call[*kmsg.DeleteTopicsResponse](s, &kmsg.DeleteTopicsRequest{TopicNames: []string{s.name}, Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: &s.name}}})
	s.equal("topics left", len(call[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{}).Topics), 0)
}
