package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	bankGroup      = "bank"
	bankPartitions = 3
	bankTellers    = 2
)

// bank moves money in transactions while tellers crash, stall and are replaced,
// and while their old requests arrive again. A read_committed auditor follows.
type bank struct {
	ledger.Bank
	c       *cluster
	client  *client
	topic   wire.TopicID
	delayed bool // some postings are scheduled instead of produced
	tiered  bool
	ready   bool
	working int // tellers

	blackedOut bool  // see maybeBlackOut
	restoredAt int64 // when the topic was restored from a backup, ms

	positions [bankPartitions]wire.Offset // of the auditor
	audits    int                         // counts its restarts
}

func newBank(c *cluster) workload {
	w := &bank{c: c, client: c.newClient().maybeInRack(), delayed: c.OneIn("plan bank delays", 4)}
	if w.tiered = !runs[*tiering](c) && c.OneIn("plan bank tier", 3); w.tiered {
		c.addObjectStore()
	}
	return w
}

// lost reports whether an election may have cost a topic committed records.
func (w *bank) lost(topic wire.TopicID) bool {
	for id := range w.c.losses.elections {
		if id.Topic == topic {
			return true
		}
	}
	return false
}

// lossy reports whether an unclean election leaves only isolation and progress to check.
func (w *bank) lossy() bool {
	return (w.c.faults.forfeited == w.topic || w.c.faults.forfeited < wire.FirstUserTopic) && w.lost(w.c.faults.forfeited)
}

func (w *bank) start() {
	c := w.c
	kinds, settings := []wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator}, anyFlushSettings(c)
	if w.delayed {
		kinds = append(kinds, wire.DelayCoordinator)
	}
	if !runs[*groups](c) && !runs[*kafkaGroups](c) && !runs[*mirroring](c) && !runs[*rewinds](c) && !runs[*shares](c) {
		c.faults.expendable = append(c.faults.expendable, "@groups")
	}
	if w.delayed && !runs[*delays](c) && !runs[*delayTopics](c) {
		c.faults.expendable = append(c.faults.expendable, "@delays")
	}
	c.faults.expendable = append(c.faults.expendable, "accounts")
	if !runs[*shares](c) && !runs[*outbox](c) { // which have transactions too
		c.faults.expendable = append(c.faults.expendable, "@transactions")
	}
	if w.tiered {
		settings = append(settings, tierSettings...)
	} else if c.OneIn("plan bank compaction", 3) { // every posting has its own key
		settings = append(settings, "cleanup.policy=compact")
	}
	c.createTopic("accounts", bankPartitions, settings, func(id wire.TopicID) {
		w.client.createCoordinators(kinds, func() {
			w.topic, w.ready = id, true
			c.repeatPeerCalls(peer.APIJoinTxn, new(peer.FlushTxnRequest).API(), peer.APIWriteMarkers)
			for n := range int32(bankTellers) {
				if c.writePath.kafkaProducers && c.OneIn("plan Kafka teller", 2) {
					w.hireKafka(n, nil)
				} else {
					w.hire(n, nil)
				}
			}
			w.startAudit()
		})
	})
}

func (w *bank) partition(n int32) wire.PartitionID {
	return wire.PartitionID{Topic: w.topic, Partition: n}
}

func (w *bank) startAudit() {
	w.c.expect(w.Reread())
	w.audits++
	for n := range int32(bankPartitions) {
		w.positions[n] = 0
		w.audit(n, w.audits, wire.NoEpoch)
	}
}

func (w *bank) audit(n int32, round int, epoch wire.Epoch) {
	c, resp := w.c, new(wire.FetchResponse)
	at := wire.FetchPartition{Topic: w.topic, Partition: n, Offset: w.positions[n], Epoch: wire.NoEpoch, LastEpoch: epoch, MaxBytes: uint32(c.Rand("audit").IntN(4096))}
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxWaitMillis: 300, MinBytes: 1, MaxBytes: 4096, ReadCommitted: true, Partitions: []wire.FetchPartition{at}}
	w.client.callLeader(w.partition(n), req, resp, func(err error) {
		if round != w.audits {
			return
		}
		next := func() { w.audit(n, round, epoch) }
		if err != nil || resp.Partitions[0].Code.Retriable() {
			c.backOff(next)
			return
		}
		r := resp.Partitions[0]
		if r.Code == wire.CodeTruncated && w.lossy() && c.losses.mayHaveLost(w.partition(n), commit{at.Offset, epoch}) {
			r.Next, epoch = 0, wire.NoEpoch
		} else if r.Code != wire.CodeOK {
			c.Violate("%s: the auditor at offset %d got %v", c.name(w.partition(n)), at.Offset, r.Code)
		}
		for _, b := range c.logs.splitBatches(r.Data) {
			if m, ok := b.Marker(); ok && m.Number == 0 && (m.Commit || b.AppendTime() > w.restoredAt) {
				w.sawRepair(b)
			}
			if epoch = b.LeaderEpoch(); !b.Control() && !slices.ContainsFunc(r.Aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }) {
				c.expect(b.Records(new(wire.Decoder), func(r *wire.Record) error { return w.Read(r.Value) }))
			}
		}
		w.positions[n] = r.Next
		c.After(c.Between("audit", 0, 30*time.Millisecond), next)
	})
}

func (w *bank) sawRepair(marker wire.Batch) {
	if w.c.Count("lost marker replaced"); !w.lossy() {
		w.c.Violate("%s: no coordinator ended the transaction before offset %d", w.c.name(w.partition(marker.Partition())), marker.BaseOffset())
	}
}

// committedOffset fetches how many transfers a teller's id has applied.
func (w *bank) committedOffset(teller int32, done func(int64)) {
	req, resp := &wire.OffsetFetchRequest{Group: bankGroup, Partitions: []wire.PartitionID{w.partition(teller)}, Stable: true}, new(wire.OffsetFetchResponse)
	w.client.askShard(coord.GroupsTopic, bankGroup, req, resp, func(err error) {
		switch {
		case err != nil:
			w.c.Violate("fetch the bank's offsets: %v", err)
		case resp.Offsets[0].Code != wire.CodeOK:
			w.c.backOff(func() { w.committedOffset(teller, done) })
		default:
			done(max(int64(counterIn(w.c, resp.Offsets[0])), 0))
		}
	})
}

func (w *bank) unsettled() string {
	if !w.ready || w.working > 0 {
		return "a teller is at work"
	}
	for n := range int32(bankPartitions) {
		id := w.partition(n)
		leader := w.c.image.Partition(id).Leader
		if leader == wire.NoNode {
			return w.c.name(id) + " has no leader"
		}
		if v := w.c.node(leader).view(id); v == nil || w.positions[n] < v.End {
			return fmt.Sprintf("%s: the read_committed auditor is stuck at offset %d", w.c.name(id), w.positions[n])
		}
	}
	return ""
}

func (w *bank) check() {
	c, offsets := w.c, make([]int64, bankTellers)
	for n := range int32(bankTellers) {
		c.await("the bank's offsets are unstable", func(done func()) {
			w.committedOffset(n, func(offset int64) {
				offsets[n] = offset
				done()
			})
		})
	}
	if w.delayed {
		w.client.awaitReleases(w.topic, bankPartitions)
	}
	for range 2 { // a later reader must see the same
		if c.settle(healTime, c.unsettled); !w.lossy() {
			c.expect(w.Check(offsets))
		}
		w.startAudit()
	}
}
