package client_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var letters = wire.DeadLetterTopic("g")

// failAll turns the records of t into dead letters.
func (r *logRig) failAll() {
	r.ok(r.c.Handle(r.t.Context(), client.HandlerOptions{GroupOptions: untilEnd()}, decline))
}

func (r *logRig) deleteTopic(name string) {
	topics, err := r.c.DescribeTopics(r.t.Context(), name)
	r.ok(err)
	r.ok(r.c.DeleteTopic(r.t.Context(), topics[0].ID))
}

// recreate replaces t by a topic of one partition.
func (r *logRig) recreate() {
	r.deleteTopic("t")
	time.Sleep(time.Minute)
	err := r.create()
	r.ok(err)
	r.p, err = r.c.NewProducer(client.ProducerOptions{})
	r.ok(err)
}

func withOneBroker(t *testing.T, test func(*logRig), settings ...string) {
	synctest.Test(t, func(t *testing.T) {
		r := newLogRig(t, 1, purgeWithin(0))
		r.ok(r.create(settings...))
		test(r)
	})
}

func TestErasureWaitsForABrokerThatLostItsReplica(t *testing.T) {
	testenv.Medium(t)
	for _, returns := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newLogRig(t, 3)
			r.ok(r.create())
			move := func(nodes ...wire.NodeID) {
				r.ok(r.c.MovePartitions(t.Context(), []wire.PartitionMove{{ID: r.id, Replicas: nodes}}, false))
				time.Sleep(time.Minute)
			}
			r.put(hidden("a"))
			r.fill(0, 5)
			r.awaitISR(3)
			r.Stop(3)
			move(1, 2)
			id := r.startErasure(1, true)
			if r.awaitErasure(id, wire.ErasureUnconfirmed); returns {
				e, _ := r.c.Operator().DescribeErasure(t.Context(), id)
				if !strings.Contains(fmt.Sprint(e), "node 3 (it is down") {
					t.Errorf("the receipt is %v", e)
				}
				move(3, 1, 2)
			}
			r.Restart(3)
			r.awaitErasure(id, wire.ErasureConfirmed)
			r.wantHolders(0)
			r.want(client.Start(), 0, 5)
		})
	}
}

// The replica returns with its old files, which are damaged and less compacted than the others, while the topic is in the trash or not.
func TestErasureRepairsACompactedReplicaThatWasMovedBack(t *testing.T) {
	testenv.Medium(t)
	for _, trashed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			r := newLogRig(t, 3)
			r.ok(r.create("cleanup.policy=compact", "trash.period=3d"))
			move := func(nodes ...wire.NodeID) {
				r.ok(r.c.MovePartitions(t.Context(), []wire.PartitionMove{{ID: r.id, Replicas: nodes}}, false))
				time.Sleep(time.Minute)
			}
			r.fill(0, 5)
			r.put(hidden("a"))
			r.put(hidden("a"))
			r.awaitISR(3)
			r.Stop(3)
			r.ok(r.Disk(3).FlipBit("data/topics/t/partition-0000/00000000000000000000.log", wire.HeaderSize+1, 0))
			move(1, 2)
			id := r.startErasure(2, true)
			r.awaitErasure(id, wire.ErasureUnconfirmed)
			if move(3, 1, 2); trashed {
				r.deleteTopic("t")
			}
			r.Restart(3)
			r.awaitErasure(id, wire.ErasureConfirmed)
			if r.wantHolders(0); !trashed {
				r.Await("node 3 leads", func() bool { return r.state().Leader == 3 })
				r.want(client.Start(), 0, 5)
			}
		})
	}
}

func TestErasurePurgesWhatWasTrimmed(t *testing.T) {
	withOneBroker(t, func(r *logRig) {
		r.put(hidden("a"))
		r.put(numbered(0, 10))
		r.trim(1)
		r.erase(0)
		r.wantHolders(0)
	})
}

func TestErasureFollowsItsTopicIntoTheTrash(t *testing.T) {
	testenv.Medium(t)
	withOneBroker(t, func(r *logRig) {
		_, err := r.p.ScheduleAll(r.t.Context(), []client.DelayedRecord{{Record: hidden("a"), After: time.Second}, {Record: numbered(0, 10), After: 5 * time.Hour}})
		r.ok(err)
		time.Sleep(20 * time.Second)
		id := r.startErasure(1, true)
		r.deleteTopic("t")
		r.awaitErasure(id, wire.ErasureConfirmed)
		r.wantHolders(0)
	}, "trash.period=3d", "cleanup.policy=compact")
}

func TestReceiptNamesLettersInTheTrash(t *testing.T) {
	testenv.Medium(t)
	withOneBroker(t, func(r *logRig) {
		r.put(hidden("a"))
		r.failAll()
		r.ok(r.c.AlterTopic(r.t.Context(), letters, client.TopicChange{Set: []wire.Setting{{Key: "trash.period", Value: "3d"}}}))
		r.deleteTopic(letters)
		if e := r.awaitErasure(r.startErasure(1, true), wire.ErasureRemains); e.Statements[0].Subject != letters {
			t.Errorf("the receipt is %v", e)
		}
		r.ok(r.c.UndeleteTopic(r.t.Context(), letters))
		r.erase(1)
		r.wantHolders(0)
	})
}

func TestErasureWaitsForAHoldOnLetters(t *testing.T) {
	testenv.Medium(t)
	withOneBroker(t, func(r *logRig) {
		r.put(hidden("a"))
		r.failAll()
		r.ok(r.c.Operator().HoldTopic(r.t.Context(), letters, time.Time{}))
		id := r.startErasure(2, true)
		r.awaitErasure(id, wire.ErasureHeld)
		r.ok(r.c.Operator().ReleaseHold(r.t.Context(), letters))
		time.Sleep(time.Minute)
		r.awaitErasure(id, wire.ErasureConfirmed)
		r.wantHolders(0)
	})
}

func TestErasureSparesTheLetterOfAnEarlierTopic(t *testing.T) {
	testenv.Medium(t)
	withOneBroker(t, func(r *logRig) {
		other, mine := numbered(0, 10), hidden("a")
		mine.Time = other.Time
		r.put(other)
		r.failAll()
		r.recreate()
		r.put(mine)
		r.erase(1)
		left := 0
		r.ok(r.c.Operator().SearchTopic(r.t.Context(), letters, func(*client.FoundRecord) error { left++; return nil }))
		if left != 1 {
			t.Errorf("%d letters are left", left)
		}
	})
}

func TestErasureRefusesTheLetterOfALostPartition(t *testing.T) {
	testenv.Medium(t)
	withOneBroker(t, func(r *logRig) {
		ctx, record := r.t.Context(), hidden("a")
		r.ok(r.c.AddPartitions(ctx, "t", 2, false))
		record.Pinned, record.Partition = true, 1
		r.put(record)
		r.failAll()
		r.recreate()
		plan, err := r.c.Operator().PlanErasure(ctx, client.ErasureQuery{Topics: []string{"t"}, Match: func(*client.FoundRecord) (bool, error) { return true, nil }})
		r.ok(err)
		if id, err := plan.Erase(ctx, client.ErasureOptions{}); id != "" || !errors.Is(err, wire.CodeConflict) {
			t.Errorf("got %q, %v", id, err)
		}
	})
}
