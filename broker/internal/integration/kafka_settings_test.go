package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

const topicResource, brokerResource = 2, 4

// configure sets each "name=value" and deletes each "name".
func (c *kafkaClient) configure(kind int8, name string, changes ...string) protocol.Code {
	r := protocol.ConfigResource[protocol.ConfigChange]{Type: kind, Name: name}
	for _, change := range changes {
		if name, value, ok := strings.Cut(change, "="); ok {
			r.Configs = append(r.Configs, protocol.ConfigChange{Name: name, Value: &value})
		} else {
			r.Configs = append(r.Configs, protocol.ConfigChange{Name: name, Operation: 1})
		}
	}
	req := &protocol.AlterConfigsRequest[protocol.ConfigChange]{Resources: []protocol.ConfigResource[protocol.ConfigChange]{r}}
	return call[protocol.AlterConfigsResponse](c, protocol.IncrementalAlterConfigs, req).Results[0].Code
}

// configured returns the settings that come from a source, as "name=value".
func (c *kafkaClient) configured(kind int8, name string, source int8) (all []string) {
	req := &protocol.DescribeConfigsRequest{Resources: []protocol.ConfigQuery{{Type: kind, Name: name}}}
	for _, e := range call[protocol.DescribeConfigsResponse](c, protocol.DescribeConfigs, req).Results[0].Configs {
		if e.Source == source {
			all = append(all, e.Name+"="+e.Value)
		}
	}
	return all
}

func TestSettingsReadBackUnchanged(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create("flush", "sync")
		before := cluster.Broker(1).Image().Topic("t").Config
		names := []string{"setting.of.a.later.kafka"}
		for _, setting := range append(c.configured(topicResource, "t", 5),
			"compression.type=lz4", "retention.ms=0", "retention.ms=9223372036854775807", "segment.ms=1", "flush.messages=1", "cleanup.policy=",
			"cleanup.policy=delete,compact", "max.message.bytes=2147483647", "min.insync.replicas=3", "remote.storage.enable=true",
			"unclean.leader.election.enable=true", "message.format.version=3.0-IV1", "leader.replication.throttled.replicas="+strings.Repeat("1:2,", 8000)+"1:3",
		) {
			name, _, _ := strings.Cut(setting, "=")
			c.expect(c.configure(topicResource, "t", setting), protocol.OK)
			c.expect(c.configured(topicResource, "t", 1), []string{setting})
			c.expect(c.configure(topicResource, "t", name), protocol.OK)
			if !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
		image := cluster.Broker(1).Image()
		c.expect(image.Topic("t").Config, before)
		c.expect(c.configure(topicResource, "t", names...), protocol.OK) // as MirrorMaker does
		c.expect(cluster.Broker(1).Image().Topic("t") == image.Topic("t"), true)

		c.configure(topicResource, "t", "compression.type=lz4", "compression.lz4.level=1", "retention.ms=0")
		var d wire.DescribeTopicsResponse
		c.expect(cluster.Call(1, &wire.DescribeTopicsRequest{}, &d), nil)
		c.expect(d.Topics[0].Settings[len(coord.TopicSettings()):], "[{kafka.compression.lz4.level 1}]")
	})
}

func TestTimeBoundsHoldForBothProtocols(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create("message.timestamp.after.max.ms", "60000", "message.timestamp.before.max.ms", "60000", "validate", "header")
		f := func(skew time.Duration, accepted bool) {
			c.Helper()
			for _, codec := range []wire.Codec{wire.None, wire.Zstd} {
				builder := wire.NewBuilder(wire.BuilderOptions{Topic: cluster.Broker(1).Image().Topic("t").ID, Codec: codec})
				builder.Add(time.Now().UnixMilli(), nil, make([]byte, 4096), nil)
				builder.Add(time.Now().Add(skew).UnixMilli(), nil, nil, nil)
				buf, _ := builder.Build()
				b := wire.Batch(buf.B)
				c.sendBatch(-1, append(b.AppendKafkaHeader(nil), b[wire.HeaderSize:]...))
				code := receive[protocol.ProduceResponse](c, newest(protocol.Produce)).Topics[0].Partitions[0].Code
				c.expect(code, map[bool]protocol.Code{false: protocol.InvalidTimestamp}[accepted])
				var resp wire.ProduceResponse
				c.expect(cluster.Call(1, &wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{b}}, &resp), nil)
				c.expect(resp.Results[0].Code == wire.CodeOK, accepted)
			}
		}
		f(time.Second, true)
		f(time.Hour, false)
		f(-time.Hour, false)
		c.configure(topicResource, "t", "message.timestamp.type=LogAppendTime")
		f(time.Hour, true)
	})
}

func TestBrokerSettings(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		const throttle = "follower.replication.throttled.rate"
		c.create()
		c.expect(c.configure(brokerResource, "", "log.retention.ms=5000", throttle+"=7000"), protocol.OK)
		c.expect(c.configure(brokerResource, "1", throttle+"=1"), protocol.OK)
		c.expect(c.configured(topicResource, "t", 3), "[retention.ms=5000]")
		c.expect(c.configured(brokerResource, "", 3), []string{throttle + "=7000", "log.retention.ms=5000"})
		c.expect(c.configured(brokerResource, "1", 2), []string{throttle + "=1"})
		c.expect(admin.MoveThrottle.Rate(cluster.Broker(1).Image(), 1), 1000)
		c.expect(c.configure(brokerResource, "1", throttle), protocol.OK)
		c.expect(admin.DirThrottle.Rate(cluster.Broker(1).Image(), 1), 7000)

		c.expect(c.configure(brokerResource, "1", "log.retention.ms=1"), protocol.InvalidRequest)
		c.expect(c.configure(brokerResource, "9", throttle+"=1"), protocol.InvalidRequest)
		c.expect(c.configure(brokerResource, "", "num.io.threads=1"), protocol.InvalidRequest)
		c.expect(c.configure(brokerResource, "", "log.retention.ms=x", throttle), protocol.InvalidRequest)
		c.expect(admin.Throttle(cluster.Broker(1).Image()), 7000)
	})
}

func TestManualPlacement(t *testing.T) {
	onCluster(t, 3, func(_ *testcluster.Cluster, c *kafkaClient) {
		type on = protocol.ReplicaAssignment
		create := func(assignments ...on) protocol.Code {
			topic := protocol.NewTopic{Name: "t", Partitions: -1, Replicas: -1, Assignments: assignments}
			return call[protocol.CreateTopicsResponse](c, protocol.CreateTopics, &protocol.CreateTopicsRequest{Topics: []protocol.NewTopic{topic}}).Topics[0].Code
		}
		grow := func(brokers ...int32) protocol.Code {
			topic := protocol.TopicGrowth{Name: "t", Total: 3, Assignments: []protocol.BrokerList{{Brokers: brokers}}}
			return call[protocol.CreatePartitionsResponse](c, protocol.CreatePartitions, &protocol.CreatePartitionsRequest{Topics: []protocol.TopicGrowth{topic}}).Topics[0].Code
		}
		c.expect(create(on{Partition: 1, Brokers: []int32{1}}), protocol.InvalidReplicaAssignment)
		c.expect(create(on{Brokers: []int32{9}}), protocol.InvalidReplicaAssignment)
		c.expect(create(on{Partition: 1, Brokers: []int32{3, 1}}, on{Brokers: []int32{3, 2}}), protocol.OK)
		c.expect(grow(1), protocol.InvalidReplicaAssignment)
		c.expect(grow(2, 1), protocol.OK)
		for n, want := range []string{"[3 2]", "[3 1]", "[2 1]"} {
			c.expect(c.describe().Partitions[n].Replicas, want)
		}

		// This broker has no replica of partition 0 that it could move.
		dir := call[protocol.DescribeLogDirsResponse](c, protocol.DescribeLogDirs, &protocol.DescribeLogDirsRequest{}).Dirs[0].Path
		move := &protocol.AlterReplicaLogDirsRequest{Dirs: []protocol.LogDirMoves{{Path: dir, Topics: inTopic[int32](0)}}}
		c.expect(call[protocol.AlterReplicaLogDirsResponse](c, protocol.AlterReplicaLogDirs, move).Topics[0].Partitions[0].Code, protocol.ReplicaNotAvailable)
	})
}
