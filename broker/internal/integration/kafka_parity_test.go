package integration

import (
	"bytes"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	native "github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestRetryWithNewTimestamps(t *testing.T) {
	// build returns sequences 0 and 1 of a producer, with r as the second record.
	build := func(delay int64, r wire.Record) []byte {
		builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic, Producer: 1})
		builder.Add(1000, nil, []byte("first"), nil)
		builder.Add(1000+delay, r.Key, r.Value, r.Headers)
		buf, _ := builder.Build()
		return append(wire.Batch(buf.B).AppendKafkaHeader(nil), buf.B[wire.HeaderSize:]...)
	}
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		v := []byte("v")
		c.create()
		c.store(cluster, "r")
		c.produce(build(0, wire.Record{Value: v}), protocol.OK, 1)
		c.sendBatch(-1, build(500, wire.Record{Value: v}))
		c.sendBatch(-1, batch(2, "next"))
		c.expectAck(protocol.OK, 1)
		c.expectAck(protocol.OK, 3)

		cluster.Stop(1)
		cluster.Restart()
		time.Sleep(time.Second)
		c = dialKafka(c.T, cluster, 1)
		c.produce(build(7, wire.Record{Value: v}), protocol.OK, 1)
		for _, other := range []wire.Record{
			{Value: []byte("w")},
			{Key: v},
			{Key: []byte{}, Value: v},
			{Value: v, Headers: []wire.Header{{Key: v}}},
		} {
			c.produce(build(7, other), protocol.InvalidRecord, -1)
		}
		c.expect(c.fetch(0).HighWatermark, 4)
	})
}

// rebuilt returns the first batch of a producer, whose bytes depend on delay.
func rebuilt(delay int64) []byte {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic, Producer: 1})
	builder.Add(1000, nil, make([]byte, 4096), nil)
	builder.Add(1000+delay, nil, nil, nil)
	buf, _ := builder.Build()
	return append(wire.Batch(buf.B).AppendKafkaHeader(nil), buf.B[wire.HeaderSize:]...)
}

func TestRebuiltRetryPaysItsQuotaOnce(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.create("quota.bytes", "2048", "message.timestamp.type", "LogAppendTime")
		c.produce(rebuilt(0), protocol.OK, 0)
		time.Sleep(5 * time.Second)
		c.produce(rebuilt(1), protocol.OK, 0)
	})
}

func TestRebuiltRetryReachesANewLeader(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		leader := func() int { return int(c.describe().Partitions[0].Leader) }
		old := leader()
		dialKafka(c.T, cluster, old).produce(rebuilt(0), protocol.OK, 0)
		cluster.Stop(old)
		time.Sleep(5 * time.Second)
		c = dialKafka(c.T, cluster, old%3+1)
		c = dialKafka(c.T, cluster, leader())
		c.sendBatch(-1, rebuilt(1))
		for n := range int32(4) {
			c.sendBatch(-1, batch(2+n, "pipelined"))
		}
		for _, offset := range []int{0, 2, 3, 4, 5} {
			c.expectAck(protocol.OK, offset)
		}
		c.expect(c.fetch(0).HighWatermark, 6)
	})
}

// committer creates "t", and returns a function that commits for the group "g" without a member.
func (c *kafkaClient) committer(settings ...string) func(clientID string, offset int64) {
	id := c.create(settings...).ID
	call[protocol.FindCoordinatorResponse](c, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "g"})
	time.Sleep(time.Second)
	return func(clientID string, offset int64) {
		c.Helper()
		h := newest(protocol.OffsetCommit)
		h.ClientID = clientID
		c.send(h, &protocol.OffsetCommitRequest{Group: "g", Generation: -1, Topics: byID(id, protocol.Commit{Offset: offset})})
		c.expect(receive[protocol.OffsetCommitResponse](c, h).Topics[0].Partitions[0].Code, protocol.OK)
	}
}

func TestNegativeOffsetReadsBack(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.committer()("kafkajs", -2)
		req := &protocol.OffsetFetchRequest{Groups: []protocol.GroupOffsetsQuery{{Group: "g"}}}
		c.expect(call[protocol.OffsetFetchResponse](c, protocol.OffsetFetch, req).Groups[0].Topics[0].Partitions[0].Offset, -2)

		var fetched wire.OffsetFetchResponse // the native protocol has only -1
		c.expect(cluster.Call(1, &wire.OffsetFetchRequest{Group: "g"}, &fetched), nil)
		c.expect(fetched.Offsets[0].Offset, -1)
		commit := &wire.OffsetCommitRequest{
			Group: "g", Offsets: []wire.GroupOffset{{ID: fetched.Offsets[0].ID, Offset: -2}},
		}
		c.expect(wire.CodeOf(cluster.Call(1, commit, new(wire.OffsetCommitResponse))), wire.CodeInvalidRequest)
		staged := &wire.TxnOffsetCommitRequest{Member: commit.GroupMember, Offsets: commit.Offsets}
		err := cluster.Call(1, staged, new(wire.TxnOffsetCommitResponse))
		c.expect(err, wire.Errorf(wire.CodeInvalidRequest, "offset -2 is negative"))
	})
}

func TestRoutineCommitsAreCountedAndSeeksRecorded(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		records := func(action string) int {
			time.Sleep(2 * time.Second)
			var trail wire.ReadAuditResponse
			c.expect(cluster.Call(1, &wire.ReadAuditRequest{From: -1}, &trail), nil)
			return bytes.Count(trail.Lines, []byte(action))
		}
		commit := c.committer()
		for n := range int64(20) {
			commit("consumer", n/2)
		}
		c.expect(records("group.seek"), 0)
		if n := records("group.commit"); n < 1 || n > 2 {
			c.Errorf("got %d records for the commits of one second, want 1 or 2", n)
		}
		commit("consumer", 3)
		c.expect(records(`"outcome":"requested"`), 1)
		commit("adminclient-1", 50)
		c.expect(records(`"outcome":"requested"`), 2)
		call[protocol.DescribeGroupsResponse](c, protocol.DescribeGroups, &protocol.DescribeGroupsRequest{})
		commit("tool", 60)
		c.expect(records(`"outcome":"requested"`), 3)
	}, func(c *broker.Config, _ *broker.Env) { c.Audit = true })
}

func TestInternalNamesAreReserved(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		for _, name := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state"} {
			find := &protocol.MetadataRequest{Topics: []protocol.MetadataQuery{{Name: name}}, AutoCreate: 1}
			c.expect(call[protocol.MetadataResponse](c, protocol.Metadata, find).Topics[0].Code, protocol.UnknownTopicOrPartition)
			create := &protocol.CreateTopicsRequest{Topics: []protocol.NewTopic{{Name: name, Partitions: 1, Replicas: 1}}}
			c.expect(call[protocol.CreateTopicsResponse](c, protocol.CreateTopics, create).Topics[0].Code, protocol.InvalidTopic)
		}
	}, func(c *broker.Config, _ *broker.Env) { c.KafkaAutoCreate = true })
}

// An earlier release could create the topic; here a restore does.
func TestExistingTopicWithAReservedNameIsReadable(t *testing.T) {
	const name, url = "__consumer_offsets", "file:///backups"
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.produce(batch(0, "v"), protocol.OK, 0)
		admin, err := native.New(native.Options{Servers: cluster.Addrs(), Dialer: cluster.Net})
		c.expect(err, nil)
		defer admin.Close()
		backups := admin.Operator().Backups()
		wait := func(job native.BackupJob, err error) {
			c.expect(err, nil)
			_, err = backups.Wait(c.Context(), job, nil)
			c.expect(err, nil)
		}
		wait(backups.Create(c.Context(), url, native.BackupOptions{}))
		wait(backups.Restore(c.Context(), url, native.BackupRestoreOptions{Topics: map[string]string{"t": name}}))

		find := &protocol.MetadataRequest{Topics: []protocol.MetadataQuery{{Name: name}}}
		c.expect(call[protocol.MetadataResponse](c, protocol.Metadata, find).Topics[0].Code, protocol.OK)
		req := fetchFrom(0)
		req.Topics[0].Name = name
		want := len(batch(0, "v")) + wire.KafkaHeaderSize // the restore's fork comes as an empty batch
		c.expect(c.fetchIn(kafkaGo, req).Topics[0].Partitions[0].Records, want)
	}, func(c *broker.Config, env *broker.Env) { c.BackupRoot, env.TierFS = "file:///", vfs.NewMemFS(1) })
}

func TestSettingsOfKafka44(t *testing.T) {
	settings := []string{
		"errors.deadletterqueue.group.enable=true", "max.decompressed.message.bytes=1000",
		"remote.copy.lag.bytes=0", "remote.copy.lag.ms=-1",
	}
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.expect(c.configure(topicResource, "t", settings...), protocol.OK)
		c.expect(c.configured(topicResource, "t", 1), settings)
		c.expect(c.configure(topicResource, "t", "remote.copy.lag.ms=-2"), protocol.InvalidConfig)
	})
}

func TestValidationReturnsTheSettings(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		topic := protocol.NewTopic{Name: "t", Partitions: 1, Replicas: -1}
		topic.Configs = []protocol.Config{{Name: "retention.ms", Value: new("5000")}}
		req := &protocol.CreateTopicsRequest{Topics: []protocol.NewTopic{topic}, ValidateOnly: true}
		got := call[protocol.CreateTopicsResponse](c, protocol.CreateTopics, req).Topics[0]
		want := c.create("retention.ms", "5000")
		want.ID = [16]byte{}
		c.expect(got, want)
	})
}

func (c *kafkaClient) listOffset(when int64) protocol.OffsetResult {
	req := &protocol.ListOffsetsRequest{Topics: inTopic(protocol.OffsetQuery{LeaderEpoch: -1, Time: when})}
	return call[protocol.ListOffsetsResponse](c, protocol.ListOffsets, req).Topics[0].Partitions[0]
}

func TestListOffsetsGivesTheRecordsEpoch(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		const earliest, greatest = -2, -3
		c.create()
		c.expect(c.listOffset(earliest).LeaderEpoch, -1)
		c.produce(batch(0, "v"), protocol.OK, 0)
		for _, when := range []int64{earliest, greatest, 1000} {
			c.expect(c.listOffset(when).LeaderEpoch, c.describe().Partitions[0].LeaderEpoch)
		}
	})
}

func TestRequestLargerThanAnyPooledBuffer(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.create()
		large := protocol.ProducePartition{Records: make([]byte, mem.MaxBuf)}
		small := protocol.ProducePartition{Records: batch(0, "v")}
		req := &protocol.ProduceRequest{Acks: -1, Topics: inTopic(large, small)}
		got := call[protocol.ProduceResponse](c, protocol.Produce, req).Topics[0].Partitions
		c.expect(got[0].Code, protocol.MessageTooLarge)
		c.expect(got[1].Code, protocol.OK)
	}, func(c *broker.Config, _ *broker.Env) { c.Memory = 1 << 30 })
}
