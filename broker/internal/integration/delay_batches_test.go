package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// delayLogEnds returns the end of each shard of the delay coordinators.
func (r timeoutRig) delayLogEnds() (ends []wire.Offset) {
	for n := range int32(len(r.Broker(1).Image().TopicByID(coord.DelaysTopic).States)) {
		ends = append(ends, r.Broker(1).Set().Replica(wire.PartitionID{Topic: coord.DelaysTopic, Partition: n}).View().End)
	}
	return ends
}

// growthSince returns how many delay shards have appended records, and how many in all.
func (r timeoutRig) growthSince(before []wire.Offset) (shards int, records wire.Offset) {
	for i, end := range r.delayLogEnds() {
		if end > before[i] {
			shards++
			records += end - before[i]
		}
	}
	return shards, records
}

func TestDelayTopicIsTakenInBatches(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		r.createTopic(r.admin, "later", wire.Setting{Key: "delay.target", Value: "orders"})
		p, orders := r.producer(), 0
		write := func(key, delay string) {
			record := client.Record{Topic: "later", Key: []byte(key)}
			if delay != "" {
				record.Value, record.Headers = []byte(key), []wire.Header{{Key: []byte("delay"), Value: []byte(delay)}}
			}
			_, err := p.Produce(r.ctx, record)
			r.want(nil, err)
		}
		streamUntil := func(end time.Time) {
			for time.Now().Before(end) {
				orders++
				write(fmt.Sprint(orders), "30m")
				time.Sleep(100 * time.Millisecond)
			}
		}
		due := time.Now().Add(20 * time.Second)
		write("paid", "20s")
		write("unpaid", "20s")
		streamUntil(due.Add(-16 * time.Second))
		before := r.delayLogEnds()
		streamUntil(due.Add(-time.Second))
		if _, records := r.growthSince(before); records > 8 { // a page and a position for each batch
			t.Errorf("15 s of writes made %d records in the delay shard", records)
		}

		write("listed", "30m")
		r.wantPending("listed", "0:listed")
		write("cancelled", "30m")
		r.wantCancelled(r.admin.CancelDelaysByKey, "cancelled", 1)
		write("paid", "")
		write("at once", "0")
		time.Sleep(100 * time.Millisecond)
		if end := r.endOfOrders(); end != 1 {
			t.Errorf("%d records were delivered at once", end)
		}
		r.wantValues("at once", "unpaid")
		if d, err := r.admin.DescribeTopics(r.ctx, "later"); err != nil || d[0].Partitions[0].Start < d[0].Partitions[0].End {
			t.Errorf("the idle delay topic is not empty: %+v, %v", d, err)
		}
	})
}

func TestDelayTopicIsTakenBeforeItsRouteEnds(t *testing.T) {
	f := func(name string, end func(timeoutRig, wire.TopicID) error) {
		t.Run(name, func(t *testing.T) {
			withTimeouts(t, func(r timeoutRig) {
				r.createTopic(r.admin, "others")
				r.createTopic(r.admin, "later", wire.Setting{Key: "delay.target", Value: "orders"})
				p, headers := r.producer(), []wire.Header{{Key: []byte("delay"), Value: []byte("30m")}}
				for i := range 30 {
					key := []byte(fmt.Sprint(i))
					_, err := p.Produce(r.ctx, client.Record{Topic: "later", Key: key, Value: key, Headers: headers})
					r.want(nil, err)
					time.Sleep(100 * time.Millisecond)
				}
				_, err := p.Produce(r.ctx, client.Record{Topic: "later", Key: []byte("0")})
				r.want(nil, err)
				r.want(nil, end(r, r.Broker(1).Image().Topic("later").ID))
				r.wantPending("0")
				r.wantPending("29", "0:29")
			})
		})
	}
	f("delete", func(r timeoutRig, id wire.TopicID) error { return r.admin.DeleteTopic(r.ctx, id) })
	f("set", func(r timeoutRig, _ wire.TopicID) error {
		return r.admin.AlterTopic(r.ctx, "later", client.TopicChange{Set: []wire.Setting{{Key: "delay.target", Value: "others"}}})
	})
	f("unset", func(r timeoutRig, _ wire.TopicID) error {
		return r.admin.AlterTopic(r.ctx, "later", client.TopicChange{Unset: []string{"delay.target"}})
	})
}

func TestDelayTopicIsDeletedWithoutItsCoordinator(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		r.createTopic(r.admin, "later", wire.Setting{Key: "delay.target", Value: "orders"})
		r.schedule("k", "k", time.Hour)
		image := r.Broker(1).Image()
		shards := image.TopicByID(coord.DelaysTopic).States
		lost := int(shards[wire.ShardOf(wire.PartitionID{Topic: image.Topic("orders").ID}.String(), len(shards))].Leader)
		r.Isolate(lost)
		ctx, cancel := context.WithTimeout(r.ctx, 20*time.Second)
		defer cancel()
		r.want(nil, r.client("admin").DeleteTopic(ctx, image.Topic("later").ID))
	})
}

func TestCancellationWritesOnlyToTheShardOfItsKey(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		r.want(nil, r.admin.AddPartitions(r.ctx, "orders", 64, false))
		time.Sleep(time.Second)
		txn, err := r.client("admin").NewTxnProducer(r.ctx, "pay", client.TxnOptions{})
		r.want(nil, err)
		defer txn.Close()
		var due []client.DelayedRecord
		for i := range 256 {
			due = append(due, client.DelayedRecord{Record: orderRecord(fmt.Sprint(i), ""), After: time.Hour})
		}
		r.want(nil, txn.Transact(r.ctx, func() error {
			_, err := txn.ScheduleAll(r.ctx, due)
			return err
		}))
		time.Sleep(time.Second)
		before := r.delayLogEnds()
		r.want(nil, txn.Begin())
		r.wantCancelled(txn.CancelDelaysByKey, "7", 1)
		r.want(nil, txn.Commit(r.ctx))
		time.Sleep(time.Second)
		if shards, _ := r.growthSince(before); shards != 1 {
			t.Errorf("one cancellation wrote to %d shards", shards)
		}
	})
}
