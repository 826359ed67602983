package clustersim

import (
	"bytes"
	"fmt"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// canaries measures stalls. Each canary repeats one use of the cluster from end to
// end, and together they need every broker as a leader and as a coordinator. Like
// Kafka's clients, they stay with a broker for as long as it reports no error.
type canaries struct {
	c              *cluster
	source, target *cluster // one of them is c; target is nil without a mirror
	topic          wire.TopicID
	all            []*canary
	longest        time.Duration
}

type canary struct {
	name    string
	began   time.Duration // the use in progress
	proven  time.Duration // when the last complete use began; -1 before the first
	stopped bool
}

func newCanaries(c *cluster) *canaries {
	w := &canaries{c: c, source: c}
	if c.OneIn("plan mirrored canaries", 4) {
		if w.target = c.newSite(); c.OneIn("plan mirrored canaries", 2) {
			w.source, w.target = w.target, w.source
		}
		w.source.siteTimeout = 15 * time.Second // as real connections of a mirror have
	}
	return w
}

func (w *canaries) start() {
	if w.target != nil {
		w.c.settle(healTime, func() string { return w.source.unhealthy() + w.target.unhealthy() })
	}
	settings := []string{"replica.lag.time=" + []string{"1s", "5s", "30s"}[w.c.Rand("canaries").IntN(3)]}
	w.source.createTopic(mirroredTopic, int32(len(w.c.nodes)), settings, func(id wire.TopicID) {
		if w.topic = id; w.target != nil {
			w.target.createMirror(w.run)
			return
		}
		w.c.newClient().createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator}, w.run)
	})
}

func (w *canaries) run() {
	for n := range int32(len(w.c.nodes)) {
		id := wire.PartitionID{Topic: w.topic, Partition: n}
		if w.target != nil {
			w.add("mirror", id, w.records(id, w.target))
			continue
		}
		w.add("records", id, w.records(id, w.c))
		w.add("group", id, w.group(id))
		w.add("transaction", id, w.transaction(id))
		w.add("delay", id, w.delay(id))
	}
}

func (w *canaries) add(kind string, id wire.PartitionID, use func(done func())) {
	c, k := w.c, &canary{name: fmt.Sprint(kind, " canary ", id.Partition), proven: -1}
	w.all = append(w.all, k)
	var next func()
	next = func() {
		if k.began, k.stopped = c.Now.Mono, c.healed; k.stopped {
			return
		}
		use(func() {
			c.Note(k.name, (c.Now.Mono - k.began).Milliseconds())
			k.proven, w.longest, k.began = k.began, max(w.longest, c.Now.Mono-k.began), c.Now.Mono
			c.After(c.Between("canaries", 200*time.Millisecond, time.Second), next)
		})
	}
	next()
}

// waiting names a canary that has not completed a use begun after since, and reports a
// violation if one is overdue.
func (w *canaries) waiting(since time.Duration) (what string) {
	if len(w.all) == 0 {
		return "the canaries have not started"
	}
	for _, k := range w.all {
		if w.c.Now.Mono-k.began > maxStall {
			w.c.Violate("%s has had no service for %v", k.name, maxStall)
		}
		if k.proven < since {
			what = k.name
		}
	}
	return what
}

func (w *canaries) unsettled() string {
	for _, k := range w.all {
		if !k.stopped {
			return k.name + " has not finished"
		}
	}
	return ""
}

func (w *canaries) check() {} // the other workloads check safety

// records writes a record and reads it from a site.
func (w *canaries) records(id wire.PartitionID, site *cluster) func(func()) {
	writer, await := w.source.newLoyalClient(), site.follow(id.Partition)
	return func(done func()) {
		writer.write(id, wire.TxnProducer{}, func(value []byte) { await(value, done) })
	}
}

func (w *canaries) group(id wire.PartitionID) func(func()) {
	cl, group := w.c.newLoyalClient(), w.keyOn(coord.GroupsTopic, id.Partition)
	req := &wire.OffsetCommitRequest{Group: group, Offsets: []wire.GroupOffset{{ID: id, Epoch: wire.NoEpoch}}}
	return func(done func()) {
		req.Offsets[0].Offset++
		cl.insistOnLeader(w.c.shardOf(coord.GroupsTopic, group), req, new(wire.OffsetCommitResponse), done)
	}
}

// transaction commits a record and an offset, on other brokers each time, and reads
// the record.
func (w *canaries) transaction(id wire.PartitionID) func(func()) {
	c, cl := w.c, w.c.newLoyalClient()
	producer := wire.TxnProducer{TxnID: w.keyOn(coord.TransactionsTopic, id.Partition), ID: wire.NoProducer}
	shard := c.shardOf(coord.TransactionsTopic, producer.TxnID)
	var awaits []func([]byte, func())
	for n := range int32(len(c.nodes)) {
		awaits = append(awaits, c.follow(n))
	}
	transact := func(done func()) {
		id.Partition = (id.Partition + 1) % int32(len(c.nodes))
		group, end := fmt.Sprint("copier-", c.Rand("canaries").IntN(16)), new(wire.EndTxnResponse)
		offsets := &wire.TxnOffsetCommitRequest{Producer: producer, Member: wire.GroupMember{Group: group}, Offsets: []wire.GroupOffset{{ID: id, Epoch: wire.NoEpoch}}}
		cl.write(id, producer, func(value []byte) {
			cl.insistOnLeader(c.shardOf(coord.GroupsTopic, group), offsets, new(wire.TxnOffsetCommitResponse), func() {
				cl.insistOnLeader(shard, &wire.EndTxnRequest{Producer: producer, Commit: true}, end, func() {
					producer = end.Next
					awaits[id.Partition](value, done)
				})
			})
		})
	}
	return func(done func()) {
		if producer.ID != wire.NoProducer {
			transact(done)
			return
		}
		resp := new(wire.InitTxnResponse)
		cl.insistOnLeader(shard, &wire.InitTxnRequest{Producer: producer, Instance: c.newID(), TimeoutMillis: uint32(healTime.Milliseconds())}, resp, func() {
			producer = resp.Producer
			transact(done)
		})
	}
}

// delay schedules a record and reads it.
func (w *canaries) delay(id wire.PartitionID) func(func()) {
	c, cl, await := w.c, w.c.newLoyalClient(), w.c.follow(id.Partition)
	return func(done func()) {
		value := fmt.Append(nil, c.newID())
		req := &wire.ScheduleRequest{Session: wire.DelaySession{ID: c.newID()}, Times: []wire.DelayTime{{Millis: c.Now.Wall + 100}},
			Batch: c.keyedBatch(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition}, value)}
		cl.insistOnLeader(c.shardOf(coord.DelaysTopic, id.String()), req, new(wire.ScheduleResponse), func() { await(value, done) })
	}
}

// keyOn returns a key of the given shard. Consecutive shards have different leaders.
func (w *canaries) keyOn(topic wire.TopicID, shard int32) string {
	for i := 0; ; i++ {
		if key := fmt.Sprint("canary-", i); w.c.shardOf(topic, key).Partition == shard {
			return key
		}
	}
}

// follow returns a read_committed consumer of the canaries' topic, which reads on
// until it finds a value.
func (c *cluster) follow(partition int32) (await func(value []byte, done func())) {
	cl, id := c.newLoyalClient(), wire.PartitionID{Topic: c.image.Topic(mirroredTopic).ID, Partition: partition}
	cl.maybeInRack()
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 1 << 20, ReadCommitted: true,
		Partitions: []wire.FetchPartition{{Topic: id.Topic, Partition: partition, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 20}}}
	return func(value []byte, done func()) {
		resp := new(wire.FetchResponse)
		cl.insistOnLeader(id, req, resp, func() {
			at, data := &req.Partitions[0], resp.Partitions[0].Data
			for _, b := range c.logs.splitBatches(data) {
				at.Offset, at.LastEpoch = resp.Partitions[0].Next, b.LeaderEpoch()
			}
			if bytes.Contains(data, value) {
				done()
			} else {
				await(value, done)
			}
		})
	}
}

// newLoyalClient returns a client that looks for another leader only after an error.
func (c *cluster) newLoyalClient() *client {
	cl := c.newClient()
	cl.timeout, cl.routeTime = 2*time.Second, time.Hour
	return cl
}

// insistOnLeader repeats a request to the leader of a partition until it succeeds.
func (cl *client) insistOnLeader(id wire.PartitionID, req, resp wire.Message, done func()) {
	cl.callLeader(id, req, resp, func(err error) {
		code := wire.CodeOf(err)
		if r, ok := resp.(*wire.ProduceResponse); ok && err == nil {
			code = r.Results[0].Code
		} else if r, ok := resp.(*wire.FetchResponse); ok && err == nil {
			code = r.Partitions[0].Code
		}
		switch {
		case code == wire.CodeOK:
			done()
		case code.Retriable():
			cl.c.Note(fmt.Sprintf("canary %v to %s: %v", req.API(), cl.c.name(id), code), int64(cl.leaders[id].node))
			delete(cl.leaders, id)
			cl.c.backOff(func() { cl.insistOnLeader(id, req, resp, done) })
		default:
			cl.c.Violate("a canary's %v to %s: %v %v", req.API(), cl.c.name(id), code, err)
		}
	})
}

// write produces a new value, in p's transaction if it has one.
func (cl *client) write(id wire.PartitionID, p wire.TxnProducer, done func(value []byte)) {
	o := wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition, Producer: p.ID, ProducerEpoch: p.Epoch, Transactional: p.TxnID != ""}
	value := fmt.Append(nil, cl.c.newID())
	req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 30_000, TxnID: p.TxnID, Batches: []wire.Batch{cl.c.keyedBatch(o, value)}}
	cl.insistOnLeader(id, req, new(wire.ProduceResponse), func() { done(value) })
}
