package txn

import (
	"bytes"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// join is the request of a leader that offers to defer its flushes.
func (r *rig) join(p Producer, id wire.PartitionID, wantFlushEach bool) {
	r.t.Helper()
	if p.Protocol == V1 {
		r.add(p, ok, id)
	}
	q := peer.JoinTxnRequest{Producer: p.Wire(), Partition: id, VerifyOnly: p.Protocol == V1, DefersFlush: true, CanFlushEach: true}
	resp := ask(r, ok, func(done func(peer.JoinTxnResponse, error)) { r.c.Join(q, done) })
	if resp.FlushEach != wantFlushEach {
		r.t.Fatalf("FlushEach is %t", resp.FlushEach)
	}
}

// cutPower gives both partitions a new loss epoch, and reloads the coordinator.
func (r *rig) cutPower() {
	r.epoch++
	r.losses = map[wire.PartitionID]wire.Epoch{a: r.epoch, b: r.epoch}
	r.Elect()
}

func TestPowerCutSparesTransactionsThatFlushEachWrite(t *testing.T) {
	f := func(protocol Protocol, instance wire.UUID, timeout time.Duration, want wire.Code) {
		t.Helper()
		r := newRig(t)
		claim := Producer{TxnID: "t", ID: wire.NoProducer, Protocol: protocol, Instance: instance}
		p := ask(r, ok, func(done func(Producer, error)) { r.c.Init(claim, timeout, done) })
		p = r.transact(p, true, a, b) // in V2, b then joins without a record
		for range 2 {
			r.join(p, a, want == ok)
			r.join(p, b, want == ok)
			r.cutPower()
		}
		r.wantCode(r.startCommit(p), want)
		r.wantOutcomes(b, true, want == ok)
	}
	kafka, native := wire.UUID{}, wire.UUID{1}
	for _, protocol := range []Protocol{V1, V2} {
		f(protocol, kafka, time.Hour, ok)
		f(protocol, kafka, time.Minute, ok)
		f(protocol, kafka, time.Minute-time.Millisecond, wire.CodeTxnAborted)
	}
	f(V2, native, time.Hour, wire.CodeTxnAborted)
}

func TestNativeProducerDefersFlushesAfterItsOwnInit(t *testing.T) {
	r := newRig(t)
	p := r.init(Producer{TxnID: "t", ID: wire.NoProducer, Protocol: V2, Instance: wire.UUID{1}}, ok)
	r.join(p, a, false)
	p.Instance = wire.UUID{2}
	r.join(r.init(p, ok), a, false)
}

func TestStoredFormOfFlushedEach(t *testing.T) {
	r := newRig(t)
	r.join(r.claim(V2), a, true)
	end := r.State(0).End
	batch, _, err := r.Read(0, end-1, end, 1<<20)
	var value []byte
	if err == nil {
		err = wire.Batch(batch).Records(new(wire.Decoder), func(record *wire.Record) error {
			value = bytes.Clone(record.Value)
			return nil
		})
	}
	if err != nil || !bytes.HasSuffix(value, wire.AppendVarint(nil, -1)) {
		t.Errorf("the record %x does not end with a loss epoch below all others: %v", value, err)
	}
}
