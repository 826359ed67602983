package clustersim

import (
	"math"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const delayPartitions = 2

// delays schedules records and cancels some. None may be early, lost or repeated.
type delays struct {
	ledger.Timetable
	c      *cluster
	client *client
	topic  wire.TopicID
	calls  int // in flight
}

func newDelays(c *cluster) workload { return &delays{c: c, client: c.newClient()} }

func (w *delays) start() {
	w.c.createTopic("reminders", delayPartitions, anyFlushSettings(w.c), func(id wire.TopicID) {
		w.client.createCoordinators([]wire.CoordinatorKind{wire.DelayCoordinator, wire.TxnCoordinator}, func() {
			w.topic = id
			w.c.repeatPeerCalls(peer.APIRelease, peer.APICancelInShard)
			w.c.every("delays", 150*time.Millisecond, w.schedule)
		})
	})
}

func (w *delays) schedule() {
	c := w.c
	id := wire.PartitionID{Topic: w.topic, Partition: c.Rand("delays").Int32N(delayPartitions)}
	req, resp := &wire.ScheduleRequest{Session: wire.DelaySession{ID: c.newID()}}, new(wire.ScheduleResponse)
	numbers := make([]int, 1+c.Rand("delays").IntN(4))
	values := make([][]byte, len(numbers))
	for i := range numbers {
		due := c.Now.Wall + c.Between("delays", -100*time.Millisecond, 2500*time.Millisecond).Milliseconds()
		numbers[i], values[i] = w.Add(due)
		req.Times = append(req.Times, wire.DelayTime{Millis: due})
	}
	req.Batch = c.keyedBatch(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition}, values...)
	w.calls++
	w.client.askShard(coord.DelaysTopic, id.String(), req, resp, func(err error) {
		w.calls--
		c.expect(err)
		for i, n := range numbers {
			if w.Set(n, ledger.Scheduled); c.OneIn("delays", 6) {
				w.cancel(n, wire.DelayID{Target: id, Due: req.Times[i].Millis, Serial: resp.First + int64(i)})
			} else if c.OneIn("delay keys", 6) {
				w.cancelKey(n, values[i], req.Times[i].Millis)
			}
		}
	})
}

// cancel tries to cancel a record at about its due time.
func (w *delays) cancel(n int, id wire.DelayID) {
	c, req := w.c, &wire.CancelDelayRequest{Session: wire.DelaySession{ID: w.c.newID()}, ID: id}
	w.calls++
	c.After(max(time.Duration(id.Due-c.Now.Wall)*time.Millisecond+c.Between("delays", -20*time.Millisecond, 10*time.Millisecond), 0), func() {
		w.client.askShard(coord.DelaysTopic, id.Target.String(), req, new(wire.CancelDelayResponse), func(err error) {
			if w.calls--; wire.CodeOf(err) != wire.CodeUnknownDelay {
				c.expect(err)
				c.Count("delayed record cancelled")
				w.Set(n, ledger.Cancelled)
			}
		})
	})
}

// cancelKey is cancel by key, now and then in a transaction that is open at the due time.
func (w *delays) cancelKey(n int, key []byte, due int64) {
	c, resp := w.c, new(wire.CancelKeysResponse)
	req := &wire.CancelKeysRequest{Session: wire.DelaySession{ID: c.newID()}, Topic: w.topic, Keys: []wire.CancelledKey{{Key: key}}}
	req.FirstAttempt = c.OneIn("delay key attempts", 2) // also in the retries, since no key is scheduled twice
	finish := func(outcome ledger.Promise) {
		w.calls--
		if resp.Cancelled > 0 {
			c.Count("delayed record found by key")
			w.Set(n, outcome)
		}
	}
	w.calls++
	c.After(max(time.Duration(due-c.Now.Wall)*time.Millisecond-c.Between("delay keys", 0, 150*time.Millisecond), 0), func() {
		if c.OneIn("delay keys", 3) {
			w.cancelInTxn(req, resp, finish)
			return
		}
		w.client.insist(req, resp, func(err error) {
			c.expect(err)
			finish(ledger.Cancelled)
		})
	})
}

func (w *delays) cancelInTxn(req *wire.CancelKeysRequest, resp wire.Message, done func(ledger.Promise)) {
	c, name, opened := w.c, "cancel-"+string(req.Keys[0].Key), new(wire.InitTxnResponse)
	end := func(commit bool) {
		w.client.askShard(coord.TransactionsTopic, name, &wire.EndTxnRequest{Producer: req.Txn, Commit: commit}, new(wire.EndTxnResponse), func(err error) {
			switch {
			case !commit:
				done(ledger.Scheduled)
			case err != nil:
				done(ledger.Unsure)
			default:
				done(ledger.Cancelled)
			}
		})
	}
	open := &wire.InitTxnRequest{Instance: c.newID(), TimeoutMillis: 3000, Producer: wire.TxnProducer{TxnID: name, ID: wire.NoProducer}}
	w.client.askShard(coord.TransactionsTopic, name, open, opened, func(err error) {
		c.expect(err)
		req.Txn = opened.Producer
		w.client.insist(req, resp, func(err error) {
			c.After(c.Between("delay keys", 0, 200*time.Millisecond), func() { end(err == nil && !c.OneIn("delay keys", 3)) })
		})
	})
}

func (w *delays) unsettled() string {
	if w.topic == 0 || w.calls > 0 {
		return "records are being scheduled or cancelled"
	}
	return ""
}

func (w *delays) check() {
	w.client.awaitReleases(w.topic, delayPartitions)
	w.client.readDelivered(w.topic, &w.Timetable)
	w.c.expect(w.Check())
}

// readDelivered enters the records of a target in a timetable.
func (cl *client) readDelivered(topic wire.TopicID, table *ledger.Timetable) {
	c := cl.c
	c.settle(healTime, c.unsettled)
	for n := int32(0); n < delayPartitions && c.Violation == ""; n++ {
		for _, b := range c.logs.readLog(wire.PartitionID{Topic: topic, Partition: n}) {
			appended := b.AppendTime()
			if c.standalone() && c.faults.wrongClock != nil {
				appended = math.MaxInt64 // a lone clock can be set back between the decision and the append
			}
			c.expect(b.Records(new(wire.Decoder), func(r *wire.Record) error { return table.Read(r.Value, appended) }))
		}
	}
}

// awaitReleases corrects a lone broker's clock if it is behind, and waits until nothing is
// pending for a topic.
func (cl *client) awaitReleases(topic wire.TopicID, partitions int32) {
	cl.awaitReleasesVia(topic, topic, partitions)
}

// awaitReleasesVia is awaitReleases for records that are in the shards of another topic.
func (cl *client) awaitReleasesVia(via, topic wire.TopicID, partitions int32) {
	if n := cl.c.faults.wrongClock; n != nil && cl.c.standalone() {
		n.skew = max(n.skew, 0)
	}
	for n := range partitions {
		key := wire.PartitionID{Topic: via, Partition: n}.String()
		req, resp := &wire.ListDelaysRequest{Shard: cl.c.shardOf(coord.DelaysTopic, key).Partition, Topic: topic}, new(wire.ListDelaysResponse)
		var poll func(done func())
		poll = func(done func()) {
			cl.askShard(coord.DelaysTopic, key, req, resp, func(err error) {
				if cl.c.expect(err); len(resp.Targets) > 0 {
					cl.c.backOff(func() { poll(done) })
					return
				}
				done()
			})
		}
		cl.c.await("delayed records are pending for "+key, poll)
	}
}
