package clustersim

import (
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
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
		case to == node && req.API() == wire.APIRaft:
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
