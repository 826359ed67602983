package clustersim

import (
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// What an order's transaction has besides its posting and its time-out.
const (
	noTie = iota
	tieByRecord
	tieBySchedule
	tieByOffset
	tieKinds
)

const logsNode wire.NodeID = 3

// A heldTakeover loses a source after the copy of a second topic, logs, has stalled, and perhaps its only
// broker has died. Orders must be whole, no offset may be ahead of logs, and without a tie the orders must have gone on.
type heldTakeover struct {
	takeover
	logs      wire.TopicID
	tie       int
	tying     bool
	tied      map[wire.Offset]bool // by order
	committed []wire.Offset        // orders
	safe      int                  // so many of those must survive
	status    string               // before the loss
}

func runHeldTakeover(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	w := &heldTakeover{takeover: takeover{c: c, source: c.newSite()}, tie: c.Rand("plan tie").IntN(tieKinds), tied: map[wire.Offset]bool{}}
	c.workloads = []workload{w}
	pass := func(d time.Duration) { c.Run(c.Now.Mono + d) }
	return c.play(func() {
		c.found(3, 3)
		c.await("the mirror has no cut", w.awaitCut)
		pass(2 * time.Second)
		faulty := c.OneIn("plan takeover", 3)
		if faulty {
			c.faults.scheduleFaults()
		}
		w.source.severed, w.tying = []wire.NodeID{logsNode}, w.tie != noTie
		pass(time.Second)
		w.tying = false
		pass(c.Between("takeover", 0, 300*time.Millisecond))
		if c.OneIn("plan offline topic", 2) {
			w.source.node(logsNode).crash(false)
		}
		pass(5 * time.Second)
		if w.tie == noTie && !faulty {
			w.safe = len(w.committed)
			c.Count("orders went ahead of a held topic")
		}
		pass(5 * time.Second)
		c.await("the mirror is being described", w.noteStatus)
		if c.OneIn("plan topic returns", 4) {
			w.source.severed = nil
			w.source.node(logsNode).start()
			pass(c.Between("takeover", 0, 3*time.Second))
		}
		w.source.sever()
		w.lost = true
		c.promoteMirror(true, func(wire.Offset) { w.promoted = true })
		pass(2 * time.Second)
	})
}

func (w *heldTakeover) noteStatus(done func()) {
	resp := new(wire.DescribeMirrorsResponse)
	w.c.newClient().callAny(&wire.DescribeMirrorsRequest{Name: mirroredTopic}, resp, func(err error) {
		if err == nil {
			w.status = resp.Mirrors[0].Cut.Error + "; " + resp.Mirrors[0].Problem()
		}
		done()
	})
}

func (w *heldTakeover) start() {
	source := w.source
	source.settle(healTime, source.unhealthy)
	w.topic, w.logs = w.createOn(mirroredTopic, 1), w.createOn(movedTopic, logsNode)
	w.c.await("the source is being prepared", func(done func()) {
		source.newClient().createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator}, done)
	})
	w.working++
	w.claim(&clerk{takeover: &w.takeover, client: source.newClient()})
	w.consume(source.newClient(), 0)
}

// createOn creates a topic whose partition 0 has the records, and the clerk's offset; the consumer's is in partition 1.
func (w *heldTakeover) createOn(name string, node wire.NodeID) wire.TopicID {
	req, resp := &wire.CreateTopicRequest{
		Request: w.c.newID(), Name: name, Partitions: 2, Replication: 1, Placement: [][]wire.NodeID{{node}, {node}},
		Settings: []wire.Setting{{Key: "flush", Value: "sync"}},
	}, new(wire.CreateTopicResponse)
	w.c.await("a topic is being created", func(done func()) {
		w.source.newClient().insist(req, resp, func(err error) {
			w.c.expect(err)
			done()
		})
	})
	return resp.ID
}

// consume writes an input and its line in logs, and then commits the offset, all without a transaction.
func (w *heldTakeover) consume(cl *client, n wire.Offset) {
	write := func(id wire.PartitionID, then func()) {
		batch := w.c.keyedBatch(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition}, fmt.Append(nil, "line ", n))
		req, resp := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{batch}}, new(wire.ProduceResponse)
		cl.callLeader(id, req, resp, func(err error) {
			if err == nil && resp.Results[0].Code == wire.CodeOK {
				then()
			} else if !w.lost {
				w.c.After(200*time.Millisecond, func() { w.consume(cl, n) })
			}
		})
	}
	input := wire.PartitionID{Topic: w.topic, Partition: 1}
	commit := func() {
		req := &wire.OffsetCommitRequest{Group: mirroredGroup, Generation: -1, Offsets: counter(input, n+1)}
		cl.askShard(coord.GroupsTopic, mirroredGroup, req, new(wire.OffsetCommitResponse), func(error) {
			w.c.After(200*time.Millisecond, func() { w.consume(cl, n+1) })
		})
	}
	if !w.lost {
		write(input, func() { write(wire.PartitionID{Topic: w.logs}, commit) })
	}
}

func (w *heldTakeover) claim(k *clerk) {
	req, resp := &wire.InitTxnRequest{Instance: w.c.newID(), TimeoutMillis: 3000}, new(wire.InitTxnResponse)
	req.Producer = wire.TxnProducer{TxnID: k.name(), ID: wire.NoProducer}
	k.client.askShard(coord.TransactionsTopic, k.name(), req, resp, func(err error) {
		w.c.expect(err)
		k.producer = resp.Producer
		w.order(k)
	})
}

// order never repeats a number, whatever became of its transaction.
func (w *heldTakeover) order(k *clerk) {
	if w.lost {
		w.working--
		return
	}
	k.next++
	orders, logs, end := wire.PartitionID{Topic: w.topic}, wire.PartitionID{Topic: w.logs}, new(wire.EndTxnResponse)
	then := func(f func()) func(error) {
		return func(err error) {
			if err != nil {
				w.c.After(100*time.Millisecond, func() { w.claim(k) })
			} else {
				f()
			}
		}
	}
	commit := then(func() {
		k.client.askShard(coord.TransactionsTopic, k.name(), &wire.EndTxnRequest{Producer: k.producer, Commit: true}, end, then(func() {
			k.producer, w.committed = end.Next, append(w.committed, k.next)
			w.c.After(150*time.Millisecond, func() { w.order(k) })
		}))
	})
	due := w.c.Now.Wall + w.c.Between("clerk", 0, 6*time.Second).Milliseconds()
	tie := then(func() {
		w.tied[k.next] = w.tying
		switch {
		case !w.tying:
			commit(nil)
		case w.tie == tieByRecord:
			k.write(logs, k.key(k.next, "timeout"), nil, commit)
		case w.tie == tieBySchedule:
			k.schedule(logs, due, new(wire.DelayID), commit)
		default:
			req := &wire.TxnOffsetCommitRequest{Producer: k.producer, Member: wire.GroupMember{Group: mirroredGroup}, Offsets: counter(orders, k.next)}
			k.client.askShard(coord.GroupsTopic, mirroredGroup, req, new(wire.TxnOffsetCommitResponse), commit)
		}
	})
	k.write(orders, k.key(k.next, "posting"), nil, then(func() { k.schedule(orders, due, new(wire.DelayID), tie) }))
}

func (w *heldTakeover) check() {
	c, k := w.c, &clerk{takeover: &w.takeover}
	w.clerks = []*clerk{k, {takeover: &w.takeover, number: 1}}
	offsets, orders, logs := w.offsets(c), w.countKeys(mirroredTopic), w.countKeys(movedTopic)
	for n := range offsets[1] {
		if logs[fmt.Sprint("line ", n)] == 0 {
			c.Violate("the consumer resumes at %d, and logs lacks line %d", offsets[1], n)
		}
	}
	for i, order := range w.committed {
		postings, timeout := orders[k.key(order, "posting")], k.key(order, "timeout")
		hasTied := logs[timeout] == 1 || order <= offsets[0]
		if orders[timeout] != postings || w.tied[order] && hasTied != (postings == 1) {
			c.Violate("order %d has %d postings and %d time-outs; its tied part: %v", order, postings, orders[timeout], hasTied)
		}
		if i < w.safe && postings == 0 {
			c.Violate("order %d is lost, although nothing ties it to logs: %s", order, w.status)
		}
	}
	c.Count("standby took over with a held topic")
}

// countKeys reads partition 0 of a promoted topic, once its delayed records are delivered.
func (w *heldTakeover) countKeys(name string) map[string]int {
	c, counts := w.c, map[string]int{}
	topic := c.image.Topic(name).ID
	c.newClient().awaitReleases(topic, 1)
	c.settle(healTime, c.unsettled)
	if c.Violation == "" {
		eachCommitted(c, wire.PartitionID{Topic: topic}, func(r *wire.Record) error {
			counts[string(r.Key)]++
			return nil
		})
	}
	return counts
}
