package delay

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// firstAttempt is keysRequest from a broker that knows the shard's epoch.
func (r *rig) firstAttempt(keys ...string) *peer.CancelInShardRequest {
	req := r.keysRequest(keys...)
	req.FirstAttempt, req.Epoch = true, r.State(0).Epoch
	return req
}

func TestShardJoinsATransactionOnce(t *testing.T) {
	r := newRig(t)
	var joins []func()
	r.c.config.Verify = func(p wire.TxnProducer, _ int32, _ wire.TopicID, done func(int64, error)) {
		joins = append(joins, func() { done(int64(p.Epoch), nil) })
	}
	stored, session := 0, byte(0)
	schedule := func(p wire.TxnProducer, target wire.PartitionID, wantJoins int) {
		t.Helper()
		builder := wire.NewBuilder(wire.BuilderOptions{Topic: target.Topic, Partition: target.Partition})
		builder.Add(0, nil, nil, nil)
		buf, _ := builder.Build()
		session++
		req := &wire.ScheduleRequest{Session: wire.DelaySession{ID: wire.UUID{session}}, Txn: p, Times: []wire.DelayTime{{Millis: halfAnHour, Relative: true}}, Batch: buf.B}
		r.c.Schedule(Schedule{ScheduleRequest: req, MaxBatchBytes: 1000}, func(_ wire.ScheduleResponse, err error) {
			if err == nil {
				stored++
			}
			buf.Release()
		})
		r.Settle()
		if len(joins) != wantJoins {
			t.Fatalf("%d joins, want %d", len(joins), wantJoins)
		}
	}
	p, target := wire.TxnProducer{TxnID: "t", ID: 7, Epoch: 1}, wire.PartitionID{Topic: 2000}
	for target.Partition = range 20 {
		schedule(p, target, 1)
	}
	joins[0]()
	r.Settle()
	schedule(p, target, 1)
	if stored != 21 {
		t.Fatalf("%d of 21 requests were stored", stored)
	}

	schedule(p, wire.PartitionID{Topic: 2001}, 2) // the transaction must learn of each target
	schedule(wire.TxnProducer{TxnID: "other", ID: 7, Epoch: 1}, target, 3)
	schedule(wire.TxnProducer{TxnID: "t", ID: 7, Epoch: 2}, target, 4)
	r.expect(wire.CodeOK, func(done func(error)) { r.c.EndTxn(0, 7, 1, true, done) })
	schedule(p, target, 5) // it comes after the end
	r.Advance(time.Second)
	schedule(p, target, 6) // the coordinator may have moved
}

func TestShardWithoutTheKeyWritesNothing(t *testing.T) {
	r := newRig(t)
	r.schedule(wire.CodeOK, 0, wire.Record{Key: []byte("known")}, halfAnHour)
	f := func(req *peer.CancelInShardRequest, wantCancelled int64, wantAppend bool) {
		t.Helper()
		r.AppendedBytes = 0
		if got := r.cancelKeys(wire.CodeOK, req).Cancelled; got != wantCancelled || (r.AppendedBytes > 0) != wantAppend {
			t.Errorf("cancelled %d records and appended %d bytes", got, r.AppendedBytes)
		}
	}
	f(r.firstAttempt("unknown"), 0, false)
	f(r.firstAttempt("unknown", "known"), 1, true)

	later := r.firstAttempt("unknown")
	later.Epoch++ // so this leader may be deposed
	f(later, 0, true)

	// The first attempt is held up. It arrives after the second, a failover and a new record.
	first := r.firstAttempt("k")
	second := *first
	second.FirstAttempt = false
	f(&second, 0, true)
	r.Elect()
	r.session.ID[0]++
	r.schedule(wire.CodeOK, 0, wire.Record{Key: []byte("k")}, halfAnHour)
	f(first, 0, false)
}
