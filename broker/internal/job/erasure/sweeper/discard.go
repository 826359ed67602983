package sweeper

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	txnBytes         = 512 << 10 // a transaction ends with the letter that reaches this
	txnTimeoutMillis = 10_000
)

var errHeld = errors.New("it is on hold; the erasure continues when that ends")

// A discard removes letters by the protocol of client.Redrive, which queues follow to let a key go on. Each of its
// transactions writes the letters that stay again, and commits the offset after them as a group with the topic's name.
type discard struct {
	*sweep
	id       wire.PartitionID
	producer wire.TxnProducer // its id is the topic's name too
	discards handlertopic.Discards
	report   manageapi.LettersReport

	staying *wire.Builder   // the letters of the next transaction
	leaving []*sweptErasure // the owner of each that it leaves out
}

// discard trims a dead-letter topic up to its present end, and keeps the letters of other records. The erased letters' parts
// are for mirrors and backups. Before the rewrite they would hide a letter from it, and after the trim a crash would lose them.
func (w *sweep) discard(co *task.Coro, t *coord.Topic, letters []erased.Part) error {
	if t.Config.Held() {
		return errHeld
	}
	d := &discard{sweep: w, id: wire.PartitionID{Topic: t.ID}}
	d.report.Group = strings.TrimPrefix(t.Name, wire.DeadLetterTopic("")) // or one that has the same topic
	if err := d.open(co, t.Name); err != nil {
		return err
	}
	if err := d.audit(co); err != nil {
		return err
	}
	addParts := func(co *task.Coro) error { return w.Put(co, erased.AddOps(w.Node.Image(), letters)) }
	err := co.Steps(d.rewrite, addParts, d.trim)
	if d.report.Ended = true; err != nil {
		d.report.Code, d.report.Error = wire.CodeOf(err), fmt.Sprintf("%.500v", err)
	}
	_ = d.audit(co) // the letters have moved whether or not this arrives
	return err
}

// open fences any redrive, which may have an erased letter in its memory, and then finds the letters that wait.
func (d *discard) open(co *task.Coro, name string) error {
	var claim wire.InitTxnResponse
	req := &wire.InitTxnRequest{Producer: wire.TxnProducer{TxnID: name, ID: wire.NoProducer, Epoch: -1}, Instance: d.NewID(), TimeoutMillis: txnTimeoutMillis}
	if err := d.askCoordinator(co, wire.TxnCoordinator, name, req, &claim, nil); err != nil {
		return err
	}
	d.begin(claim.Producer)
	var progress wire.OffsetFetchResponse
	err := d.askCoordinator(co, wire.GroupCoordinator, name, &wire.OffsetFetchRequest{Group: name, Partitions: []wire.PartitionID{d.id}, Stable: true},
		&progress, func() wire.Code { return progress.Offsets[0].Code })
	if err != nil {
		return err
	}
	start, err := d.offset(co, d.id, wire.Earliest)
	if err != nil {
		return err
	}
	d.report.From = max(start, progress.Offsets[0].Offset)
	d.discards = handlertopic.ResumeDiscards(progress.Offsets[0].GroupOffset, d.report.From, d.Node.Now().Wall)
	d.report.End, err = d.offset(co, d.id, wire.Latest)
	return err
}

func (d *discard) begin(p wire.TxnProducer) {
	d.producer, d.leaving = p, nil
	d.staying = wire.NewBuilder(wire.BuilderOptions{Topic: d.id.Topic, Producer: p.ID, ProducerEpoch: p.Epoch, Transactional: true, MaxBytes: wire.MaxMovedBatchBytes})
}

// audit reports to the audit trail, which would otherwise show only the trim.
func (d *discard) audit(co *task.Coro) error {
	return d.Relay.CallOwn(co, d.Node.ID(), manageapi.Request(manageapi.Discard, d.report), new(wire.ManageResponse))
}

func (d *discard) rewrite(co *task.Coro) error {
	if d.report.From >= d.report.End {
		return nil
	}
	err := d.scan(co, d.id, d.report.From, d.report.End, true, func(r *wire.Record, b wire.Batch) error {
		if e, letter, arrived := d.ownerOfStored(r, b.AppendTime()); e != nil {
			d.discards.Add(letter.Topic, letter.Partition, letter.Offset, arrived)
			e.found, d.leaving = true, append(d.leaving, e)
			return nil
		}
		for again := handlertopic.Rewritten(*r, b.AppendTime()); ; {
			if d.staying.Len() < txnBytes {
				if added, err := d.staying.Add(again.Time, again.Key, again.Value, again.Headers); added || err != nil {
					return err
				}
			}
			if err := d.commit(co, r.Offset); err != nil {
				return err
			}
		}
	})
	if err != nil {
		return err
	}
	return d.commit(co, d.report.End)
}

// commit ends a transaction that covers the letters below next. If it fails, the transaction times out.
func (d *discard) commit(co *task.Coro, next wire.Offset) error {
	name := d.producer.TxnID
	if d.staying.Count() > 0 && !mem.Mutant("erasure discards other letters") {
		buf, _ := d.staying.Build() // it fails only without records
		req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: txnTimeoutMillis, Batches: []wire.Batch{bytes.Clone(buf.B)}, TxnID: name}
		buf.Release()
		var resp wire.ProduceResponse
		if err := d.ask(co, d.id, req, &resp, func() wire.Code { return resp.Results[0].Code }); err != nil {
			return err
		}
	}
	progress := &wire.TxnOffsetCommitRequest{Producer: d.producer, Member: wire.GroupMember{Group: name},
		Offsets: []wire.GroupOffset{{ID: d.id, Offset: next, Epoch: wire.NoEpoch, Metadata: d.discards.Encode()}}}
	if err := d.askCoordinator(co, wire.GroupCoordinator, name, progress, new(wire.TxnOffsetCommitResponse), nil); err != nil {
		return err
	}
	var ended wire.EndTxnResponse
	if err := d.askCoordinator(co, wire.TxnCoordinator, name, &wire.EndTxnRequest{Producer: d.producer, Commit: true}, &ended, nil); err != nil {
		return err
	}
	for _, e := range d.leaving {
		e.Discarded++
		d.report.Moved++
	}
	d.begin(ended.Next)
	return nil
}

func (d *discard) trim(co *task.Coro) error {
	return d.ask(co, d.id, &wire.TrimRequest{Topic: d.id.Topic, Before: d.report.End}, new(wire.TrimResponse), nil)
}
