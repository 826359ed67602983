package differential

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	topicParam     = "topic=a|a|a|b "
	partitionParam = topicParam + "partition=0|0|0|1 "
	// partitionMistakes are those that target, partition and withUnknown make.
	partitionMistakes = "unknown-topic unknown-partition negative-partition also-topic also-partition "

	timeoutMillis = 15_000
)

// usedPartitions are the values of the argument partition.
var usedPartitions = []int32{0, 1}

// A topic is what the clients know of one. They keep its id after it is deleted.
type topic struct {
	name       string
	id         [16]byte
	exists     bool
	policy     string
	partitions int32
	epochs     map[int32]int32   // of the leaders
	records    map[int32][]int64 // the offsets of all records that were ever written
	markers    map[int32]int64   // counts, as last observed
	recreated  bool
	grown      bool
	trimmed    bool
	compacted  bool
}

func (t *topic) state() string {
	if !t.exists {
		return "missing"
	}
	state := t.policy
	if t.recreated {
		state += "/recreated"
	}
	if t.compacted {
		state += "/compacted"
	}
	if t.trimmed {
		state += "/trimmed"
	}
	if t.markers[0]+t.markers[1] > 0 {
		state += "/markers"
	}
	return state
}

// position returns the number of records below an offset. Negative offsets stay as they are.
func (t *topic) position(partition int32, offset int64) int64 {
	n, _ := slices.BinarySearch(t.records[partition], offset)
	return min(int64(n), offset)
}

func (s *side) topicNamed(name string) *topic {
	if s.topics[name] == nil {
		s.topics[name] = &topic{name: s.prefix + name, id: [16]byte{0: 1, 15: name[0]}}
		s.aliases[fmt.Sprint(s.topics[name].id)] = name
	}
	return s.topics[name]
}

// target returns the step's topic.
func (s *side) target() *topic {
	if s.errs("bad-name") {
		return &topic{name: s.prefix + "no spaces", id: [16]byte{0: 2}}
	}
	return s.topicNamed(unless(s, s.arg("topic"), "unknown-topic", "unknown"))
}

func (s *side) partition() int32 {
	return unless(s, unless(s, s.number("partition"), "unknown-partition", unknownPartition), "negative-partition", -1)
}

// refresh learns a topic's id and size.
func (s *side) refresh(name string) {
	s.awaitMetadata()
	t := s.topicNamed(name)
	before := t.partitions
	m := check[*kmsg.MetadataResponse](s, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: &t.name}}}).Topics[0]
	if m.ErrorCode == 0 && m.TopicID != t.id {
		s.aliases[fmt.Sprint(t.id)] = name + "-old"
		s.aliases[fmt.Sprint(m.TopicID)] = name
		t = &topic{name: t.name, id: m.TopicID, records: map[int32][]int64{}, markers: map[int32]int64{}, recreated: t.records != nil}
		s.topics[name] = t
	}
	t.exists, t.partitions = m.ErrorCode == 0, int32(len(m.Partitions))
	t.grown = t.grown || before > 0 && t.partitions > before
	t.epochs = map[int32]int32{}
	for _, p := range m.Partitions {
		t.epochs[p.Partition] = p.LeaderEpoch
	}
	s.observe("Partitions", t.partitions)
	if t.partitions != before {
		s.followTopics()
	}
}

var topicActions = []action{
	{"CreateTopics", topicParam + "policy=delete|delete|compact|compact,delete times=create|create|append codec=producer|producer|producer|uncompressed|gzip|zstd layout=counts|counts|assigned validate=no|no|no|yes",
		"bad-name twice no-partitions no-replicas many-replicas unknown-broker gap counts-and-assignment unknown-setting bad-value null-value", createTopics},
	{"DeleteTopics", topicParam + "by=name|id", "unknown-topic bad-name twice name-and-id", deleteTopics},
	{"CreatePartitions", topicParam + "layout=counts|assigned validate=no|no|yes", "unknown-topic twice fewer unknown-broker short-assignment", createPartitions},
	{"Metadata", topicParam + "by=name|name|id|all|none operations=no|yes create=no|yes", "unknown-topic bad-name twice", metadata},
	{"DescribeTopicPartitions", topicParam + "limit=2000|1|3 cursor=no|no|yes", "unknown-topic bad-name twice foreign-cursor", describeTopicPartitions},
}

// neverMillis is a delay that no sequence outlasts.
const neverMillis = "86400000"

func createTopics(s *side) {
	q := kmsg.CreateTopicsRequestTopic{
		Topic: s.target().name, NumPartitions: unless[int32](s, 2, "no-partitions", 0),
		ReplicationFactor: unless(s, unless[int16](s, 1, "no-replicas", 0), "many-replicas", 2),
	}
	if s.is("layout", "assigned") && s.errs("") || s.errs("unknown-broker") || s.errs("gap") || s.errs("counts-and-assignment") {
		q.ReplicaAssignment = []kmsg.CreateTopicsRequestTopicReplicaAssignment{
			{Partition: 0, Replicas: []int32{1}},
			{Partition: unless[int32](s, 1, "gap", 2), Replicas: []int32{unless[int32](s, 1, "unknown-broker", 7)}},
		}
		if !s.errs("counts-and-assignment") {
			q.NumPartitions, q.ReplicationFactor = -1, -1
		}
	}
	q.Configs = []kmsg.CreateTopicsRequestTopicConfig{
		{Name: "cleanup.policy", Value: new(s.arg("policy"))},
		{Name: "min.compaction.lag.ms", Value: new(neverMillis)}, // until the action Compact
		{Name: unless(s, "max.message.bytes", "unknown-setting", "max.mesage.bytes"), Value: unless(s, new(unless(s, "10000", "bad-value", "big")), "null-value", nil)},
	}
	if !s.is("codec", "producer") {
		q.Configs = append(q.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: "compression.type", Value: new(s.arg("codec"))})
	}
	if s.is("times", "append") {
		q.Configs = append(q.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: "message.timestamp.type", Value: new("LogAppendTime")})
	}
	resp := ask[*kmsg.CreateTopicsResponse](s, &kmsg.CreateTopicsRequest{Topics: repeated(s, q), TimeoutMillis: timeoutMillis, ValidateOnly: s.flag("validate")})
	defer func() { // the response comes first, but needs the alias of the new id
		s.observeResponse(resp)
		slices.Reverse(s.observed)
	}()
	s.refresh(s.arg("topic"))
	if t := s.topicNamed(s.arg("topic")); t.exists && t.policy == "" {
		t.policy = s.arg("policy")
	}
}

func deleteTopics(s *side) {
	t := s.target()
	q := kmsg.DeleteTopicsRequestTopic{Topic: &t.name}
	if s.errs("name-and-id") {
		q.TopicID = t.id
	} else if s.is("by", "id") {
		q = kmsg.DeleteTopicsRequestTopic{TopicID: t.id}
	}
	s.send(&kmsg.DeleteTopicsRequest{TopicNames: repeated(s, t.name), Topics: repeated(s, q), TimeoutMillis: timeoutMillis})
	s.refresh(s.arg("topic"))
}

func removeTopics(s *side) {
	req := &kmsg.DeleteTopicsRequest{TimeoutMillis: timeoutMillis}
	for _, t := range s.topics {
		if t.exists {
			req.Topics = append(req.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &t.name})
		}
	}
	check[kmsg.Response](s, req)
}

func createPartitions(s *side) {
	q := kmsg.CreatePartitionsRequestTopic{Topic: s.target().name, Count: unless[int32](s, 4, "fewer", 1)}
	if s.is("layout", "assigned") || s.errs("unknown-broker") || s.errs("short-assignment") {
		one := kmsg.CreatePartitionsRequestTopicAssignment{Replicas: []int32{unless[int32](s, 1, "unknown-broker", 7)}}
		q.Assignment = slices.Repeat([]kmsg.CreatePartitionsRequestTopicAssignment{one}, unless(s, 2, "short-assignment", 1))
	}
	s.send(&kmsg.CreatePartitionsRequest{Topics: repeated(s, q), TimeoutMillis: timeoutMillis, ValidateOnly: s.flag("validate")})
	s.refresh(s.arg("topic"))
}

func metadata(s *side) {
	t := s.target()
	req := &kmsg.MetadataRequest{
		Topics: repeated(s, kmsg.MetadataRequestTopic{Topic: &t.name}), AllowAutoTopicCreation: s.flag("create"),
		IncludeClusterAuthorizedOperations: s.flag("operations"), IncludeTopicAuthorizedOperations: s.flag("operations"),
	}
	switch {
	case s.is("by", "id") && s.version(kmsg.Metadata) >= 12:
		req.Topics = repeated(s, kmsg.MetadataRequestTopic{TopicID: t.id})
	case s.is("by", "all"):
		req.Topics = nil
	case s.is("by", "none"):
		req.Topics = req.Topics[:0]
	}
	s.send(req)
}

func describeTopicPartitions(s *side) {
	name := s.target().name
	req := &kmsg.DescribeTopicPartitionsRequest{ResponsePartitionLimit: s.number("limit")}
	req.Topics = append(repeated(s, kmsg.DescribeTopicPartitionsRequestTopic{Topic: name}), kmsg.DescribeTopicPartitionsRequestTopic{Topic: s.prefix + "b"})
	if s.flag("cursor") || s.errs("foreign-cursor") {
		req.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{Topic: unless(s, name, "foreign-cursor", s.prefix+"ab"), Partition: 1}
	}
	s.send(req)
}
