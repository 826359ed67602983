package access

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// metadata omits hidden topics from a listing. One that is asked for by name is
// denied whether or not it exists.
func metadata(c *check, req *wire.MetadataRequest) {
	filter(c, func(r *wire.MetadataResponse) {
		r.Topics = slices.DeleteFunc(r.Topics, func(t wire.TopicMeta) bool { return req.All && c.hides(topic, t.Name) })
		for i, t := range r.Topics {
			if c.who.Authorize(wire.OpDescribe, topic, t.Name) != nil {
				r.Topics[i] = wire.TopicMeta{Name: t.Name, Code: wire.CodeDenied}
			}
		}
	})
}

func describeTopics(c *check, req *wire.DescribeTopicsRequest) {
	for _, name := range req.Topics {
		c.need(wire.OpDescribe, topic, name)
	}
	filter(c, func(r *wire.DescribeTopicsResponse) {
		r.Topics = slices.DeleteFunc(r.Topics, func(t wire.TopicDescription) bool { return len(req.Topics) == 0 && c.hides(topic, t.Name) })
	})
}

func listPartitions(c *check, req *wire.ListPartitionsRequest) {
	if req.Topic == "" {
		c.need(wire.OpDescribe, cluster, "")
	} else if c.hides(cluster, "") {
		c.need(wire.OpDescribe, topic, req.Topic)
	}
}

// alterTopic keeps the handler from revealing whether the topic exists. The
// command that it builds is checked as well.
func alterTopic(c *check, req *wire.AlterTopicRequest) {
	switch req.Action {
	case wire.TopicConfigure:
		c.need(wire.OpAlterConfigs, topic, req.Name)
	case wire.TopicSetDefaults:
		c.need(wire.OpAlterConfigs, cluster, "")
	case wire.TopicAddPartitions:
		c.need(wire.OpAlter, topic, req.Name)
	default:
		c.need(wire.OpDelete, topic, req.Name)
	}
}

func trim(c *check, req *wire.TrimRequest) {
	name := c.needPartition(wire.OpDelete, wire.PartitionID{Topic: req.Topic, Partition: req.Partition})
	c.intend("topic.trim", topic, name, fmt.Sprintf("partition %d before offset %d", req.Partition, req.Before))
}

func compact(c *check, req *wire.CompactRequest) {
	// Later requests, with a target, poll the same compaction.
	if name := c.needPartition(wire.OpAlter, req.ID); req.Target < 0 {
		c.intend("topic.compact", topic, name, fmt.Sprintf("partition %d", req.ID.Partition))
	}
}

func purge(c *check, req *wire.PurgeRequest) {
	// Later requests, with an offset, poll the same purge.
	if name := c.needPartition(wire.OpDelete, req.ID); req.Before < 0 {
		c.intend("topic.purge-trimmed", topic, name, fmt.Sprintf("partition %d", req.ID.Partition))
	}
}
