package integration

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	p "github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

// An operationCase asks for the same thing by each route of an operation.
type operationCase struct {
	requests []any          // each a wire.Message, kafkaRequest or httpRequest
	prepare  func(*subject) // before an audited change
	also     []wire.ACL     // the rights in the row's Note
	instead  []wire.ACL     // those in the Note that suffice by themselves
	steps    []string       // audit actions that it may cause besides its own
	noChange bool           // a lone broker authorizes it but cannot carry it out, so there is no record
}

// A subject is a topic, and the group, transactional id and user of the same name.
type subject struct {
	root     *actor
	name     string
	id       wire.TopicID
	producer wire.TxnProducer
	delay    wire.DelayID
}

func (m *matrix) newSubject() *subject {
	m.subjects++
	name := fmt.Sprint("subject", m.subjects)
	id, err := m.admin.CreateTopic(m.t.Context(), client.TopicSpec{Name: name})
	m.want(nil, err)
	return &subject{root: m.root, name: name, id: id, producer: wire.TxnProducer{TxnID: name}}
}

func (x *subject) must(req wire.Message) {
	x.root.want(nil, x.root.native.Do(x.root.t.Context(), req, req.API().NewResponse()))
}

func (x *subject) acls() []wire.ACL {
	return []wire.ACL{{Principal: x.name, Host: "*", Type: wire.ResourceTopic, Name: x.name, Op: wire.OpRead}}
}

func (x *subject) createACL()  { x.must(&wire.AlterACLsRequest{Add: x.acls()}) }
func (x *subject) createUser() { x.root.callKafka(setPassword(x.name)) }

func (x *subject) trash() {
	x.must(&wire.AlterTopicRequest{Name: x.name, Set: []wire.Setting{{Key: "trash.period", Value: "1h"}}})
	x.must(&wire.DeleteTopicRequest{ID: x.id})
}

var retention = wire.Setting{Key: kafkaconfig.Named("retention.ms").Key(), Value: "86400000"}

func (x *subject) resetDefaults() {
	x.must(&wire.AlterTopicRequest{Action: wire.TopicSetDefaults, Unset: []string{retention.Key}})
}

func (x *subject) commit() {
	start := client.GroupOffset{TopicPartition: client.TopicPartition{Topic: x.name}}
	x.root.want(nil, x.root.admin.SetGroupOffsets(x.root.t.Context(), x.name, start))
}

func (x *subject) seekShares() { x.root.callKafka(alterShareOffsets(x.name)) }

func (x *subject) shareTopics(acks ...p.AcknowledgementBatch) []p.ShareTopic[p.ShareAcknowledgements] {
	uuid := [16]byte(binary.BigEndian.AppendUint64([]byte("teralog:"), uint64(x.id)))
	return []p.ShareTopic[p.ShareAcknowledgements]{{ID: uuid, Partitions: []p.ShareAcknowledgements{{Batches: acks}}}}
}

func alterShareOffsets(name string) kafkaRequest {
	start := []p.Topic[p.ShareStart]{{Name: name, Partitions: []p.ShareStart{{}}}}
	return viaKafka[p.AlterShareOffsetsResponse](p.AlterShareGroupOffsets, &p.AlterShareOffsetsRequest{Group: name, Topics: start})
}

func (x *subject) schedule() {
	_, response := x.root.send(httpRequest{"/api/records?delay=1h&topic=" + x.name, `{"value":"v"}`})
	id, err := wire.ParseDelayID(regexp.MustCompile(`"delay_id":"(.*?)"`).FindStringSubmatch(response)[1])
	x.root.want(nil, err)
	x.delay = id
}

func (x *subject) failRecord() {
	x.must(&wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{x.batch(false)}})
	o := client.GroupOptions{Group: x.name, Topics: []string{x.name}, Range: client.Range{To: client.End()}}
	fail := func(context.Context, client.Delivery) error { return errors.New("no") }
	x.root.want(nil, x.root.admin.Handle(x.root.t.Context(), client.HandlerOptions{GroupOptions: o}, fail))
}

func (x *subject) beginTxn() {
	var resp p.InitProducerIDResponse
	req := &p.InitProducerIDRequest{TransactionalID: &x.name, TimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
	x.root.callKafka(kafkaRequest{p.InitProducerID, req, &resp})
	x.producer.ID, x.producer.Epoch = wire.ProducerID(resp.ProducerID), resp.ProducerEpoch
	x.root.callKafka(viaKafka[p.TxnPartitionsResponse](p.AddPartitionsToTxn, &p.AddPartitionsToTxnRequest{
		TransactionalID: x.name, ProducerID: resp.ProducerID, ProducerEpoch: resp.ProducerEpoch,
		Topics: kafkaTopic[int32](x.name, 0),
	}))
}

func (x *subject) batch(transactional bool) wire.Batch {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: x.id, Transactional: transactional})
	builder.Add(1000, nil, []byte("v"), nil)
	buf, _ := builder.Build()
	defer buf.Release()
	if transactional {
		wire.Batch(buf.B).SetProducer(wire.FirstTxnProducer, 0, 0)
	}
	return slices.Clone(buf.B)
}

func kafkaTopic[P any](name string, partition P) []p.Topic[P] {
	return []p.Topic[P]{{Name: name, Partitions: []P{partition}}}
}

func kafkaOffsets[P any](name string) []p.OffsetTopic[P] {
	return []p.OffsetTopic[P]{{Name: name, Partitions: make([]P, 1)}}
}

func setPassword(user string) kafkaRequest {
	req := &p.AlterUsersRequest{Upserts: []p.CredentialUpsert{
		{Name: user, Mechanism: 1, Iterations: 4096, Salt: make([]byte, 16), SaltedPassword: make([]byte, 32)},
	}}
	return viaKafka[p.AlterUsersResponse](p.AlterUserSCRAMCredentials, req)
}

func describeConfigs(kind int8, name string) kafkaRequest {
	req := &p.DescribeConfigsRequest{Resources: []p.ConfigQuery{{Type: kind, Name: name}}}
	return viaKafka[p.DescribeConfigsResponse](p.DescribeConfigs, req)
}

func alterConfig[C p.Config | p.ConfigChange](key p.Key, kind int8, name string, config C) kafkaRequest {
	req := &p.AlterConfigsRequest[C]{Resources: []p.ConfigResource[C]{{Type: kind, Name: name, Configs: []C{config}}}}
	return viaKafka[p.AlterConfigsResponse](key, req)
}

func replaceConfig(kind int8, name, key, value string) kafkaRequest {
	return alterConfig(p.AlterConfigs, kind, name, p.Config{Name: key, Value: &value})
}

func changeConfig(kind int8, name, key, value string) kafkaRequest {
	return alterConfig(p.IncrementalAlterConfigs, kind, name, p.ConfigChange{Name: key, Value: &value})
}

// operationCases returns a case for each row of ops.Table.
func operationCases(x *subject) map[string]operationCase {
	const ofTopic, ofBroker, ofGroup = 2, 4, 32
	var (
		name, names, query = x.name, []string{x.name}, "?topic=" + x.name

		id      = wire.PartitionID{Topic: x.id}
		user    = wire.User{Name: name}
		member  = wire.GroupMember{Group: name, Member: "m"}
		offsets = []wire.GroupOffset{{ID: id}}
		from    = []wire.FetchPartition{{Topic: x.id, Epoch: -1, LastEpoch: -1, MaxBytes: 1000}}

		partition0 = kafkaTopic[int32](name, 0)
		kafkaFrom  = []p.FetchTopic[p.FetchPartition]{{Name: name, Partitions: make([]p.FetchPartition, 1)}}
		marker     = p.TxnMarker{ProducerID: int64(x.producer.ID), ProducerEpoch: x.producer.Epoch, Topics: partition0}
		filter     = p.ACLFilter{Name: &name, ResourceType: 1, PatternType: 1, Operation: 1, Permission: 1}
		quota      = p.QuotaChange{
			Entity: []p.EntityPart{{Type: "client-id", Name: &name}}, Ops: []p.QuotaOp{{Key: wire.FetchRate, Value: 9}},
		}

		consumer     = allowances(ops.Rights{Group: wire.OpRead, Topic: wire.OpRead})
		redriveSteps = []string{"topic.trim"}
	)
	post := func(path, body string) httpRequest {
		return httpRequest{"/api/" + path, strings.ReplaceAll(body, "X", name)}
	}
	return map[string]operationCase{
		"producer.init": {requests: []any{
			&wire.InitProducerRequest{},
		}},
		"producer.init-kafka": {instead: allowances(ops.Rights{Topic: wire.OpWrite}), requests: []any{
			viaKafka[p.InitProducerIDResponse](p.InitProducerID, &p.InitProducerIDRequest{}),
		}},
		"produce": {requests: []any{
			&wire.ProduceRequest{Acks: wire.AcksAll, TxnID: name, Batches: []wire.Batch{x.batch(true)}},
			viaKafka[p.ProduceResponse](p.Produce,
				&p.ProduceRequest{Acks: -1, TransactionalID: name, Topics: kafkaTopic(name, p.ProducePartition{})}),
		}},
		"http.append": {requests: []any{httpRequest{"/api/records" + query, `{"value":"v"}`}}},
		"fetch": {requests: []any{
			&wire.FetchRequest{Replica: -1, MaxBytes: 1000, Partitions: from},
			viaKafka[p.FetchResponse](p.Fetch, &p.FetchRequest{SessionEpoch: -1, Topics: kafkaFrom}),
			viaGet("/api/fetch" + query),
			viaGet("/api/lookup" + query + "&key=k"),
			viaGet("/api/lookup/delays" + query + "&key=k"),
			viaGet("/api/lookup/related" + query),
			viaGet("/api/lookup/states" + query + "&group=g"),
			viaGet("/api/records" + query + "&partition=0"),
			viaGet("/api/value" + query + "&partition=0&offset=0"),
			viaGet("/api/dead-letters" + query),
		}},
		"offsets.list": {requests: []any{
			&wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: x.id, Epoch: -1}}},
			viaKafka[p.ListOffsetsResponse](p.ListOffsets,
				&p.ListOffsetsRequest{Topics: kafkaTopic(name, p.OffsetQuery{})}),
			viaKafka[p.OffsetForLeaderEpochResponse](p.OffsetForLeaderEpoch,
				&p.OffsetForLeaderEpochRequest{Topics: kafkaTopic(name, p.EpochQuery{})}),
		}},
		"producer.list": {requests: []any{
			viaKafka[p.DescribeProducersResponse](p.DescribeProducers,
				&p.DescribeProducersRequest{Topics: partition0}),
		}},
		"delay.schedule": {requests: []any{
			&wire.ScheduleRequest{Txn: x.producer, Times: make([]wire.DelayTime, 1), Batch: x.batch(false)},
		}},
		"delay.cancel": {prepare: (*subject).schedule, requests: []any{
			&wire.CancelDelayRequest{Session: wire.DelaySession{ID: wire.UUID{0: 9, 1: byte(x.id), 2: byte(x.id >> 8)}, Sequence: 1}, ID: x.delay},
			post("delays/cancel", `{"id":"`+x.delay.String()+`"}`),
		}},
		"delay.cancel-keys": {requests: []any{
			&wire.CancelKeysRequest{Txn: x.producer, Topic: x.id, Keys: []wire.CancelledKey{{Key: []byte("k")}}},
		}},
		"delay.list": {requests: []any{
			&wire.ListDelaysRequest{Topic: x.id},
			viaGet("/api/delays" + query),
		}},
		"dlq.redrive": {prepare: (*subject).failRecord, also: consumer, steps: redriveSteps, requests: []any{
			manageapi.Request(manageapi.Redrive, manageapi.LettersReport{Group: name, End: 2, Ended: true}),
			post("dead-letters/redrive", `{"group":"X"}`),
		}},
		"dlq.discard": {prepare: (*subject).failRecord, also: consumer, steps: redriveSteps, requests: []any{
			manageapi.Request(manageapi.Discard, manageapi.LettersReport{Group: name, End: 2, Ended: true}),
			post("dead-letters/discard", `{"group":"X"}`),
		}},
		"coordinator.list": {requests: []any{&wire.FindCoordinatorRequest{}}},
		"group.find": {requests: []any{
			viaKafka[p.FindCoordinatorResponse](p.FindCoordinator, &p.FindCoordinatorRequest{Key: name}),
		}},
		"group.join": {requests: []any{&wire.JoinGroupRequest{GroupMember: member, Topics: names}}},
		"group.join-classic": {requests: []any{
			viaKafka[p.JoinGroupResponse](p.JoinGroup, &p.JoinGroupRequest{Group: name}),
		}},
		"group.join-consumer": {requests: []any{
			viaKafka[p.ConsumerGroupHeartbeatResponse](p.ConsumerGroupHeartbeat,
				&p.ConsumerGroupHeartbeatRequest{Group: name, Member: "m", Epoch: 9, Topics: names}),
		}},
		"group.join-share": {requests: []any{
			viaKafka[p.ConsumerGroupHeartbeatResponse](p.ShareGroupHeartbeat,
				&p.ShareGroupHeartbeatRequest{Group: name, Member: "m", Epoch: 9, Topics: names}),
		}},
		"share.fetch": {requests: []any{ // the second closes the session that the first has opened
			viaKafka[p.ShareFetchResponse](p.ShareFetch,
				&p.ShareFetchRequest{Group: name, Member: "m", MaxBytes: 1, MaxRecords: 1, Topics: x.shareTopics()}),
			viaKafka[p.ShareAcknowledgeResponse](p.ShareAcknowledge, &p.ShareAcknowledgeRequest{Group: name, Member: "m",
				SessionEpoch: -1, Topics: x.shareTopics(p.AcknowledgementBatch{Types: []int8{1}})}),
		}},
		"queue.describe": {requests: []any{&wire.DescribeQueueRequest{Group: name}}},
		"queue.join":     {requests: []any{&wire.QueueHeartbeatRequest{Group: name, Member: "m", Epoch: 9, Topics: names}}},
		"queue.fetch": {requests: []any{
			&wire.QueueFetchRequest{Group: name, Member: "m", Session: 1, MaxRecords: 1, Add: []wire.PartitionID{{Topic: x.id}}},
		}},
		"queue.acknowledge": {requests: []any{ // in the session of that fetch
			&wire.QueueAckRequest{Session: 1, Sets: []wire.QueueAckSet{
				{ID: wire.PartitionID{Topic: x.id}, Acks: []wire.QueueAck{{Type: wire.AckAccept}}},
			}},
		}},
		"group.sync": {requests: []any{
			&wire.SyncGroupRequest{GroupMember: member},
			viaKafka[p.SyncGroupResponse](p.SyncGroup, &p.SyncGroupRequest{Group: name}),
		}},
		"group.heartbeat": {requests: []any{
			&wire.GroupHeartbeatRequest{GroupMember: member},
			viaKafka[p.HeartbeatResponse](p.Heartbeat, &p.HeartbeatRequest{Group: name}),
		}},
		"group.leave": {requests: []any{
			&wire.LeaveGroupRequest{GroupMember: member},
			viaKafka[p.LeaveGroupResponse](p.LeaveGroup,
				&p.LeaveGroupRequest{Group: name, Members: []p.LeavingMember{{Member: "m"}}}),
		}},
		"group.own": {steps: []string{"topic.create"}, requests: []any{
			&wire.PrepareHandlerRequest{Group: name, Topic: name},
		}},
		"group.commit": {requests: []any{
			&wire.OffsetCommitRequest{GroupMember: member, Offsets: offsets},
			viaKafka[p.OffsetCommitResponse](p.OffsetCommit,
				&p.OffsetCommitRequest{Group: name, Member: "m", Topics: kafkaOffsets[p.Commit](name)}),
		}},
		"group.seek": {requests: []any{
			&wire.OffsetCommitRequest{GroupMember: wire.GroupMember{Group: name}, Offsets: offsets},
			viaKafka[p.OffsetCommitResponse](p.OffsetCommit,
				&p.OffsetCommitRequest{Group: name, Generation: -1, Topics: kafkaOffsets[p.Commit](name)}),
			alterShareOffsets(name),
			post("group/seek", `{"group":"X","topic":"X","to":0}`),
		}},
		"group.offsets": {requests: []any{
			&wire.OffsetFetchRequest{Group: name, Partitions: []wire.PartitionID{id}},
			viaKafka[p.OffsetFetchResponse](p.OffsetFetch,
				&p.OffsetFetchRequest{Group: name, Topics: kafkaOffsets[int32](name)}),
			viaKafka[p.DescribeShareOffsetsResponse](p.DescribeShareGroupOffsets,
				&p.DescribeShareOffsetsRequest{Groups: []p.ShareOffsetsQuery{{Group: name, Topics: partition0}}}),
		}},
		"group.list": {requests: []any{
			&wire.ListGroupsRequest{},
			viaKafka[p.ListGroupsResponse](p.ListGroups, &p.ListGroupsRequest{}),
			viaGet("/api/groups"),
		}},
		"group.describe": {requests: []any{
			&wire.DescribeGroupRequest{Group: name},
			viaKafka[p.DescribeGroupsResponse](p.DescribeGroups, &p.DescribeGroupsRequest{Groups: names}),
			viaKafka[p.ConsumerGroupDescribeResponse](p.ConsumerGroupDescribe,
				&p.ConsumerGroupDescribeRequest{Groups: names}),
			viaKafka[p.ShareGroupDescribeResponse](p.ShareGroupDescribe, &p.ConsumerGroupDescribeRequest{Groups: names}),
		}},
		"group.details": {requests: []any{manageapi.Request(manageapi.GroupDetails, manageapi.DetailsRequest{Group: name})}},
		"http.group":    {requests: []any{viaGet("/api/group?group=" + name)}},
		"group.settings": {requests: []any{
			manageapi.Request(manageapi.GroupSettings, manageapi.GroupRequest{Group: name}),
			describeConfigs(ofGroup, name),
		}},
		"group.alter": {requests: []any{
			manageapi.Request(manageapi.AlterGroup, manageapi.AlterGroupRequest{
				Group: name, Set: []manageapi.GroupSetting{{Name: "consumer.session.timeout.ms", Value: "50000"}}}),
			post("group/alter", `{"group":"X","settings":{"consumer.session.timeout.ms":50000}}`),
			replaceConfig(ofGroup, name, "consumer.session.timeout.ms", "50000"),
			changeConfig(ofGroup, name, "consumer.session.timeout.ms", "50000"),
		}},
		"group.delete": {prepare: (*subject).commit, requests: []any{
			&wire.DeleteGroupRequest{Group: name},
			viaKafka[p.DeleteGroupsResponse](p.DeleteGroups, &p.DeleteGroupsRequest{Groups: names}),
		}},
		"group.delete-offsets": {prepare: (*subject).commit, requests: []any{
			&wire.DeleteGroupRequest{Group: name, Partitions: []wire.PartitionID{id}},
			viaKafka[p.OffsetDeleteResponse](p.OffsetDelete, &p.OffsetDeleteRequest{Group: name, Topics: partition0}),
		}},
		"group.delete-share-offsets": {prepare: (*subject).seekShares, requests: []any{
			viaKafka[p.DeleteShareOffsetsResponse](p.DeleteShareGroupOffsets,
				&p.DeleteShareOffsetsRequest{Group: name, Topics: []p.ShareTopicName{{Name: name}}}),
		}},
		"txn.find": {requests: []any{
			viaKafka[p.FindCoordinatorResponse](p.FindCoordinator, &p.FindCoordinatorRequest{Key: name, Type: 1}),
		}},
		"txn.init": {requests: []any{
			&wire.InitTxnRequest{Producer: x.producer},
			viaKafka[p.InitProducerIDResponse](p.InitProducerID, &p.InitProducerIDRequest{TransactionalID: &name}),
		}},
		"txn.add-partitions": {requests: []any{
			viaKafka[p.TxnPartitionsResponse](p.AddPartitionsToTxn,
				&p.AddPartitionsToTxnRequest{TransactionalID: name, Topics: partition0}),
		}},
		"txn.add-group": {requests: []any{
			viaKafka[p.TxnResponse](p.AddOffsetsToTxn, &p.AddOffsetsToTxnRequest{TransactionalID: name, Group: name}),
		}},
		"txn.commit-offsets": {requests: []any{
			&wire.TxnOffsetCommitRequest{Producer: x.producer, Member: member, Offsets: offsets},
			viaKafka[p.TxnOffsetCommitResponse](p.TxnOffsetCommit,
				&p.TxnOffsetCommitRequest{TransactionalID: name, Group: name, Topics: kafkaOffsets[p.TxnCommit](name)}),
		}},
		"txn.end": {requests: []any{
			&wire.EndTxnRequest{Producer: x.producer},
			viaKafka[p.TxnResponse](p.EndTxn, &p.EndTxnRequest{TransactionalID: name}),
		}},
		"txn.list": {requests: []any{
			viaKafka[p.ListTransactionsResponse](p.ListTransactions, &p.ListTransactionsRequest{}),
			viaGet("/api/transactions"),
		}},
		"txn.describe": {requests: []any{
			&wire.ListTxnsRequest{TxnID: name},
			viaKafka[p.DescribeTransactionsResponse](p.DescribeTransactions,
				&p.DescribeTransactionsRequest{IDs: names}),
		}},
		"txn.abort": {prepare: (*subject).beginTxn, requests: []any{
			&wire.AbortTxnRequest{Producer: x.producer},
		}},
		"txn.write-markers": {prepare: (*subject).beginTxn, requests: []any{
			viaKafka[p.WriteTxnMarkersResponse](p.WriteTxnMarkers,
				&p.WriteTxnMarkersRequest{Markers: []p.TxnMarker{marker}}),
		}},
		"topic.list": {requests: []any{viaGet("/api/topics"), viaGet("/api/dead-letter-topics")}},
		"topic.locate": {requests: []any{
			&wire.MetadataRequest{Topics: names},
			viaKafka[p.MetadataResponse](p.Metadata, &p.MetadataRequest{Topics: []p.MetadataQuery{{Name: name}}}),
		}},
		"topic.describe": {requests: []any{
			&wire.DescribeTopicsRequest{Topics: names},
			viaKafka[p.DescribeTopicPartitionsResponse](p.DescribeTopicPartitions,
				&p.DescribeTopicPartitionsRequest{Topics: []p.Named{{Name: name}}}),
			viaGet("/api/partitions" + query),
			viaGet("/api/topic-groups" + query),
		}},
		"topic.settings": {requests: []any{describeConfigs(ofTopic, name)}},
		"topic.batches":  {requests: []any{&wire.RecentBatchesRequest{Topic: name}}},
		"topic.backlogs": {requests: []any{&wire.CheckBacklogsRequest{Topics: []string{name}}}},
		"tier.describe":  {requests: []any{&wire.DescribeTierRequest{Topic: name}}},
		"topic.create": {requests: []any{
			&wire.CreateTopicRequest{Name: name + "b", Partitions: 1},
			viaKafka[p.CreateTopicsResponse](p.CreateTopics,
				&p.CreateTopicsRequest{Topics: []p.NewTopic{{Name: name + "b", Partitions: 1, Replicas: -1}}}),
			post("topics", `{"topic":"Xb"}`),
		}},
		"topic.alter": {requests: []any{
			&wire.AlterTopicRequest{Name: name, Set: []wire.Setting{{Key: "flush", Value: "sync"}}},
			replaceConfig(ofTopic, name, "flush", "sync"),
			changeConfig(ofTopic, name, "flush", "sync"),
			post("topics/alter", `{"topic":"X","settings":{"flush":"sync"}}`),
		}},
		"topic.add-partitions": {requests: []any{
			&wire.AlterTopicRequest{Action: wire.TopicAddPartitions, Name: name, Partitions: 2},
			viaKafka[p.CreatePartitionsResponse](p.CreatePartitions,
				&p.CreatePartitionsRequest{Topics: []p.TopicGrowth{{Name: name, Total: 2}}}),
			post("topics/alter", `{"topic":"X","partitions":2}`),
		}},
		"topic.defaults": {prepare: (*subject).resetDefaults, requests: []any{
			&wire.AlterTopicRequest{Action: wire.TopicSetDefaults, Set: []wire.Setting{retention}},
			replaceConfig(ofBroker, "", "log.retention.ms", retention.Value),
			changeConfig(ofBroker, "", "log.retention.ms", retention.Value),
		}},
		"topic.delete": {requests: []any{
			&wire.DeleteTopicRequest{ID: x.id},
			viaKafka[p.DeleteTopicsResponse](p.DeleteTopics,
				&p.DeleteTopicsRequest{Topics: []p.TopicRef{{Name: name}}}),
		}},
		"topic.undelete": {prepare: (*subject).trash, requests: []any{
			&wire.AlterTopicRequest{Action: wire.TopicUndelete, Name: name},
		}},
		"topic.purge": {prepare: (*subject).trash, requests: []any{
			&wire.AlterTopicRequest{Action: wire.TopicPurge, Name: name},
		}},
		"topic.restore": {noChange: true, requests: []any{&wire.RestoreTopicRequest{Name: name}}},
		"topic.trim": {requests: []any{
			&wire.TrimRequest{Topic: x.id},
			viaKafka[p.DeleteRecordsResponse](p.DeleteRecords,
				&p.DeleteRecordsRequest{Topics: kafkaTopic(name, p.PartitionOffset{Offset: -1})}),
		}},
		"erasure.list":        {requests: []any{&wire.ErasureRequest{}}},
		"erasure.plan":        {requests: []any{&wire.ErasureRequest{Action: wire.ErasurePlan, Topics: []string{name}}}},
		"erasure.check":       {requests: []any{&wire.ErasureRequest{Action: wire.ErasureCheck, Partitions: []wire.ErasedPartition{{ID: id}}}}},
		"erasure.create":      {requests: []any{&wire.ErasureRequest{Action: wire.ErasureAdd, ID: fmt.Sprintf("20260101-000000-%06d", uint64(x.id)%1e6), Topics: []string{name}}}},
		"topic.compact":       {requests: []any{&wire.CompactRequest{ID: id, Target: -1}}},
		"topic.purge-trimmed": {requests: []any{&wire.PurgeRequest{ID: id, Before: -1}}},
		"cluster.locate": {requests: []any{
			viaKafka[p.DescribeClusterResponse](p.DescribeCluster, &p.DescribeClusterRequest{EndpointType: 1}),
		}},
		"cluster.describe": {requests: []any{
			&wire.DescribeClusterRequest{},
			viaKafka[p.DescribeQuorumResponse](p.DescribeQuorum, &p.DescribeQuorumRequest{}),
			viaGet("/api/cluster"),
			viaGet("/api/brokers"),
		}},
		"cluster.health": {requests: []any{&wire.HealthRequest{}, viaGet("/api/health")}},
		"cluster.events": {requests: []any{&wire.EventsRequest{}, viaGet("/events"), viaGet("/api/events")}},
		"cluster.activity": {requests: []any{
			manageapi.Request(manageapi.Measure, nil),
			viaGet("/api/clients"),
		}},
		"node.recovery": {requests: []any{&wire.RecoveryRequest{}, viaGet("/recovery")}},
		"partition.list": {requests: []any{
			&wire.ListPartitionsRequest{},
			viaKafka[p.DescribeLogDirsResponse](p.DescribeLogDirs, &p.DescribeLogDirsRequest{}),
			viaKafka[p.ListReassignmentsResponse](p.ListPartitionReassignments, &p.ListReassignmentsRequest{}),
		}},
		"http.metrics":  {requests: []any{viaGet("/metrics")}},
		"http.overview": {requests: []any{viaGet("/api/overview")}},
		"http.session":  {requests: []any{viaGet("/api/session")}},
		"http.leaks":    {requests: []any{viaGet("/leaks")}},
		"http.profile": {requests: []any{
			viaGet("/debug/pprof/"),
			viaGet("/debug/pprof/profile"),
			viaGet("/debug/pprof/trace"),
		}},
		"cluster.keys": {requests: []any{manageapi.Request(manageapi.ListKeys, nil)}},
		"cluster.settings": {requests: []any{
			manageapi.Request(manageapi.ListSettings, nil),
			describeConfigs(ofBroker, "1"),
			viaKafka[p.ListConfigResourcesResponse](p.ListConfigResources, &p.ListConfigResourcesRequest{}),
			viaGet("/config"),
		}},
		"cluster.set": {requests: []any{
			&wire.ManageRequest{Action: manageapi.AlterSettings, Body: `{"set":{"scrub-rate":"1MiB"}}`},
		}},
		"cluster.throttle-setting": {requests: []any{
			replaceConfig(ofBroker, "1", "follower.replication.throttled.rate", "7000000"),
			changeConfig(ofBroker, "1", "follower.replication.throttled.rate", "7000000"),
		}},
		"cluster.throttle": {requests: []any{
			&wire.AlterClusterRequest{Action: wire.ClusterSetThrottle, Value: 1 << 30},
		}},
		"cluster.export": {also: allowances(ops.Rights{Topic: wire.OpDescribeConfigs}), requests: []any{
			manageapi.Request(manageapi.Export, nil),
		}},
		"cluster.plan":  {requests: []any{manageapi.Request(manageapi.Plan, nil)}},
		"cluster.apply": {requests: []any{manageapi.Request(manageapi.Apply, nil)}},
		"cluster.upgrade": {noChange: true, requests: []any{
			&wire.AlterClusterRequest{Action: wire.ClusterUpgrade},
			viaKafka[p.UpdateFeaturesResponse](p.UpdateFeatures, &p.UpdateFeaturesRequest{}),
		}},
		"cluster.voters": {noChange: true, requests: []any{
			&wire.AlterClusterRequest{Action: wire.ClusterSetVoters, Nodes: []wire.NodeID{1, 2}},
			viaKafka[p.MembershipResponse](p.AddRaftVoter, &p.AddVoterRequest{Node: 2}),
			viaKafka[p.MembershipResponse](p.RemoveRaftVoter, &p.RemoveVoterRequest{Node: 2}),
		}},
		"node.drain": {noChange: true, requests: []any{
			&wire.AlterClusterRequest{Action: wire.ClusterDrain, Node: 2},
		}},
		"node.decommission": {noChange: true, requests: []any{
			&wire.AlterClusterRequest{Action: wire.ClusterDecommission, Node: 2},
			viaKafka[p.MembershipResponse](p.UnregisterBroker, &p.UnregisterBrokerRequest{Node: 2}),
		}},
		"partition.transfer-leader": {noChange: true, requests: []any{
			&wire.AlterClusterRequest{Action: wire.ClusterTransferLeader, Partition: id, Node: 2},
			viaKafka[p.ElectLeadersResponse](p.ElectLeaders, &p.ElectLeadersRequest{Topics: partition0}),
		}},
		"partition.recover": {noChange: true, requests: []any{
			&wire.AlterClusterRequest{Action: wire.ClusterElectUnclean, Partition: id},
			viaKafka[p.ElectLeadersResponse](p.ElectLeaders, &p.ElectLeadersRequest{Type: 1, Topics: partition0}),
		}},
		"partition.move": {noChange: true, requests: []any{
			&wire.AlterClusterRequest{Action: wire.ClusterMove, Moves: []wire.PartitionMove{{ID: id}}},
			viaKafka[p.AlterReassignmentsResponse](p.AlterPartitionReassignments,
				&p.AlterReassignmentsRequest{Topics: kafkaTopic(name, p.Reassignment{Replicas: []int32{2}})}),
			viaKafka[p.AlterReplicaLogDirsResponse](p.AlterReplicaLogDirs,
				&p.AlterReplicaLogDirsRequest{Dirs: []p.LogDirMoves{{Topics: partition0}}}),
		}},
		"partition.skip-damage": {requests: []any{&wire.SkipDamageRequest{}}},
		"dev.fault":             {requests: []any{manageapi.Request(fault.Action, nil)}},
		"login": {steps: []string{"login"}, requests: []any{
			&wire.AuthenticateRequest{},
			saslHandshake(),
			viaKafka[p.APIVersionsResponse](p.APIVersions, &p.APIVersionsRequest{}),
			viaKafka[p.SASLAuthenticateResponse](p.SASLAuthenticate, &p.SASLAuthenticateRequest{}),
		}},
		"user.delays":     {requests: []any{&wire.UserDelaysRequest{User: name}}},
		"logins.describe": {requests: []any{&wire.LoginsRequest{}}},
		"cluster.logins":  {requests: []any{&wire.LoginsRequest{Action: wire.LoginsOn}}},
		"user.list": {requests: []any{
			&wire.ListUsersRequest{},
			viaKafka[p.DescribeUsersResponse](p.DescribeUserSCRAMCredentials, &p.DescribeUsersRequest{}),
		}},
		"user.create": {requests: []any{
			&wire.AlterUserRequest{Action: wire.UserCreate, User: user},
			setPassword(name),
		}},
		"user.passwd": {prepare: (*subject).createUser, requests: []any{
			&wire.AlterUserRequest{Action: wire.UserSetPassword, User: user},
			setPassword(name),
		}},
		"user.alter": {prepare: (*subject).createUser, requests: []any{
			&wire.AlterUserRequest{Action: wire.UserAlter, User: user},
		}},
		"user.delete": {prepare: (*subject).createUser, requests: []any{
			&wire.AlterUserRequest{Action: wire.UserDelete, User: user},
			viaKafka[p.AlterUsersResponse](p.AlterUserSCRAMCredentials,
				&p.AlterUsersRequest{Deletions: []p.CredentialDeletion{{Name: name, Mechanism: 1}}}),
		}},
		"acl.list": {requests: []any{
			&wire.ListACLsRequest{},
			viaKafka[p.DescribeACLsResponse](p.DescribeACLs, &filter),
			viaGet("/api/access"),
		}},
		"acl.check": {requests: []any{&wire.CheckACLRequest{Principal: name}}},
		"acl.create": {requests: []any{
			&wire.AlterACLsRequest{Add: x.acls()},
			viaKafka[p.CreateACLsResponse](p.CreateACLs,
				&p.CreateACLsRequest{ACLs: []p.ACL{acl.ToKafka(x.acls()[0])}}),
		}},
		"acl.delete": {prepare: (*subject).createACL, requests: []any{
			&wire.AlterACLsRequest{Remove: x.acls()},
			viaKafka[p.DeleteACLsResponse](p.DeleteACLs, &p.DeleteACLsRequest{Filters: []p.ACLFilter{filter}}),
		}},
		"quota.list": {requests: []any{&wire.ListQuotasRequest{}}},
		"quota.set": {requests: []any{
			&wire.SetQuotaRequest{Quota: wire.Quota{Scope: wire.QuotaUser, Name: name, Bytes: 1}},
		}},
		"client-quota.list": {requests: []any{
			viaKafka[p.DescribeClientQuotasResponse](p.DescribeClientQuotas, &p.DescribeClientQuotasRequest{}),
		}},
		"client-quota.set": {requests: []any{
			&wire.SetClientQuotasRequest{Quotas: []wire.ClientQuota{{Client: name, Limit: wire.FetchRate, Value: 9}}},
			viaKafka[p.AlterClientQuotasResponse](p.AlterClientQuotas,
				&p.AlterClientQuotasRequest{Entries: []p.QuotaChange{quota}}),
		}},
		"audit.heads":    {requests: []any{manageapi.Request(manageapi.AuditHeads, 0)}},
		"audit.read":     {requests: []any{&wire.ReadAuditRequest{}, viaGet("/api/audit")}},
		"mirror.list":    {requests: []any{&wire.DescribeMirrorsRequest{}, viaGet("/api/mirrors")}},
		"mirror.create":  {requests: []any{&wire.AlterMirrorRequest{Action: wire.MirrorCreate}}},
		"mirror.alter":   {requests: []any{&wire.AlterMirrorRequest{Action: wire.MirrorUpdate}}},
		"mirror.pause":   {requests: []any{&wire.AlterMirrorRequest{Action: wire.MirrorPause}}},
		"mirror.resume":  {requests: []any{&wire.AlterMirrorRequest{Action: wire.MirrorResume}}},
		"mirror.promote": {requests: []any{&wire.AlterMirrorRequest{Action: wire.MirrorPromote}}},
		"mirror.force-promote": {requests: []any{
			&wire.AlterMirrorRequest{Action: wire.MirrorForcePromote},
		}},
		"mirror.accept-gaps": {requests: []any{&wire.AlterMirrorRequest{Action: wire.MirrorAcceptGaps}}},
		"mirror.delete":      {requests: []any{&wire.AlterMirrorRequest{Action: wire.MirrorDelete}}},
		"mirror.check": {requests: []any{
			&wire.CheckMirrorRequest{Spec: wire.MirrorSpec{Source: []string{testcluster.Addr(1)}}},
		}},
		"mirror.fetch":               {requests: []any{&wire.MirrorFetchRequest{MaxBytes: 1000, Partitions: from}}},
		"mirror.copy-access":         {requests: []any{manageapi.Request(manageapi.MirrorAccess, nil)}},
		"mirror.list-group-settings": {requests: []any{manageapi.Request(manageapi.MirrorGroupSettings, nil)}},
		"mirror.list-handlers":       {requests: []any{manageapi.Request(manageapi.MirrorHandlers, nil)}},
		"mirror.cut": {also: allowances(ops.Rights{Topic: wire.OpAlterConfigs}), requests: []any{
			cut.NewRequest(cut.Actions, cut.PagesRequest{{Target: wire.PartitionID{Topic: x.id}}}),
		}},
		"mirror.follow-erasures": {requests: []any{&wire.MirrorErasuresRequest{}}},
		"mirror.hold-tombstones": {requests: []any{&wire.MirrorHoldRequest{Topic: x.id}}},
		"mirror.move-delays": {also: allowances(ops.Rights{Topic: wire.OpAlterConfigs}), requests: []any{
			&wire.ExportDelaysRequest{Target: id, Remove: make([]wire.MovedDelay, 1)},
		}},
		"backup.status": {requests: []any{
			backupapi.Request{Action: backupapi.Status}.Message(),
			viaGet("/api/backup-jobs"),
			viaGet("/api/backups"),
		}},
		"backup.list":     {requests: []any{backupapi.Request{Action: backupapi.List}.Message()}},
		"backup.create":   {requests: []any{backupapi.Request{Action: backupapi.Create}.Message()}},
		"backup.restore":  {requests: []any{backupapi.Request{Action: backupapi.Restore}.Message()}},
		"backup.verify":   {requests: []any{backupapi.Request{Action: backupapi.Verify}.Message()}},
		"backup.delete":   {requests: []any{backupapi.Request{Action: backupapi.Delete}.Message()}},
		"backup.forget":   {requests: []any{backupapi.Request{Action: backupapi.Forget}.Message()}},
		"backup.cancel":   {requests: []any{backupapi.Request{Action: backupapi.Cancel}.Message()}},
		"backup.schedule": {requests: []any{backupapi.Request{Action: backupapi.Schedule}.Message()}},
	}
}
