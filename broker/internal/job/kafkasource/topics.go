package kafkasource

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

const offsetsTopic = "__consumer_offsets"

// Topics gives native ids to the topics that metadata has shown. An id is a digest of the
// name and of Kafka's id, so all brokers agree on it. The zero value is ready.
type Topics struct {
	byID   syncmap.Map // wire.TopicID to topic
	byName syncmap.Map // string to the newest wire.TopicID
}

type topic struct {
	name string
	uuid [16]byte // zero before Kafka 2.8
}

func digest(s string) wire.UUID {
	sum := sha256.Sum256([]byte(s))
	return wire.UUID(sum[:16])
}

func (all *Topics) add(t topic) wire.TopicID {
	sum := digest(string(t.uuid[:]) + t.name)
	id := wire.TopicID(binary.BigEndian.Uint64(sum[:])>>2 | 1<<62)
	all.byID.Store(id, t)
	if old, ok := all.byName.Swap(t.name, id); ok && old != id {
		all.byID.Delete(old)
	}
	return id
}

// id returns 0 for an unknown name.
func (all *Topics) id(name string) wire.TopicID {
	v, _ := all.byName.Load(name)
	id, _ := v.(wire.TopicID)
	return id
}

func (all *Topics) lookup(id wire.TopicID) (topic, bool) {
	v, _ := all.byID.Load(id)
	t, ok := v.(topic)
	return t, ok
}

// keepOnly forgets the topics that a full listing lacks.
func (all *Topics) keepOnly(listed []wire.TopicMeta) {
	for name, id := range all.byName.Range {
		if _, ok := slices.BinarySearchFunc(listed, name.(string), func(t wire.TopicMeta, name string) int { return cmp.Compare(t.Name, name) }); !ok {
			all.byName.Delete(name)
			all.byID.Delete(id)
		}
	}
}

func (c *Conn) metadata(req *wire.MetadataRequest, out *wire.MetadataResponse) error {
	var q protocol.MetadataRequest
	if !req.All {
		q.Topics = make([]protocol.MetadataQuery, len(req.Topics))
		for i, name := range req.Topics {
			q.Topics[i].Name = name
		}
	}
	var resp protocol.MetadataResponse
	if err := c.call(protocol.Metadata, &q, &resp); err != nil || resp.Code != protocol.OK {
		return cmp.Or(err, errorOf(resp.Code))
	}
	if len(resp.Brokers) == 0 {
		return wire.Errorf(wire.CodeBusy, "the broker has no metadata yet")
	}
	*out = wire.MetadataResponse{Index: -1}
	for _, b := range resp.Brokers {
		out.Nodes = append(out.Nodes, wire.NodeAddr{ID: wire.NodeID(b.Node), Addr: net.JoinHostPort(b.Host, fmt.Sprint(b.Port))})
	}
	for _, t := range resp.Topics {
		if wire.ValidName(t.Name) && (!req.All || !t.Internal && !kafkaconfig.IsInternalTopic(t.Name)) {
			out.Topics = append(out.Topics, c.topicMeta(t))
		}
	}
	if slices.SortFunc(out.Topics, func(a, b wire.TopicMeta) int { return cmp.Compare(a.Name, b.Name) }); req.All {
		c.topics.keepOnly(out.Topics)
	}
	return nil
}

func (c *Conn) topicMeta(t protocol.TopicMetadata) wire.TopicMeta {
	m := wire.TopicMeta{Code: codeOf(t.Code), Name: t.Name}
	if m.Code != wire.CodeOK {
		return m
	}
	slices.SortFunc(t.Partitions, func(a, b protocol.PartitionMetadata) int { return cmp.Compare(a.Partition, b.Partition) })
	for n, p := range t.Partitions {
		if int(p.Partition) != n {
			return wire.TopicMeta{Code: wire.CodeUnknownPartition, Name: t.Name}
		}
		if c.versions[protocol.Metadata] < 9 { // older brokers may show a stale epoch
			p.LeaderEpoch = -1
		}
		m.Partitions = append(m.Partitions, wire.PartitionMeta{Partition: p.Partition, Leader: wire.NodeID(p.Leader), Epoch: wire.Epoch(p.LeaderEpoch)})
	}
	m.ID = c.topics.add(topic{t.Name, t.ID})
	return m
}

// alwaysDescribed decide which records a topic keeps and accepts, so they count even at
// Kafka's defaults.
var alwaysDescribed = []string{"cleanup.policy", "delete.retention.ms", "max.message.bytes", "message.timestamp.type",
	"min.compaction.lag.ms", "retention.bytes", "retention.ms", "segment.bytes"}

// builtInPeriods are the same in Kafka and here. The source of a value alone does not show that
// nobody chose it: a broker may derive it from a setting in other units, such as log.retention.hours.
var builtInPeriods = map[string]string{"retention.ms": "604800000", "delete.retention.ms": "86400000"}

// describeTopics returns only settings, under the keys of package kafkaconfig: those that
// are alwaysDescribed, and those that were chosen for the topic or its brokers.
func (c *Conn) describeTopics(req *wire.DescribeTopicsRequest, out *wire.DescribeTopicsResponse) error {
	const topicResource, builtInDefault = 2, 5
	var q protocol.DescribeConfigsRequest
	for _, name := range req.Topics {
		q.Resources = append(q.Resources, protocol.ConfigQuery{Type: topicResource, Name: name})
	}
	var resp protocol.DescribeConfigsResponse
	if err := c.call(protocol.DescribeConfigs, &q, &resp); err != nil {
		return err
	}
	out.Topics = nil
	for _, r := range resp.Results {
		t := wire.TopicDescription{Code: codeOf(r.Code), Name: r.Name, ID: c.topics.id(r.Name)}
		if t.Code == wire.CodeDenied {
			return wire.Errorf(t.Code, "the mirror's user needs DESCRIBE_CONFIGS on the topic")
		}
		for _, e := range r.Configs {
			if !e.Sensitive && (e.Source != builtInDefault || slices.Contains(alwaysDescribed, e.Name)) {
				t.Settings = append(t.Settings, wire.Setting{Key: kafkaconfig.Prefix + e.Name, Value: e.Value})
			}
			if period, ok := builtInPeriods[e.Name]; ok && e.Source == builtInDefault && e.Value == period {
				t.Unset = append(t.Unset, kafkaconfig.NativeKey(kafkaconfig.Prefix+e.Name))
			}
		}
		out.Topics = append(out.Topics, t)
	}
	return nil
}
