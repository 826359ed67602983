package clustersim

import (
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// strandTxn leaves a transaction open in the old source, with a record that failback
// will void. It returns nil if the source refuses that, as a sealed one does.
func (w *mirroring) strandTxn() *wire.TxnProducer {
	client, before, resp := w.source.newClient(), w.produced, new(wire.InitTxnResponse)
	req := &wire.InitTxnRequest{Instance: w.c.newID(), TimeoutMillis: 30_000, Producer: wire.TxnProducer{TxnID: "stranded", ID: wire.NoProducer}}
	w.c.await("a transaction is being opened", func(done func()) {
		client.createCoordinators([]wire.CoordinatorKind{wire.TxnCoordinator}, func() {
			client.askShard(coord.TransactionsTopic, req.Producer.TxnID, req, resp, func(err error) {
				w.c.expect(err)
				w.write(client, resp.Producer, done)
			})
		})
	})
	if w.produced == before {
		return nil
	}
	return &resp.Producer
}

// outdateCoordinator keeps new metadata from p's coordinator for a while.
func (w *mirroring) outdateCoordinator(p *wire.TxnProducer) {
	if p == nil {
		return
	}
	c := w.source
	node, hold, release := c.image.Partition(c.shardOf(coord.TransactionsTopic, p.TxnID)).Leader, c.net.hold, c.Now.Mono+5*time.Second
	c.net.hold = func(from, to wire.NodeID, req wire.Message) time.Duration {
		switch {
		case to == node && req.API() == peer.APIRaft:
			return max(release-c.Now.Mono, 0)
		case hold != nil:
			return hold(from, to, req)
		}
		return 0
	}
}

// commitStranded is called once failback has voided the transaction's record.
func (w *mirroring) commitStranded(p *wire.TxnProducer) {
	if p == nil {
		return
	}
	w.source.newClient().askShard(coord.TransactionsTopic, p.TxnID, &wire.EndTxnRequest{Producer: *p, Commit: true}, new(wire.EndTxnResponse), func(err error) {
		if w.c.Count("commit after a failback"); err == nil {
			w.c.Violate("a transaction committed after failback had voided its record")
		}
	})
}

// checkLateWrite verifies that a batch behind the end of a failback comes from a
// delayed request, and is not a voided or refused record.
func (w *mirroring) checkLateWrite(b wire.Batch) {
	if _, ok := b.Marker(); ok {
		return
	}
	w.c.expect(b.Records(new(wire.Decoder), func(r *wire.Record) error {
		result, sent := w.writes[string(r.Key)]
		if !sent || result.Code.Definite() || result.Code == wire.CodeOK && (result.Base != r.Offset || result.Epoch != b.LeaderEpoch()) {
			w.c.Violate("the record at offset %d follows the failback, but its producer got %+v", r.Offset, result)
		}
		return nil
	}))
}

// raceFailback keeps opening transactions at p's coordinator, and commits the youngest as soon as
// any broker knows that the failback has voided their records.
func (w *mirroring) raceFailback(p *wire.TxnProducer) {
	if p == nil {
		return
	}
	c, client := w.source, w.source.newClient()
	var written []wire.TxnProducer
	open := func() {
		req, resp := &wire.InitTxnRequest{Instance: c.newID(), TimeoutMillis: 1500}, new(wire.InitTxnResponse)
		for id := ""; id == "" || c.shardOf(coord.TransactionsTopic, id) != c.shardOf(coord.TransactionsTopic, p.TxnID); {
			id = c.newID().String()
			req.Producer = wire.TxnProducer{TxnID: id, ID: wire.NoProducer}
		}
		client.askShard(coord.TransactionsTopic, req.Producer.TxnID, req, resp, func(err error) {
			if epoch, _ := c.image.Rewind(w.id); err != nil || epoch > 0 {
				return
			}
			var key string
			key = w.write(client, resp.Producer, func() {
				if w.writes[key].Code == wire.CodeOK {
					written = append(written, resp.Producer)
				}
			})
		})
	}
	var poll func(n int)
	poll = func(n int) {
		if epoch, _ := c.image.Rewind(w.id); epoch > 0 {
			for _, p := range written[max(len(written)-2, 0):] {
				w.commitStranded(&p)
			}
			return
		}
		if n%8 == 0 && n < 200 {
			open()
		}
		c.After(4*time.Millisecond, func() { poll(n + 1) })
	}
	poll(0)
}

// strandedGroup is not mirrored.
const strandedGroup = "stranded"

// strandOffset commits an offset beyond the fork in the old source.
func (w *mirroring) strandOffset() {
	req := &wire.OffsetCommitRequest{GroupMember: wire.GroupMember{Group: strandedGroup, Generation: -1},
		Offsets: []wire.GroupOffset{{ID: w.id, Offset: w.produced + 1, Epoch: wire.NoEpoch}}}
	w.c.await("an offset is being committed", func(done func()) {
		w.source.newClient().askShard(coord.GroupsTopic, strandedGroup, req, new(wire.OffsetCommitResponse), func(error) { done() })
	})
}

func (w *mirroring) checkStrandedOffset() {
	req := &wire.OffsetFetchRequest{Group: strandedGroup, Partitions: []wire.PartitionID{w.id}}
	resp := new(wire.OffsetFetchResponse)
	w.c.await("the stranded offset is being read", func(done func()) {
		w.source.newClient().askShard(coord.GroupsTopic, strandedGroup, req, resp, func(err error) {
			if err != nil || resp.Offsets[0].Offset > w.fork {
				w.c.Violate("after a failback to offset %d, a group resumes at %+v, %v", w.fork, resp.Offsets, err)
			}
			done()
		})
	})
}
