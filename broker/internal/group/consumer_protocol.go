package group

import (
	"math/bits"
	"slices"

	"github.com/teralog/teralog/wire"
)

// consumerProtocol is the protocol type of Kafka consumers. Their subscriptions
// and assignments begin alike in every version, with big-endian integers:
//
//	subscription  version i16, topics []string, ...
//	assignment    version i16, topics [](name string, partitions []i32), ...
//
// The coordinator reads them only to describe groups and protect their offsets,
// and ignores what it cannot read.
const consumerProtocol = "consumer"

type kafkaReader struct{ *wire.Reader }

func (r kafkaReader) int32() int32   { return int32(bits.ReverseBytes32(r.U32())) }
func (r kafkaReader) string() string { return string(r.Raw(int(bits.ReverseBytes16(r.U16())))) }

func (r kafkaReader) array(element func()) {
	for n := min(r.int32(), wire.MaxCount); n > 0 && r.Err() == nil; n-- {
		element()
	}
}

func subscribedTopics(subscription []byte) (topics []string) {
	r := kafkaReader{wire.NewReader(subscription)}
	r.U16()
	r.array(func() {
		if name := r.string(); wire.ValidName(name) {
			topics = append(topics, name)
		}
	})
	slices.Sort(topics)
	return slices.Compact(topics)
}

func assignedPartitions(assignment []byte, cluster Cluster) (topics []wire.GroupTopic) {
	r := kafkaReader{wire.NewReader(assignment)}
	r.U16()
	r.array(func() {
		topic := cluster.Topic(r.string())
		t := wire.GroupTopic{Name: topic.Name, ID: topic.ID}
		r.array(func() { t.Partitions = append(t.Partitions, r.int32()) })
		if r.Err() == nil && t.ID != 0 {
			slices.Sort(t.Partitions)
			topics = append(topics, t)
		}
	})
	return topics
}
