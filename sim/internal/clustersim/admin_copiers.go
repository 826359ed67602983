package clustersim

import (
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// startCopiers starts the clients that leave what only an erasure's search finds: delayed retries, and aborted records.
func (w *adminClients) startCopiers() {
	w.site.await("the transaction coordinators are being created", func(done func()) {
		w.client.createCoordinators([]wire.CoordinatorKind{wire.TxnCoordinator}, done)
	})
	w.repeat(500*time.Millisecond, w.retryLater)
	w.repeat(time.Second, w.writeAndAbort)
}

// copyJob returns a copy of a recent job for the retry or the dead-letter topic, or nil. Like a handler it copies no erased job.
func (w *adminClients) copyJob(name string) (*owedRecord, wire.PartitionID, wire.Record) {
	t, source, all := w.site.image.Topic(name), w.site.image.Topic(queueTopic), w.ledger.records
	for i := len(all) - 1 - w.Rand("admin's clients").IntN(50); i >= 0 && t != nil && source != nil; i-- {
		job := all[i]
		if job.topic != queueTopic || !job.owed() || int(job.partition) >= len(source.States) || name == retryTopic && int(job.partition) >= len(t.States) {
			continue
		}
		r, id := w.ledger.addCopy(name, job), wire.PartitionID{Topic: t.ID, Partition: job.partition % int32(len(t.States))}
		e := handlertopic.Envelope{Record: wire.Record{Offset: job.offset, Time: job.time, Key: job.jobKey(), Value: r.value()}, Topic: queueTopic, Partition: job.partition, Attempts: 1}
		return r, id, e.Seal()
	}
	return nil, wire.PartitionID{}, wire.Record{}
}

func (w *adminClients) retryLater() {
	if r, id, record := w.copyJob(retryTopic); r != nil {
		w.delay(r, id, w.drawDue(w.plan.distant && w.OneIn("admin's clients", 2)), record)
	}
}

// writeAndAbort makes one attempt at each step. After a failure its transaction times out.
func (w *adminClients) writeAndAbort() {
	name := []string{plainTopic, compactedTopic, tieredTopic, retryTopic, letterTopic}[w.Rand("admin's clients").IntN(5)]
	var r *owedRecord
	var id wire.PartitionID
	var record wire.Record
	if kindOf(name).madeByBrokers() {
		r, id, record = w.copyJob(name)
	} else if r, id = w.newRecord(name); r != nil {
		record = wire.Record{Key: r.value(), Value: r.value()}
	}
	if r == nil {
		return
	}
	r.aborted = true
	claim := new(wire.InitTxnResponse)
	req := &wire.InitTxnRequest{Producer: wire.TxnProducer{TxnID: w.site.newID().String(), ID: wire.NoProducer}, Instance: w.site.newID(), TimeoutMillis: 2000}
	coordinator := w.site.shardOf(coord.TransactionsTopic, req.Producer.TxnID)
	w.client.callLeader(coordinator, req, claim, func(err error) {
		if err != nil {
			return
		}
		p := claim.Producer
		batch := w.site.batchOf(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition, Producer: p.ID, ProducerEpoch: p.Epoch, Transactional: true}, record)
		w.client.callLeader(id, &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, TxnID: p.TxnID, Batches: []wire.Batch{batch}}, new(wire.ProduceResponse), func(error) {
			w.client.callLeader(coordinator, &wire.EndTxnRequest{Producer: p}, new(wire.EndTxnResponse), func(error) {})
		})
	})
}
