package integration

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

// A growthRig has a topic "t" with one partition, and a connection to the coordinator of the group "g".
type growthRig struct {
	*kafkaClient
	cluster     *testcluster.Cluster
	admin       *client.Client
	coordinator int
}

func withGrowthRig(t *testing.T, f func(*growthRig)) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		r := &growthRig{kafkaClient: c, cluster: cluster, admin: must(client.New(client.Options{Servers: cluster.Addrs(), Dialer: cluster.Net}))}
		defer r.admin.Close()
		c.create()
		c.firstHeartbeat("")
		r.connect()
		f(r)
	})
}

func (r *growthRig) connect() {
	time.Sleep(10 * time.Second)
	offsets := r.cluster.Broker(r.coordinator%3 + 1).Image().TopicByID(coord.GroupsTopic)
	r.coordinator = int(offsets.States[wire.ShardOf("g", len(offsets.States))].Leader)
	r.kafkaClient = dialKafka(r.T, r.cluster, r.coordinator)
}

func (r *growthRig) grow(total int32) {
	r.expect(r.admin.AddPartitions(r.Context(), "t", total, false), nil)
}

// starts returns the offsets that a Kafka consumer gets. With -1 it follows auto.offset.reset.
func (r *growthRig) starts(partitions ...int32) string {
	req := &protocol.OffsetFetchRequest{Groups: []protocol.GroupOffsetsQuery{{Group: "g", Topics: byID(r.describe().ID, partitions...)}}}
	var offsets []int64
	for _, p := range call[protocol.OffsetFetchResponse](r.kafkaClient, protocol.OffsetFetch, req).Groups[0].Topics[0].Partitions {
		r.expect(p.Code, protocol.OK)
		offsets = append(offsets, p.Offset)
	}
	return fmt.Sprint(offsets)
}

func (r *growthRig) commitAlone(offset int64) {
	req := &protocol.OffsetCommitRequest{Group: "g", Generation: -1, Topics: byID(r.describe().ID, protocol.Commit{Offset: offset, LeaderEpoch: -1})}
	r.expect(call[protocol.OffsetCommitResponse](r.kafkaClient, protocol.OffsetCommit, req).Topics[0].Partitions[0].Code, protocol.OK)
}

func (r *growthRig) joinClassic(partitions ...int32) {
	subscription := protocol.Marshal(&protocol.ConsumerSubscription{Topics: []string{"t"}}, protocol.Format{})
	j := call[protocol.JoinGroupResponse](r.kafkaClient, protocol.JoinGroup, &protocol.JoinGroupRequest{
		Group: "g", Instance: "pod", SessionTimeoutMillis: 600_000, ProtocolType: "consumer",
		Protocols: []protocol.GroupProtocol{{Name: "range", Metadata: subscription}},
	})
	assignment := protocol.Marshal(&protocol.ConsumerAssignment{Topics: inTopic(partitions...)}, protocol.Format{})
	sync := &protocol.SyncGroupRequest{Group: "g", Member: j.Member, Instance: "pod", Generation: j.Generation,
		Assignments: []protocol.MemberAssignment{{Member: j.Member, Assignment: assignment}}}
	r.expect(call[protocol.SyncGroupResponse](r.kafkaClient, protocol.SyncGroup, sync).Code, protocol.OK)
}

func (r *growthRig) joinConsumer() {
	req := r.firstHeartbeat("t")
	r.heartbeat(req, protocol.OK)
	req.Pattern = nil
	r.heartbeat(req, protocol.OK)
	r.heartbeat(req, protocol.OK)
}

func (r *growthRig) joinNative() {
	req := &wire.JoinGroupRequest{Group: "g", Member: "m", Topics: []string{"t"}, SessionMillis: 600_000}
	r.expect(r.cluster.Call(r.coordinator, req, req.API().NewResponse()), nil)
	time.Sleep(time.Second) // for its assignment
}

// growUnseen adds a partition while the group has no coordinator that could store anything.
func (r *growthRig) growUnseen() {
	old := r.coordinator
	r.cluster.Kill(old)
	admin := r.cluster.Broker(old%3 + 1)
	id := admin.Image().Topic("t").ID
	r.cluster.Await("the topic has grown", func() bool {
		for _, n := range []int{old%3 + 1, (old+1)%3 + 1} {
			if submitCommand(r.cluster.Broker(n), coord.AddPartitions{ID: id, Total: 2}) == nil {
				return true
			}
		}
		return false
	})
	r.connect()
}

func TestGroupsStartAnAddedPartitionAtZero(t *testing.T) {
	f := func(name string, read func(*growthRig), want string) {
		t.Run(name, func(t *testing.T) {
			withGrowthRig(t, func(r *growthRig) {
				read(r)
				r.grow(2)
				r.expect(r.starts(0, 1), want)
				r.cluster.Kill(r.coordinator)
				r.connect()
				r.expect(r.starts(0, 1), want)
			})
		})
		t.Run(name+", during a failover", func(t *testing.T) {
			withGrowthRig(t, func(r *growthRig) {
				read(r)
				r.growUnseen()
				r.expect(r.starts(0, 1), want)
			})
		})
	}

	f("stopped", func(r *growthRig) { r.commitAlone(5) }, "[5 0]")
	// These have never committed, as librdkafka does not before its first record.
	f("classic", func(r *growthRig) { r.joinClassic(0) }, "[-1 0]")
	f("consumer", (*growthRig).joinConsumer, "[-1 0]")
	f("native", (*growthRig).joinNative, "[-1 0]")
}

func TestLaterGroupsChooseTheirStart(t *testing.T) {
	f := func(name string, read func(*growthRig), want string) {
		t.Run(name, func(t *testing.T) {
			withGrowthRig(t, func(r *growthRig) {
				r.grow(2)
				time.Sleep(time.Second)
				read(r)
				r.cluster.Kill(r.coordinator)
				r.connect()
				r.cluster.Restart()
				r.connect()
				r.grow(3)
				r.expect(r.starts(0, 1, 2), want)
			})
		})
	}

	f("stopped", func(r *growthRig) { r.commitAlone(5) }, "[5 -1 0]")
	f("classic", func(r *growthRig) { r.joinClassic(0, 1) }, "[-1 -1 0]")
	f("no reader", func(*growthRig) {}, "[-1 -1 -1]")
}
