package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
)

// Kafka 4.3.1 responds as these tests expect, except where a comment says otherwise.

// The types of acknowledgements.
const ackGap, ackAccept, ackRelease, ackReject, ackRenew = 0, 1, 2, 3, 4

// A shareMember is a member of the share group "g", which reads partition 0 of "t".
type shareMember struct {
	*kafkaClient
	id    string
	topic [16]byte
	epoch int32 // of its session
}

// newShareGroup fills "t" with records, and returns a member that starts at the first.
func newShareGroup(cluster *testcluster.Cluster, c *kafkaClient, records int, settings ...string) *shareMember {
	c.create()
	for i := range records {
		c.produce(batch(int32(i), "v"), protocol.OK, i)
	}
	c.expect(c.configure(32, "g", append(settings, "share.auto.offset.reset=earliest")...), protocol.OK)
	c.firstHeartbeat("")
	return joinShareGroup(cluster, c, "a")
}

func joinShareGroup(cluster *testcluster.Cluster, c *kafkaClient, id string) *shareMember {
	c.Helper()
	resp := c.shareHeartbeat(id, 0, "t")
	c.expect(resp.Code, protocol.OK)
	return &shareMember{kafkaClient: dialKafka(c.T, cluster, 1), id: id, topic: resp.Assignment.Topics[0].ID}
}

func (c *kafkaClient) shareHeartbeat(member string, epoch int32, topics ...string) *protocol.ConsumerGroupHeartbeatResponse {
	req := &protocol.ShareGroupHeartbeatRequest{Group: "g", Member: member, Epoch: epoch, Topics: topics}
	return call[protocol.ConsumerGroupHeartbeatResponse](c, protocol.ShareGroupHeartbeat, req)
}

func ackOf(first, last int64, types ...int8) protocol.AcknowledgementBatch {
	return protocol.AcknowledgementBatch{First: first, Last: last, Types: types}
}

func (m *shareMember) topics(acks []protocol.AcknowledgementBatch) []protocol.ShareTopic[protocol.ShareAcknowledgements] {
	return []protocol.ShareTopic[protocol.ShareAcknowledgements]{{ID: m.topic, Partitions: []protocol.ShareAcknowledgements{{Batches: acks}}}}
}

func (m *shareMember) request(epoch int32, acks ...protocol.AcknowledgementBatch) *protocol.ShareFetchRequest {
	return &protocol.ShareFetchRequest{Group: "g", Member: m.id, SessionEpoch: epoch, MaxWaitMillis: 200, MaxBytes: 1 << 20, MaxRecords: 10, Topics: m.topics(acks)}
}

// outcome returns the first error code of a fetch, and each acquired offset with its delivery count.
func (m *shareMember) outcome(req *protocol.ShareFetchRequest) (code protocol.Code, acquired string) {
	resp := call[protocol.ShareFetchResponse](m.kafkaClient, protocol.ShareFetch, req)
	if resp.Code != protocol.OK {
		return resp.Code, ""
	}
	m.epoch = req.SessionEpoch + 1
	var records []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			code = max(code, p.Code, p.AckCode)
			for _, a := range p.Acquired {
				for offset := a.First; offset <= a.Last; offset++ {
					records = append(records, fmt.Sprintf("%dx%d", offset, a.Deliveries))
				}
			}
		}
	}
	return code, strings.Join(records, " ")
}

func (m *shareMember) gets(want string, acks ...protocol.AcknowledgementBatch) {
	m.Helper()
	code, acquired := m.outcome(m.request(m.epoch, acks...))
	m.expect(code, protocol.OK)
	m.expect(acquired, want)
}

// getsAfterSeek allows one empty fetch, in which the leader finds that its state is outdated.
func (m *shareMember) getsAfterSeek(want string) {
	m.Helper()
	if _, acquired := m.outcome(m.request(m.epoch)); acquired == "" {
		m.gets(want)
	} else {
		m.expect(acquired, want)
	}
}

func (m *shareMember) fetchFails(req *protocol.ShareFetchRequest, want protocol.Code) {
	m.Helper()
	code, _ := m.outcome(req)
	m.expect(code, want)
}

// acknowledgeIn returns the code of the request, or else that of its partition.
func (m *shareMember) acknowledgeIn(epoch int32, renews bool, acks ...protocol.AcknowledgementBatch) protocol.Code {
	req := &protocol.ShareAcknowledgeRequest{Group: "g", Member: m.id, SessionEpoch: epoch, Renews: renews, Topics: m.topics(acks)}
	resp := call[protocol.ShareAcknowledgeResponse](m.kafkaClient, protocol.ShareAcknowledge, req)
	if resp.Code != protocol.OK {
		return resp.Code
	}
	m.epoch = epoch + 1
	return resp.Topics[0].Partitions[0].Code
}

func (m *shareMember) acknowledges(want protocol.Code, acks ...protocol.AcknowledgementBatch) {
	m.Helper()
	m.expect(m.acknowledgeIn(m.epoch, false, acks...), want)
}

// shareOffsets returns the start and the lag of each partition.
func (c *kafkaClient) shareOffsets(topics ...protocol.Topic[int32]) (all []string) {
	c.Helper()
	req := &protocol.DescribeShareOffsetsRequest{Groups: []protocol.ShareOffsetsQuery{{Group: "g", Topics: topics}}}
	g := call[protocol.DescribeShareOffsetsResponse](c, protocol.DescribeShareGroupOffsets, req).Groups[0]
	c.expect(g.Code, protocol.OK)
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			c.expect(p.Code, protocol.OK)
			all = append(all, fmt.Sprintf("%s/%d start %d lag %d", t.Name, p.Partition, p.Start, p.Lag))
		}
	}
	return all
}

func (c *kafkaClient) alterShareOffset(partition int32, offset int64) protocol.Code {
	req := &protocol.AlterShareOffsetsRequest{Group: "g", Topics: inTopic(protocol.ShareStart{Partition: partition, Offset: offset})}
	resp := call[protocol.AlterShareOffsetsResponse](c, protocol.AlterShareGroupOffsets, req)
	if resp.Code != protocol.OK {
		return resp.Code
	}
	return resp.Topics[0].Partitions[0].Code
}

func (c *kafkaClient) deleteShareOffsets(topic string) protocol.Code {
	req := &protocol.DeleteShareOffsetsRequest{Group: "g", Topics: []protocol.ShareTopicName{{Name: topic}}}
	resp := call[protocol.DeleteShareOffsetsResponse](c, protocol.DeleteShareGroupOffsets, req)
	if resp.Code != protocol.OK {
		return resp.Code
	}
	return resp.Topics[0].Code
}

func (c *kafkaClient) describeShareGroup() protocol.ShareGroup {
	return call[protocol.ShareGroupDescribeResponse](c, protocol.ShareGroupDescribe, &protocol.ConsumerGroupDescribeRequest{Groups: []string{"g"}}).Groups[0]
}

func TestShareSessionEpochs(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		a := newShareGroup(cluster, c, 3)
		for _, epoch := range []int32{1, -1} {
			a.fetchFails(a.request(epoch), protocol.ShareSessionNotFound)
			a.expect(a.acknowledgeIn(epoch, false), protocol.ShareSessionNotFound)
		}
		a.expect(a.acknowledgeIn(0, false), protocol.InvalidShareSessionEpoch)
		a.fetchFails(a.request(0, ackOf(0, 0, ackAccept)), protocol.InvalidRequest)
		a.gets("0x1 1x1 2x1")
		for _, epoch := range []int32{5, -2} {
			a.fetchFails(a.request(epoch), protocol.InvalidShareSessionEpoch)
		}
		a.gets("")

		b := joinShareGroup(cluster, c, "b")
		b.gets("")
		a.expect(a.acknowledgeIn(-1, false, ackOf(0, 0, ackAccept)), protocol.OK)
		a.fetchFails(a.request(1), protocol.ShareSessionNotFound)
		b.gets("1x2 2x2")
		b.conn.Close()
		a.gets("1x3 2x3")
		a.fetchFails(a.request(-1, ackOf(1, 2, ackAccept)), protocol.OK)
		c.expect(c.shareOffsets(), "[t/0 start 3 lag 0]")
	})
}

func TestInvalidShareAcknowledgements(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		a := newShareGroup(cluster, c, 3, "share.renew.acknowledge.enable=false")
		a.gets("0x1 1x1 2x1")
		a.acknowledges(protocol.InvalidRequest, ackOf(1, 0, ackAccept))
		a.acknowledges(protocol.InvalidRequest, ackOf(0, 1, ackAccept), ackOf(1, 2, ackAccept))
		a.acknowledges(protocol.InvalidRequest, ackOf(0, 0))
		a.acknowledges(protocol.InvalidRequest, ackOf(0, 2, ackAccept, ackAccept))
		a.acknowledges(protocol.InvalidRequest, ackOf(0, 0, 9))
		a.acknowledges(protocol.InvalidRequest, ackOf(0, 0, ackRenew))
		a.expect(a.acknowledgeIn(a.epoch, true, ackOf(0, 0, ackRenew)), protocol.InvalidRecordState)
		b := joinShareGroup(cluster, c, "b")
		b.gets("")
		b.acknowledges(protocol.InvalidRecordState, ackOf(0, 0, ackAccept))
		a.acknowledges(protocol.InvalidRecordState, ackOf(0, 0, ackAccept), ackOf(9, 9, ackAccept)) // Kafka: INVALID_REQUEST
		c.expect(c.shareOffsets(), "[t/0 start 0 lag 3]")

		a.acknowledges(protocol.OK, ackOf(0, 0, ackAccept), ackOf(2, 2, ackAccept))
		a.acknowledges(protocol.InvalidRecordState, ackOf(0, 0, ackAccept)) // Kafka ignores offsets below the start
		c.expect(c.shareOffsets(), "[t/0 start 1 lag 1]")
		a.gets("1x2", ackOf(1, 1, ackGap)) // Kafka drops the record
	})
}

func TestShareDeliveryCounts(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		a := newShareGroup(cluster, c, 3, "share.record.lock.duration.ms=2000", "share.delivery.count.limit=3")
		a.gets("0x1 1x1 2x1")
		a.acknowledges(protocol.OK, ackOf(2, 2, ackReject))
		time.Sleep(1500 * time.Millisecond)
		renewal := a.request(a.epoch, ackOf(1, 1, ackRenew))
		renewal.Renews = true
		a.fetchFails(renewal, protocol.InvalidRequest) // it also asks for records
		a.expect(a.acknowledgeIn(a.epoch, true, ackOf(1, 1, ackRenew)), protocol.OK)
		time.Sleep(1500 * time.Millisecond)
		a.acknowledges(protocol.InvalidRecordState, ackOf(0, 0, ackAccept))
		a.acknowledges(protocol.OK, ackOf(1, 1, ackAccept))
		a.gets("0x2")
		a.gets("0x3", ackOf(0, 0, ackRelease))
		a.gets("", ackOf(0, 0, ackRelease))
		time.Sleep(5 * time.Second)
		c.expect(c.shareOffsets(), "[t/0 start 3 lag 0]")
	})
}

// Kafka also acquires the offsets of markers, and of aborted records, for the client to skip.
func TestShareIsolationLevels(t *testing.T) {
	f := func(level, whileOpen, afterCommit string) {
		onCluster(t, 1, func(cluster *testcluster.Cluster, plain *kafkaClient) {
			a := newShareGroup(cluster, plain, 0, "share.isolation.level="+level)
			c := newTxnClient(plain)
			for i, commit := range []bool{false, true} {
				c.begin()
				c.write(2 * i)
				c.end(commit)
				time.Sleep(time.Second)
			}
			c.begin()
			c.write(4)
			a.gets(whileOpen)
			c.end(true)
			a.gets(afterCommit)
		})
	}
	f("read_committed", "2x1", "4x1")
	f("read_uncommitted", "0x1 2x1 4x1", "")
}

func TestShareGroupOffsets(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		a := newShareGroup(cluster, c, 3)
		c.expect(c.shareOffsets(), "[t/0 start -1 lag -1]")
		c.expect(c.shareOffsets(protocol.Topic[int32]{Name: "absent", Partitions: []int32{5}}), "[absent/5 start -1 lag -1]")
		a.gets("0x1 1x1 2x1")
		c.expect(c.alterShareOffset(0, 2), protocol.NonEmptyGroup)
		c.expect(c.deleteShareOffsets("t"), protocol.NonEmptyGroup)
		a.expect(a.acknowledgeIn(-1, false), protocol.OK)
		c.expect(c.shareHeartbeat("a", -1).Epoch, -1)

		c.expect(c.alterShareOffset(7, 2), protocol.UnknownTopicOrPartition)
		c.expect(c.alterShareOffset(0, 2), protocol.OK)
		c.expect(c.shareOffsets(inTopic[int32](0)...), "[t/0 start 2 lag 1]")
		joinShareGroup(cluster, c, "b").getsAfterSeek("2x1")
		c.shareHeartbeat("b", -1)
		c.expect(c.deleteShareOffsets("absent"), protocol.UnknownTopicOrPartition)
		c.expect(c.deleteShareOffsets("t"), protocol.OK)
		c.expect(c.deleteShareOffsets("t"), protocol.UnknownTopicOrPartition)
		c.expect(c.shareOffsets(), "[]")
		joinShareGroup(cluster, c, "c").getsAfterSeek("0x1 1x1 2x1")
	})
}

func TestShareGroupIsHiddenFromConsumerAPIs(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		a := newShareGroup(cluster, c, 1)
		a.gets("0x1")
		for _, state := range []string{"Stable", "Empty"} {
			c.expect(c.describeShareGroup().State, state)
			listed := call[protocol.ListGroupsResponse](c, protocol.ListGroups, &protocol.ListGroupsRequest{Types: []string{"Share"}})
			c.expect(listed.Groups, []protocol.ListedGroup{{Group: "g", ProtocolType: "share", State: state, Type: "share"}})
			described := call[protocol.DescribeGroupsResponse](c, protocol.DescribeGroups, &protocol.DescribeGroupsRequest{Groups: []string{"g"}})
			c.expect(described.Groups[0].Code, protocol.GroupIDNotFound)
			commit := &protocol.OffsetCommitRequest{Group: "g", Generation: -1, Topics: byID(a.topic, protocol.Commit{})}
			c.expect(call[protocol.OffsetCommitResponse](c, protocol.OffsetCommit, commit).Topics[0].Partitions[0].Code, protocol.GroupIDNotFound)
			fetch := &protocol.OffsetFetchRequest{Groups: []protocol.GroupOffsetsQuery{{Group: "g", Topics: byID[int32](a.topic, 0)}}}
			fetched := call[protocol.OffsetFetchResponse](c, protocol.OffsetFetch, fetch).Groups[0].Topics[0].Partitions[0]
			c.expect(fetched, protocol.Committed{Offset: -1, LeaderEpoch: -1})
			deleted := call[protocol.OffsetDeleteResponse](c, protocol.OffsetDelete, &protocol.OffsetDeleteRequest{Group: "g", Topics: inTopic[int32](0)})
			c.expect(deleted.Code, protocol.GroupIDNotFound)
			c.heartbeat(c.firstHeartbeat("t"), protocol.GroupIDNotFound)
			c.shareHeartbeat("a", -1)
		}
		deleted := call[protocol.DeleteGroupsResponse](c, protocol.DeleteGroups, &protocol.DeleteGroupsRequest{Groups: []string{"g"}})
		c.expect(deleted.Results[0].Code, protocol.OK)

		for range 2 { // absent, and then a consumer group
			c.expect(c.describeShareGroup().Code, protocol.GroupIDNotFound)
			c.expect(c.shareOffsets(), "[]")
			c.expect(c.deleteShareOffsets("t"), protocol.GroupIDNotFound)
			c.heartbeat(c.firstHeartbeat("t"), protocol.OK)
		}
		c.expect(c.shareHeartbeat("a", 0, "t").Code, protocol.GroupIDNotFound)
		c.expect(c.alterShareOffset(0, 0), protocol.GroupIDNotFound)
	})
}
