package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	native "github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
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

func TestKeysWaitBehindTheirDeadLetters(t *testing.T) {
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
