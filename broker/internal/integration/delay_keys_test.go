package integration

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const orderTimeout = 20 * time.Second

// A timeoutRig schedules and cancels records for the topic "orders", on three brokers.
type timeoutRig struct {
	*secured
	ctx context.Context
}

func withTimeouts(t *testing.T, f func(timeoutRig), adapt ...testcluster.Option) {
	withLogins(t, 3, func(ctx context.Context, s *secured) { f(timeoutRig{s, ctx}) }, adapt...)
}

// producer returns one that knows the current partitions.
func (r timeoutRig) producer() *client.Producer {
	p, err := r.client("admin").NewProducer(client.ProducerOptions{})
	r.want(nil, err)
	return p
}

func orderRecord(key, value string) client.Record {
	return client.Record{Topic: "orders", Key: []byte(key), Value: []byte(value)}
}

func (r timeoutRig) schedule(key, value string, after time.Duration) {
	r.t.Helper()
	_, err := r.producer().Schedule(r.ctx, orderRecord(key, value), time.Now().Add(after))
	r.want(nil, err)
}

func (r timeoutRig) wantCancelled(cancel func(context.Context, string, ...[]byte) (int64, error), key string, want int64) {
	r.t.Helper()
	if got, err := cancel(r.ctx, "orders", []byte(key)); got != want || err != nil {
		r.t.Errorf("cancel %q: got %d, %v; want %d", key, got, err, want)
	}
}

// wantPending takes the records as partition:value.
func (r timeoutRig) wantPending(key string, want ...string) {
	r.t.Helper()
	matches, err := r.admin.ListDelaysByKey(r.ctx, "orders", []byte(key), 10)
	var got []string
	for _, m := range matches {
		got = append(got, fmt.Sprintf("%d:%s", m.ID.Target.Partition, m.Value))
	}
	if !slices.Equal(got, want) || err != nil {
		r.t.Errorf("pending for %q: got %q, %v; want %q", key, got, err, want)
	}
}

// wantValues compares the sorted values in the topic, once all are due.
func (r timeoutRig) wantValues(want ...string) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.ctx, orderTimeout+3*time.Second)
	defer cancel()
	x, err := r.client("admin").NewConsumer(client.ConsumerOptions{})
	r.want(nil, err)
	defer x.Close()
	var got []string
	for err = x.AssignTopic(ctx, "orders", client.Range{}); err == nil; {
		var records []client.Message
		records, err = x.Poll(ctx)
		for _, m := range records {
			got = append(got, string(m.Value))
		}
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		r.t.Errorf("delivered: got %q, want %q", got, want)
	}
}

func (r timeoutRig) wantMisses(want float64) {
	r.t.Helper()
	var got float64
	for node := 1; node <= 3; node++ {
		got += r.web(node, "admin").metric("teralog_delay_cancel_missed_total", "")
	}
	if got != want {
		r.t.Errorf("got %v missed cancellations, want %v", got, want)
	}
}

func (r timeoutRig) grow(topic string) {
	r.t.Helper()
	r.want(nil, r.admin.AddPartitions(r.ctx, topic, 8, false))
	time.Sleep(time.Second)
}

// movingKey returns a key that grow moves to partition 5.
func movingKey() string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("order-", i); client.PartitionOf([]byte(key), 8) == 5 {
			return key
		}
	}
}

func TestDelayKeysAfterGrowth(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		key, cancel := movingKey(), r.admin.CancelDelaysByKey
		r.schedule(key, "old", orderTimeout)
		r.schedule("unpaid", "kept", orderTimeout)
		r.schedule("", "empty", orderTimeout)
		r.wantPending("", "0:empty")
		r.wantCancelled(cancel, "", 1)
		r.grow("orders")
		r.schedule(key, "new", orderTimeout/2)
		r.wantPending(key, "5:new", "0:old")
		r.wantCancelled(cancel, key, 2)
		r.wantPending(key)
		r.wantMisses(0)
		r.wantValues("kept")
		r.wantCancelled(cancel, "unpaid", 0)
		r.wantMisses(1)

		r.purgeTopic("orders")
		r.createTopic(r.client("admin"), "orders")
		r.schedule(key, "in another topic of that name", orderTimeout)
		r.wantCancelled(cancel, key, 1)
	})
}

func TestDelayKeysAtTheLimitsAndThroughAFailover(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		r.grow("orders")
		var keys [][]byte
		var records []client.DelayedRecord
		for i := range wire.MaxCancelledKeys + 1 {
			record := orderRecord(fmt.Sprintf("%0*d", wire.MaxCancelledKeyBytes/wire.MaxCancelledKeys, i), "")
			keys = append(keys, record.Key)
			records = append(records, client.DelayedRecord{Record: record, After: time.Hour})
		}
		_, err := r.producer().ScheduleAll(r.ctx, records)
		r.want(nil, err)
		r.Kill(2)
		if got, err := r.admin.CancelDelaysByKey(r.ctx, "orders", keys...); got != int64(len(keys)) || err != nil {
			r.t.Errorf("got %d, %v; want %d", got, err, len(keys))
		}
	})
}

func TestDelayKeysTombstonesAfterGrowth(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		r.createTopic(r.admin, "later", wire.Setting{Key: "delay.target", Value: "orders"})
		write := func(key, value string) {
			record := client.Record{Topic: "later", Key: []byte(key)}
			if value != "" {
				record.Value = []byte(value)
				record.Headers = []wire.Header{{Key: []byte("delay"), Value: []byte(orderTimeout.String())}}
			}
			_, err := r.producer().Produce(r.ctx, record)
			r.want(nil, err)
			time.Sleep(2 * time.Second)
		}
		key := movingKey()
		write(key, "old")
		r.schedule(key, "direct", orderTimeout)
		r.grow("orders")
		r.grow("later")
		write(key, "new")
		r.wantPending(key, "0:old", "0:direct", "5:new")
		write(key, "")
		write(key, "renewed")
		r.wantPending(key, "0:direct", "5:renewed")
		r.wantMisses(0)
		r.wantValues("direct", "renewed")
		write(key, "")
		r.wantMisses(1)
	})
}

func TestDelayKeysInTransactions(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		r.grow("orders")
		for _, key := range []string{"aborted", "committed", "alone"} {
			r.schedule(key, key, orderTimeout)
		}
		txn, err := r.admin.NewTxnProducer(r.ctx, "pay", client.TxnOptions{})
		r.want(nil, err)
		defer txn.Close()
		f := func(key string, want int64, end func(context.Context) error) {
			r.t.Helper()
			r.want(nil, txn.Begin())
			r.wantCancelled(txn.CancelDelaysByKey, key, want)
			r.want(nil, end(r.ctx))
		}
		f("unknown", 0, txn.Commit) // no shard joins the transaction
		f("aborted", 1, txn.Abort)
		f("unknown", 0, txn.Commit)
		f("alone", 1, txn.Commit)
		f("unknown", 0, txn.Abort)

		r.want(nil, txn.Begin())
		_, err = txn.Schedule(r.ctx, orderRecord("committed", "own"), time.Now())
		r.want(nil, err)
		r.wantCancelled(txn.CancelDelaysByKey, "committed", 2)
		_, err = txn.Produce(r.ctx, orderRecord("committed", "paid"))
		r.want(nil, err)
		r.want(nil, txn.Commit(r.ctx))
		r.wantValues("aborted", "paid")
	})
}

const secretOrder = `{"topic":"orders","key":"secret"}`

func TestDelayKeysRightsAndAudit(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		trail, web, key := &trailReader{secured: r.secured}, r.web(2, "alice"), []byte("secret")
		r.schedule("secret", "", time.Hour)
		r.allow(wire.OpDescribe)
		_, err := r.alice.CancelDelaysByKey(r.ctx, "orders", key)
		r.want(wire.CodeDenied, err)
		web.post("delays/cancel?dry_run=true", secretOrder, 403)
		web.post("delays/cancel", secretOrder, 403)

		r.allow(wire.OpWrite)
		_, err = r.alice.ListDelaysByKey(r.ctx, "orders", key, 1)
		r.want(wire.CodeDenied, err)
		web.get("delays?topic=orders&key=secret", 403)
		web.post("delays/cancel?dry_run=true", secretOrder, 200, `!"cancelled"`)
		r.wantCancelled(r.alice.CancelDelaysByKey, "secret", 1)
		trail.wantNews("native", []string{"delay.cancel"}, "alice delay.cancel orders ok by-key:1")
		web.post("delays/cancel", secretOrder, 200, `"cancelled":0`)
		trail.wantNews("HTTP", []string{"delay.cancel"}, "alice delay.cancel orders ok by-key:0")
		if all := fmt.Sprint(r.trail()); strings.Contains(all, "secret") {
			r.t.Errorf("the trail shows a key: %s", all)
		}
	})
}

func TestDelayKeysOverHTTP(t *testing.T) {
	withTimeouts(t, func(r timeoutRig) {
		web, hiding := r.web(1, "admin"), r.web(3, "admin")
		r.schedule("secret", "", time.Hour)
		for query, key := range map[string]string{"a": `"a"`, "": `""`, "7": "7", "ff&encoding=hex": `{"base64":"/w=="}`} {
			list, body := "delays?topic=orders&key="+query, `{"topic":"orders","key":`+key+`}`
			web.post("records?topic=orders&delay=1h", `{"value":"abc","key":`+key+`}`, 200)
			web.post("delays/cancel?dry_run=true", body, 200, `"cancelled":1`)
			web.get(list, 200, `"value_bytes":3`, `!"value_bytes":0`, `"incomplete":false`)
			web.post("delays/cancel", body, 200, `"cancelled":1`)
			web.get(list, 200, `"records":[]`)
		}
		for _, body := range []string{`{}`, `{"key":"a"}`, `{"topic":"orders"}`, `{"topic":"orders","key":null}`, `{"id":"1-0-1-1","key":"a"}`} {
			web.post("delays/cancel", body, 400)
		}
		web.get("delays?key=a", 400, "topic is required")
		r.createTopic(r.admin, "later", wire.Setting{Key: "delay.target", Value: "orders"})
		web.get("delays?topic=later&key=a", 400, "its target, orders,")
		web.post("delays/cancel", `{"topic":"later","key":"a"}`, 400, "its target, orders,")

		hiding.get("delays?topic=orders&key=secret", 403, "http-records")
		hiding.post("delays/cancel?dry_run=true", secretOrder, 200, `!"cancelled"`)
		hiding.post("delays/cancel", secretOrder, 200, `"cancelled":1`)
	}, func(c *broker.Config, _ *broker.Env) {
		if c.Node == 3 {
			c.HTTPRecords = "off"
		}
	})
}

func TestTombstoneAwaitsTheRecordsBeforeAGrowth(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		a.create(later, 2, toOrders)
		open := a.beginDelayed("unpaid", "0")
		a.writeDelayed(keyedTimeout("k", "behind the transaction"), keyedTombstone("other"))
		a.must(a.AddPartitions(a.ctx, "orders", 3, false))
		a.must(a.AddPartitions(a.ctx, later, 3, false))
		time.Sleep(2 * time.Second)
		moved := []client.Record{keyedTimeout("own", "paid later"), keyedTombstone("k"), keyedTombstone("own")}
		for _, r := range moved {
			r.Partition = 2
			a.writeDelayed(r)
			time.Sleep(time.Second)
		}
		a.writeDelayed(keyedTombstone("after the fence"))
		time.Sleep(40 * time.Second)
		a.wantFinding("delay_topic_blocked", false) // the tombstones wait in the coordinator
		a.want("pending behind them", a.pending(), 0)
		a.must(open.Commit(a.ctx))
		time.Sleep(10 * time.Second)
		a.holds("orders", "0:unpaid")
		a.want("end of the new partition", value(a.Offset(a.ctx, "orders", 2, client.End()))(a).Offset, 0)
		a.want("pending", a.pending(), 0)
		a.wantFinding("delay_topic_blocked", false)
	})
}

func TestTombstoneCancelsTheRecordOfAProducerWithOldMetadata(t *testing.T) {
	testenv.Medium(t)
	for _, promote := range []bool{false, true} {
		twoSites(t, 1, func(a, b *site) {
			a.create(later, 2, toOrders)
			a.must(a.AddPartitions(a.ctx, "orders", 3, false))
			a.must(a.AddPartitions(a.ctx, later, 3, false))
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			b.settle("dr")
			a.writeDelayed(keyedTimeout("other", "unpaid"))
			open := a.beginDelayed("holds back the rest", "0")
			a.writeDelayed(keyedTimeout("k", "paid"))
			time.Sleep(time.Second)
			tombstone := keyedTombstone("k")
			tombstone.Partition = 2
			a.writeDelayed(tombstone)
			time.Sleep(5 * time.Second)
			a.Kill(1)
			if promote {
				b.force("dr")
				b.want("pending", b.pending(), 1)
				return
			}
			a.Restart()
			a.must(open.Abort(a.ctx))
			time.Sleep(40 * time.Second)
			a.holds("orders", "0:unpaid")
		})
	}
}

func TestDelayKeysOfAClientThatNeverReads(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		a.codec = wire.None
		full, orders := a.create("full", 1), a.Broker(1).Image().Topic("orders").ID
		a.must(a.write("full", strings.Repeat("x", 600<<10))) // more than a connection holds
		a.create(later, 2, toOrders)
		a.writeDelayed(keyedTimeout("0", "unread"), keyedTimeout("paid", "paid"), delayed("due", "5s"))
		time.Sleep(3 * time.Second)

		reader := &pausedReader{network: a.Net, resume: make(chan struct{})}
		conn := value(rpc.Dial(a.ctx, reader, a.addrs[0], rpc.DialOptions{}))(a)
		defer conn.Close()
		defer close(reader.resume)
		reader.paused.Store(true)
		at := wire.FetchPartition{Topic: full, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}
		fetch := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Partitions: []wire.FetchPartition{at}}
		conn.Go(fetch, new(wire.FetchResponse), func(error) {})
		time.Sleep(100 * time.Millisecond)
		for i := range byte(200) {
			req := &wire.CancelKeysRequest{Topic: orders, Keys: []wire.CancelledKey{{Key: fmt.Append(nil, i)}}}
			req.Session = wire.DelaySession{ID: wire.UUID{1, i}, Sequence: 1}
			conn.Go(req, new(wire.CancelKeysResponse), func(error) {})
		}
		time.Sleep(2 * time.Second)
		a.want("cancelled by another client", value(a.CancelDelaysByKey(a.ctx, "orders", []byte("paid")))(a), 1)
		a.want("pending", a.pending(), 0)
		a.holds("orders", "0:due")
		time.Sleep(2 * time.Minute)
		_, err := reader.Write([]byte{0})
		a.want("the broker has closed the connection", err != nil, true)
	})
}
