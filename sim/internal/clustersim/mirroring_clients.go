package clustersim

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// startClients uses the source until the faults end, also after a promotion.
func (w *mirroring) startClients() {
	source, client := w.source, w.source.newClient()
	w.c.every("mirrored writes", 80*time.Millisecond, func() { w.write(client, wire.TxnProducer{}, func() {}) })
	client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator}, func() {
		w.c.every("mirrored transactions", 400*time.Millisecond, func() { w.transact(client) })
		source.After(source.Between("mirroring", 0, 3*time.Second), func() { w.commit(client) })
	})
}

// write makes one attempt, in p's transaction if it has one, and returns the key of its result in w.writes.
func (w *mirroring) write(client *client, p wire.TxnProducer, done func()) string {
	key := w.c.newID().String()
	w.writes[key] = wire.ProduceResult{Code: wire.CodeTimeout}
	o := wire.BuilderOptions{Topic: w.id.Topic, Producer: p.ID, ProducerEpoch: p.Epoch, Transactional: p.TxnID != ""}
	req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, TxnID: p.TxnID, Batches: []wire.Batch{w.c.keyedBatch(o, []byte(key))}}
	resp := new(wire.ProduceResponse)
	client.callLeader(w.id, req, resp, func(err error) {
		if err == nil {
			w.writes[key] = resp.Results[0]
		}
		if err == nil && resp.Results[0].Code == wire.CodeOK {
			w.produced = max(w.produced, resp.Results[0].Base)
		}
		done()
	})
	return key
}

// transact runs one transaction, whose outcome the logs show.
func (w *mirroring) transact(client *client) {
	c, resp := w.c, new(wire.InitTxnResponse)
	name := fmt.Sprint(c.newID())
	req := &wire.InitTxnRequest{Instance: c.newID(), TimeoutMillis: 1500, Producer: wire.TxnProducer{TxnID: name, ID: wire.NoProducer}}
	client.askShard(coord.TransactionsTopic, name, req, resp, func(err error) {
		c.expect(err)
		w.write(client, resp.Producer, func() {
			c.After(c.Between("mirroring", 0, time.Second), func() {
				end := &wire.EndTxnRequest{Producer: resp.Producer, Commit: c.OneIn("mirroring", 2)}
				client.askShard(coord.TransactionsTopic, name, end, new(wire.EndTxnResponse), func(error) {})
			})
		})
	})
}

func (w *mirroring) commit(client *client) {
	req := &wire.OffsetCommitRequest{GroupMember: wire.GroupMember{Group: mirroredGroup, Generation: -1},
		Offsets: []wire.GroupOffset{{ID: w.id, Offset: w.produced, Epoch: wire.NoEpoch}}}
	client.askShard(coord.GroupsTopic, mirroredGroup, req, new(wire.OffsetCommitResponse), func(err error) {
		if err == nil && !w.promoting {
			w.consumed = req.Offsets[0].Offset
		}
	})
}
