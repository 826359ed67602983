package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	native "github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// redrive moves the letters of one key, or with "" the notices.
func (q *workQueue) redrive(key string, discard bool) {
	q.Helper()
	filter := func(l *native.DeadLetter) bool { return string(l.Key) == key }
	result, err := q.admin.Redrive(q.Context(), "g", native.RedriveOptions{Filter: filter, Discard: discard})
	q.expect(fmt.Sprint(result.Moved, err), "1 <nil>")
}

// restartAll leaves nothing but what is stored.
func (q *workQueue) restartAll() {
	for node := 1; node <= 3; node++ {
		q.cluster.Kill(node)
		time.Sleep(3 * time.Second)
		q.cluster.Restart(node)
		time.Sleep(5 * time.Second)
	}
	q.kafkaClient = q.connect(1)
}

func TestListGroupsHidesTheProgressOfRedrives(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=strict")
		q.put("a=paid")
		w := q.worker("one")
		w.expect(w.take(9), "0:a=paid")
		w.settle(queue.Reject, 0, 0)
		w.expect(w.take(9), "")
		q.redrive("a", true)
		must(q.admin.DescribeGroup(q.Context(), "_dlq.g"))
		listed := call[protocol.ListGroupsResponse](c, protocol.ListGroups, new(protocol.ListGroupsRequest)).Groups
		if len(listed) != 1 || listed[0].Group != "g" {
			t.Errorf("got %+v, want only g", listed)
		}
	})
}

func TestKeysWaitBehindTheirDeadLetters(t *testing.T) {
	testenv.Medium(t)
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=strict")
		q.put("a=paid", "b=paid", "c=paid", "a=shipped", "b=shipped")
		w := q.worker("one")
		w.expect(w.take(9), "0:a=paid 1:b=paid 2:c=paid")
		w.settle(queue.Reject, 0, 2)
		w.expect(w.take(9), "")
		q.put("c=shipped", "d=paid")
		w.expect(w.take(9), "6:d=paid")
		w.settle(queue.Accept, 6, 6)

		q.redrive("a", false) // which writes the other letters again
		w.expect(w.take(9), "0:a=paid")
		w.expect(q.worker("two").take(9), "")
		w.settle(queue.Reject, 0, 0)
		w.expect(w.take(9), "")

		q.restartAll()
		time.Sleep(10 * time.Second)
		q.expect(q.reports("share_keys_waiting"), true)
		details, err := q.admin.Operator().GroupDetails(q.Context(), "g")
		q.expect(err, nil)
		q.expect(fmt.Sprint(details.Shares[0].WaitingKeys, details.Waiting), "3 [{t 0 0 1} {t 0 1 1} {t 0 2 1}]")
		q.redrive("b", true) // while no leader has the queue
		w = q.worker("one")
		w.expect(w.take(9), "4:b=shipped")
		w.settle(queue.Accept, 4, 4)
		w.expect(w.take(9), "")
		q.redrive("a", false)
		w.expect(w.take(9), "0:a=paid")
		w.settle(queue.Accept, 0, 0)
		w.expect(w.take(9), "3:a=shipped")
		w.settle(queue.Accept, 3, 3)
		w.expect(w.take(9), "")

		const groupResource = 32
		q.expect(q.configure(groupResource, "g", "share.order=key"), protocol.OK)
		w.expect(w.take(9), "5:c=shipped")
		time.Sleep(10 * time.Second)
		q.expect(q.reports("share_keys_waiting"), false)
	})
}

func TestRecordIsRepeatedIfItsLetterIsLost(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=strict")
		q.put("a=paid", "a=shipped")
		w := q.worker("one")
		w.expect(w.take(9), "0:a=paid")
		w.settle(queue.Reject, 0, 0)
		w.expect(w.take(9), "")
		letters, err := q.admin.DescribeTopics(q.Context(), "_dlq.g")
		q.expect(err, nil)
		q.expect(q.admin.DeleteTopic(q.Context(), letters[0].ID), nil)
		w.expect(w.take(9), "0:a=paid")
		w.settle(queue.Accept, 0, 0)
		w.expect(w.take(9), "1:a=shipped")
	})
}

func TestDeletedRecordsOfAWaitingKeyLeaveANotice(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=strict")
		q.put("a=created", "a=paid", "a=shipped")
		w := q.worker("one")
		w.expect(w.take(9), "0:a=created")
		w.settle(queue.Reject, 0, 0)
		w.expect(w.take(9), "")
		_, err := q.admin.Trim(q.Context(), "t", 0, 2)
		q.expect(err, nil)
		w.expect(w.take(9), "")
		q.redrive("a", false)
		q.restartAll()
		w = q.worker("one")
		w.expect(w.take(9), "0:a=created")
		w.settle(queue.Accept, 0, 0)
		w.expect(w.take(9), "")
		q.expect(strings.Contains(fmt.Sprint(q.letters()), "from offset 1 of t/0 on were deleted while they waited"), true)
		q.redrive("", true)
		w.expect(w.take(9), "2:a=shipped")
	})
}

func TestDeletedUnreadRecordsLeaveANotice(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		q := newWorkQueue(cluster, c, nil, "share.order=strict")
		q.put("a=created")
		w := q.worker("one")
		w.expect(w.take(9), "0:a=created")
		w.settle(queue.Accept, 0, 0)
		q.restartAll()
		q.put("a=paid", "b=paid", "c=paid")
		_, err := q.admin.Trim(q.Context(), "t", 0, 3)
		q.expect(err, nil)
		w = q.worker("one")
		w.expect(w.take(9), "3:c=paid")
		w.expect(w.take(9), "")
		const want = "offset 1 of t/0 was deleted before a worker had finished it; so were any unread records up to offset 2"
		q.expect(strings.Count(fmt.Sprint(q.letters()), want), 1)
	})
}

func TestSavesDoNotRepeatWaitingKeys(t *testing.T) {
	testenv.Medium(t)
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		const waiting, others = 10_000, 200
		q := newWorkQueue(cluster, c, nil, "share.order=strict")
		var records []string
		for i := range waiting + others {
			records = append(records, fmt.Sprint(i, "=x"))
		}
		q.put(records...)
		w, next := q.worker("one"), int64(0)
		work := func(most int32, ackType int8) {
			n := int64(len(strings.Fields(w.take(most))))
			w.settle(ackType, next, next+n-1)
			next += n
		}
		for next < waiting {
			work(int32(min(waiting-next, 500)), queue.Reject)
		}
		time.Sleep(3 * time.Second)
		shards := len(cluster.Broker(1).Image().TopicByID(coord.GroupsTopic).States)
		stored := func() int64 {
			return cluster.Broker(1).Set().Replica(wire.PartitionID{Topic: coord.GroupsTopic, Partition: wire.ShardOf("g", shards)}).View().Log.Bytes()
		}
		for range others / 2 { // until the last changes are part of the table
			work(1, queue.Accept)
		}
		before := stored()
		for range others / 2 {
			work(1, queue.Accept)
		}
		if each := (stored() - before) / (others / 2); each == 0 || each > 1000 {
			t.Fatalf("a record took %d bytes in @groups", each)
		}

		q.restartAll()
		q.put("17=later", "9999=later", "free=x")
		w = q.worker("one")
		w.expect(w.take(9), "10202:free=x")
		q.redrive("9999", true)
		w.expect(w.take(9), "10201:9999=later")
	})
}

// The test's workers name their partition in each fetch, which Java's client does only when it returns to a partition.
func TestOnlyJavaGetsItsRecordsAgainWhenItReturnsToAPartition(t *testing.T) {
	for software, want := range map[string]string{"apache-kafka-java": "0:a=paid", "kgo": "", "": ""} {
		onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
			q := newWorkQueue(cluster, c, nil, "share.order=strict")
			q.put("a=paid", "a=shipped")
			w := q.worker("one")
			w.introduce(software)
			w.expect(w.take(9), "0:a=paid")
			w.expect(w.take(9), want)
			w.settle(queue.Accept, 0, 0)
			w.expect(w.take(9), "1:a=shipped")
		})
	}
}
