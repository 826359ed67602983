package integration

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	native "github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A workQueue is the share group "g" on the one partition of topic "t".
type workQueue struct {
	*kafkaClient
	cluster *testcluster.Cluster
	admin   *native.Client
	topicID [16]byte
	user    string // of the workers, if there are logins
}

func newWorkQueue(cluster *testcluster.Cluster, c *kafkaClient, login *wire.Credentials, settings ...string) *workQueue {
	admin, err := native.New(native.Options{Servers: cluster.Addrs(), Dialer: cluster.Net, Credentials: login})
	c.expect(err, nil)
	c.Cleanup(func() { admin.Close() })
	c.create()
	const groupResource = 32
	c.expect(c.configure(groupResource, "g", append(settings, "share.auto.offset.reset=earliest")...), protocol.OK)
	return &workQueue{kafkaClient: c, cluster: cluster, admin: admin, topicID: c.describe().ID}
}

// put writes records, given as "key=value", in one compressed batch.
func (q *workQueue) put(records ...string) {
	p, err := q.admin.NewProducer(native.ProducerOptions{Codec: wire.Zstd, Linger: time.Second})
	q.expect(err, nil)
	for _, r := range records {
		key, value, _ := strings.Cut(r, "=")
		q.expect(p.ProduceAsync(q.Context(), native.Record{Topic: "t", Key: []byte(key), Value: []byte(value)}, nil), nil)
	}
	q.expect(p.Flush(q.Context()), nil)
	p.Close()
}

func (q *workQueue) letters() (all []string) {
	for l, err := range q.admin.DeadLetters(q.Context(), "g") {
		q.expect(err, nil)
		all = append(all, fmt.Sprintf("%s/%d %s=%s after %d and %d redrives: %s", l.Topic, l.Offset, l.Key, l.Value, l.Attempt, l.Redrives, l.Reason))
	}
	return all
}

func (q *workQueue) reports(kind string) bool {
	h, err := q.admin.Health(q.Context())
	q.expect(err, nil)
	return slices.ContainsFunc(h.Findings, func(f wire.Finding) bool { return f.Kind == kind })
}

// A queueWorker is a member with a session on the partition's leader.
type queueWorker struct {
	*kafkaClient
	q     *workQueue
	name  string
	epoch int32
}

func (q *workQueue) connect(node int32) *kafkaClient {
	c := dialKafka(q.T, q.cluster, int(node))
	if q.user != "" {
		c.logInAs(q.user)
	}
	return c
}

func (q *workQueue) worker(name string) *queueWorker {
	q.cluster.Await("the member has joined", func() bool {
		found := call[protocol.FindCoordinatorResponse](q.kafkaClient, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "g"})
		join := &protocol.ShareGroupHeartbeatRequest{Group: "g", Member: name, Topics: []string{"t"}}
		return found.Code == protocol.OK &&
			call[protocol.ConsumerGroupHeartbeatResponse](q.connect(found.Node), protocol.ShareGroupHeartbeat, join).Code == protocol.OK
	})
	return &queueWorker{kafkaClient: q.connect(q.describe().Partitions[0].Leader), q: q, name: name}
}

func (w *queueWorker) topics(batches ...protocol.AcknowledgementBatch) []protocol.ShareTopic[protocol.ShareAcknowledgements] {
	return []protocol.ShareTopic[protocol.ShareAcknowledgements]{{ID: w.q.topicID, Partitions: []protocol.ShareAcknowledgements{{Batches: batches}}}}
}

func (w *queueWorker) ask(records int32) {
	w.send(newest(protocol.ShareFetch), &protocol.ShareFetchRequest{
		Group: "g", Member: w.name, SessionEpoch: w.epoch, MaxWaitMillis: 3000, MaxBytes: 1 << 20, MaxRecords: records, Topics: w.topics(),
	})
	w.epoch++
}

// take returns the records of a fetch as "offset:key=value", or else its error code.
func (w *queueWorker) take(records int32) string {
	w.Helper()
	w.ask(records)
	frame, err := w.readFrame()
	w.expect(err, nil)
	w.received++
	resp := new(protocol.ShareFetchResponse)
	w.expect(protocol.Decode(frame[5:], resp, newest(protocol.ShareFetch).Format()), nil)
	if resp.Code != protocol.OK {
		return fmt.Sprint(resp.Code)
	}
	result := resp.Topics[0].Partitions[0]
	if result.Code != protocol.OK {
		return fmt.Sprint(result.Code) + result.Message
	}
	const acquiredBytes, trailerBytes = 19, 5
	end := len(frame) - len(result.Acquired)*acquiredBytes - trailerBytes
	var got []string
	for data := frame[end-int(result.Records) : end]; len(data) > 0; {
		size := 12 + int(binary.BigEndian.Uint32(data[8:]))
		buf, decoder := append(make([]byte, wire.HeaderSize-wire.KafkaHeaderSize), data[:size]...), new(wire.Decoder)
		b, err := wire.FromKafkaLog(buf, wire.PartitionID{Topic: wire.FirstUserTopic}, wire.NoProducer, decoder)
		w.expect(err, nil)
		b.Stamp(wire.Offset(binary.BigEndian.Uint64(data)), 0, 0, false)
		w.expect(b.Records(decoder, func(r *wire.Record) error {
			got = append(got, fmt.Sprintf("%d:%s=%.10s", r.Offset, r.Key, r.Value))
			return nil
		}), nil)
		data = data[size:]
	}
	return strings.Join(got, " ")
}

func (w *queueWorker) settle(ackType int8, first, last int64) {
	w.Helper()
	req := &protocol.ShareAcknowledgeRequest{Group: "g", Member: w.name, SessionEpoch: w.epoch,
		Topics: w.topics(protocol.AcknowledgementBatch{First: first, Last: last, Types: []int8{ackType}})}
	w.epoch++
	resp := call[protocol.ShareAcknowledgeResponse](w.kafkaClient, protocol.ShareAcknowledge, req)
	w.expect(resp.Code, protocol.OK)
	w.expect(resp.Topics[0].Partitions[0].Code, protocol.OK)
}

func TestRedrivenLettersOutliveTheirOriginals(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=key", "share.delivery.count.limit=1")
		q.put("a=1", "b=1", "a=2", "a=3")
		w := q.worker("one")
		w.expect(w.take(9), "0:a=1 1:b=1")
		w.settle(queue.Reject, 0, 0)
		w.settle(queue.Release, 1, 1)
		w.expect(w.take(9), "2:a=2")
		time.Sleep(3 * time.Second)
		q.expect(q.letters(), []string{
			"t/0 a=1 after 1 and 0 redrives: rejected by the consumer",
			"t/1 b=1 after 1 and 0 redrives: delivery limit reached: delivery 1 was released",
		})

		_, err := q.admin.Trim(q.Context(), "t", 0, 2)
		q.expect(err, nil)
		result, err := q.admin.Redrive(q.Context(), "g", native.RedriveOptions{})
		q.expect(fmt.Sprint(result.Moved, err), "2 <nil>")
		other := q.worker("two")
		other.expect(other.take(9), "1:b=1") // a=1 waits while a=2 is being worked on
		other.settle(queue.Reject, 1, 1)
		w.settle(queue.Accept, 2, 2)
		other.expect(other.take(9), "0:a=1")
		w.expect(w.take(9), "") // and a=3 waits for a=1
		other.settle(queue.Accept, 0, 0)
		w.expect(w.take(9), "3:a=3")

		time.Sleep(3 * time.Second)
		q.expect(q.letters(), []string{"t/1 b=1 after 1 and 1 redrives: rejected by the consumer"})
		start, err := q.admin.Offset(q.Context(), wire.RetryTopic("g", "t"), 0, native.Start())
		q.expect(fmt.Sprint(start.Offset, err), "3 <nil>") // two letters and their marker
	})
}

func TestLettersWaitForTheirTopicAndNeedNoMember(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil)
		small := []wire.Setting{{Key: "max.batch.bytes", Value: "1KiB"}}
		_, err := q.admin.CreateTopic(q.Context(), native.TopicSpec{Name: "_dlq.g", Partitions: 1, Settings: small})
		q.expect(err, nil)
		q.put("a=" + strings.Repeat("x", 2000))
		w := q.worker("one")
		w.take(9)
		w.settle(queue.Reject, 0, 0)
		time.Sleep(15 * time.Second)
		q.expect(q.reports("dead_letters_stuck"), true)
		q.expect(isProblem(must(q.admin.Health(q.Context())).Findings, "dead_letters_stuck"), false)

		cluster.Kill(int(q.describe().Partitions[0].Leader))
		time.Sleep(5 * time.Second)
		q.expect(q.admin.AlterTopic(q.Context(), "_dlq.g", native.TopicChange{Unset: []string{"max.batch.bytes"}}), nil)
		time.Sleep(15 * time.Second)
		q.expect(len(q.letters()), 1)
		q.expect(q.reports("dead_letters_stuck"), false)
	})
}

func TestLettersThatDoNotFitOneBatch(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil)
		small := []wire.Setting{{Key: "max.batch.bytes", Value: "1KiB"}}
		_, err := q.admin.CreateTopic(q.Context(), native.TopicSpec{Name: "_dlq.g", Partitions: 1, Settings: small})
		q.expect(err, nil)
		q.expect(q.admin.AlterTopic(q.Context(), "t", native.TopicChange{Set: settingsFrom("time.max.ahead=none")}), nil)
		for i, at := range []int64{-1, math.MaxInt64} { // their distance overflows
			builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic})
			builder.Add(at, nil, nil, nil)
			buf, _ := builder.Build()
			c.produce(append(wire.Batch(buf.B).AppendKafkaHeader(nil), buf.B[wire.HeaderSize:]...), protocol.OK, i)
		}
		q.put(slices.Repeat([]string{"a=1"}, 48)...)
		w := q.worker("one")
		w.expect(len(strings.Fields(w.take(99))), 50)
		w.settle(queue.Reject, 0, 49)
		time.Sleep(30 * time.Second)
		q.expect(len(q.letters()), 50)
	})
}

func TestLetterOfADeletedRecordIsANotice(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil)
		q.put("a=1", "b=1")
		w := q.worker("one")
		w.expect(w.take(9), "0:a=1 1:b=1")
		_, err := q.admin.Trim(q.Context(), "t", 0, 1)
		q.expect(err, nil)
		time.Sleep(time.Second)
		w.settle(queue.Reject, 0, 1)
		time.Sleep(5 * time.Second)
		q.expect(strings.Contains(q.letters()[0], "offset 0 of t/0 was deleted before it could become a dead letter: rejected"), true)
		result, err := q.admin.Redrive(q.Context(), "g", native.RedriveOptions{})
		q.expect(fmt.Sprint(result.Moved, result.Held, err), "1 1 <nil>")
	})
}

func TestLastLockEndsInALetterWithoutAnyMember(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.delivery.count.limit=1")
		q.put("a=1")
		w := q.worker("one")
		w.expect(w.take(9), "0:a=1")
		cluster.Kill(int(q.describe().Partitions[0].Leader))
		time.Sleep(time.Minute)
		q.expect(q.letters(), []string{"t/0 a=1 after 1 and 0 redrives: delivery limit reached: delivery 1 was not acknowledged"})
	})
}

func TestWhereShareGroupsStartInEachPartition(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil)
		q.expect(q.admin.AddPartitions(q.Context(), "t", 2, false), nil)
		id := wire.TopicID(binary.BigEndian.Uint64(q.topicID[8:]))
		q.worker("one") // creates the coordinators
		seek := func(group string) {
			req := &wire.OffsetCommitRequest{Group: group, Offsets: []wire.GroupOffset{{ID: wire.PartitionID{Topic: id}}}}
			q.expect(cluster.Call(1, req, new(wire.OffsetCommitResponse)), nil)
		}
		join := func(group string, want protocol.Code) {
			t.Helper()
			req := &protocol.ShareGroupHeartbeatRequest{Group: group, Member: "m", Topics: []string{"t"}}
			q.expect(call[protocol.ConsumerGroupHeartbeatResponse](c, protocol.ShareGroupHeartbeat, req).Code, want)
		}
		offsets := func(group string) (all []wire.Offset) {
			var resp wire.OffsetFetchResponse
			q.expect(cluster.Call(1, &wire.OffsetFetchRequest{Group: group}, &resp), nil)
			for _, o := range resp.Offsets {
				all = append(all, o.Offset)
			}
			return all
		}

		// The offsets could be those of a consumer that assigns its own partitions.
		seek("sought")
		join("sought", protocol.GroupIDNotFound)
		q.expect(c.configure(32, "sought", "share.order=none"), protocol.OK)
		join("sought", protocol.OK)
		q.expect(offsets("sought"), []int{0, -1}) // the other partition follows the reset rule

		q.expect(q.admin.AddPartitions(q.Context(), "t", 3, false), nil)
		p, err := q.admin.NewProducer(native.ProducerOptions{})
		q.expect(err, nil)
		defer p.Close()
		_, err = p.Produce(q.Context(), native.Record{Topic: "t", Partition: 2, Pinned: true})
		q.expect(err, nil)
		added := []protocol.ShareTopic[protocol.ShareAcknowledgements]{{ID: q.topicID, Partitions: []protocol.ShareAcknowledgements{{Partition: 2}}}}
		fetch := &protocol.ShareFetchRequest{Group: "sought", Member: "m", MaxWaitMillis: 3000, MaxBytes: 1, MaxRecords: 1, Topics: added}
		q.expect(call[protocol.ShareFetchResponse](c, protocol.ShareFetch, fetch).Topics[0].Partitions[0].Acquired, "[{0 0 1}]")
	})
}

func TestParkedKeyIsReadAgainFromTieredStorage(t *testing.T) {
	store := vfs.NewMemFS(1)
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=key", "share.partition.max.record.locks=100", "share.record.lock.duration.ms=100000")
		q.expect(c.configure(topicResource, "t", "segment.bytes=4096", "local.retention.bytes=0", "remote.storage.enable=true"), protocol.OK)
		const stuck = 150
		for i := range int32(stuck) {
			builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic})
			builder.Add(time.Now().UnixMilli(), []byte("a"), bytes.Repeat([]byte("v"), 500), nil)
			buf, _ := builder.Build()
			c.produce(append(wire.Batch(buf.B).AppendKafkaHeader(nil), buf.B[wire.HeaderSize:]...), protocol.OK, int(i))
		}
		q.put("b=1")
		w := q.worker("one")
		w.expect(w.take(1), "0:a=vvvvvvvvvv")
		w.expect(w.take(1), "150:b=1")
		time.Sleep(50 * time.Second)
		const earliestLocal = -4
		q.expect(c.listOffset(earliestLocal).Offset > 100, true)
		for i := range int64(stuck - 1) {
			w.settle(queue.Accept, i, i)
			w.expect(w.take(9), fmt.Sprintf("%d:a=vvvvvvvvvv", i+1))
		}
	}, func(c *broker.Config, env *broker.Env) { c.TierURL, env.TierFS = "file:///tier", store })
}

func TestShareLocksAfterALostConnection(t *testing.T) {
	f := func(order, wantAtOnce, wantLater string) {
		t.Helper()
		onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
			q := newWorkQueue(cluster, c, nil, "share.order="+order)
			idle := q.worker("idle")
			idle.ask(9)
			time.Sleep(time.Second)
			idle.conn.Close() // its fetch still waits, and must lock nothing
			q.put("a=1")
			w, other := q.worker("one"), q.worker("two")
			w.expect(w.take(9), "0:a=1")
			w.conn.Close()
			other.expect(other.take(9), wantAtOnce)
			if wantAtOnce == "" {
				back := q.worker("one")
				back.expect(back.take(9), wantLater)
			}
		})
	}

	f("none", "0:a=1", "")
	f("key", "", "0:a=1")
}

func TestFullShareWindowShowsInHealth(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.partition.max.record.locks=100", "share.backoff.ms=100000")
		q.put(slices.Repeat([]string{"a=1"}, 101)...)
		w := q.worker("one")
		w.expect(len(strings.Fields(w.take(500))), 100)
		w.settle(queue.Release, 0, 99)
		for range 27 {
			w.expect(w.take(1), "")
		}
		q.expect(q.reports("share_window_full"), true)
		time.Sleep(20 * time.Second)
		w.expect(w.take(1), "0:a=1")
		time.Sleep(2 * time.Second)
		q.expect(q.reports("share_window_full"), false)
	})
}

func TestShareMembersThatNeverReadDelayNoOther(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil)
		const stalled = 10
		for i := range stalled + 1 {
			q.put(fmt.Sprintf("%d=%s", i, strings.Repeat("x", 900_000)))
		}
		for i := range stalled {
			q.worker(fmt.Sprint(i)).ask(1)
			time.Sleep(time.Second)
		}
		w := q.worker("reader")
		w.expect(w.take(1), "10:10=xxxxxxxxxx")
		w.settle(queue.Accept, stalled, stalled)
		time.Sleep(21 * time.Second)
		w.expect(w.take(1), "0:0=xxxxxxxxxx")
	}, func(c *broker.Config, _ *broker.Env) { c.Memory, c.ConnMemory = 32<<20, 32<<20 })
}

func TestShareFetchFollowsRightsAndIsAudited(t *testing.T) {
	asAdmin(t, func(cluster *testcluster.Cluster, c *kafkaClient, _ func(req, resp wire.Message)) {
		q := newWorkQueue(cluster, c, &wire.Credentials{User: "admin", Password: everyPassword})
		audited := native.TopicChange{Set: []wire.Setting{{Key: "audit", Value: "on"}}}
		q.expect(q.admin.AlterTopic(q.Context(), "t", audited), nil)
		c.expect(c.alterUser(upsert("ann")), protocol.OK)
		const topic, group, deny = 2, 3, 2
		rule := func(resource int8, name string, permission int8) {
			req := &protocol.CreateACLsRequest{ACLs: []protocol.ACL{{ResourceType: resource, Name: name, PatternType: 3,
				Principal: "User:ann", Host: "*", Operation: int8(wire.OpRead), Permission: permission}}}
			c.expect(call[protocol.CreateACLsResponse](c, protocol.CreateACLs, req).Results[0].Code, protocol.OK)
		}
		rule(topic, "t", protocol.PermissionAllow)
		rule(group, "g", protocol.PermissionAllow)
		q.user = "ann"
		q.put("a=1", "b=1", "c=1")
		w := q.worker("one")
		w.expect(w.take(2), "0:a=1 1:b=1")
		w.settle(queue.Reject, 0, 1)
		time.Sleep(5 * time.Second)

		// The right on the dead letters follows from those on the group and its source.
		ann, err := native.New(native.Options{
			Servers: cluster.Addrs(), Dialer: cluster.Net, Credentials: &wire.Credentials{User: "ann", Password: everyPassword},
		})
		q.expect(err, nil)
		defer ann.Close()
		q.expect(len((&workQueue{kafkaClient: c, admin: ann}).letters()), 2)

		rule(topic, "t", deny)
		w.expect(w.take(9), protocol.TopicAuthorizationFailed)
		rule(group, "g", deny)
		w.expect(w.take(9), protocol.GroupAuthorizationFailed)

		time.Sleep(time.Minute)
		var trail []string
		q.expect(q.admin.ReadAudit(q.Context(), time.Time{}, func(line []byte) error {
			trail = append(trail, string(line))
			return nil
		}), nil)
		for _, want := range [][]string{{"ann", `"action":"read"`, `"resource":"t"`, `"offsets":"0:0-1"`}, {"@broker", "_dlq.g", "dead letters of a share group"}} {
			lacks := func(line string) bool {
				return slices.ContainsFunc(want, func(part string) bool { return !strings.Contains(line, part) })
			}
			if len(slices.DeleteFunc(slices.Clone(trail), lacks)) == 0 {
				t.Errorf("no audit record has %q:\n%s", want, strings.Join(trail, "\n"))
			}
		}
	})
}

func TestLetterTopicsWaitForTheCreateRate(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil)
		q.put("a=1")
		w := q.worker("one")
		w.expect(w.take(1), "0:a=1")
		_, err := q.admin.CreateTopic(q.Context(), native.TopicSpec{Name: "wide", Partitions: 10})
		q.expect(err, nil)
		w.settle(queue.Reject, 0, 0)
		time.Sleep(5 * time.Second)
		q.expect(cluster.Broker(1).Image().Topic(wire.DeadLetterTopic("g")) == nil, true)
		time.Sleep(15 * time.Second)
		q.expect(len(q.letters()), 1)
	}, func(c *broker.Config, _ *broker.Env) { c.CreateRate = 1 })
}
