package txn

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// claimDeferring returns a producer whose time-out is short enough for its leaders to defer their flushes.
func (r *rig) claimDeferring(protocol Protocol) Producer {
	r.t.Helper()
	p := Producer{TxnID: "t", ID: wire.NoProducer, Protocol: protocol}
	return ask(r, ok, func(done func(Producer, error)) { r.c.Init(p, minFlushEachTimeout-time.Millisecond, done) })
}

// joinUnflushed does what precedes a write that a leader in epoch will not flush.
func (r *rig) joinUnflushed(p Producer, id wire.PartitionID, epoch wire.Epoch) {
	r.t.Helper()
	if p.Protocol == V1 {
		r.add(p, ok, id)
	}
	q := peer.JoinTxnRequest{Producer: p.Wire(), Partition: id, VerifyOnly: p.Protocol == V1, DefersFlush: true, LeaderEpoch: epoch}
	ask(r, ok, func(done func(peer.JoinTxnResponse, error)) { r.c.Join(q, done) })
}

func (r *rig) startCommit(p Producer) *wire.Code {
	code := unanswered
	r.c.End(p, true, func(_ Producer, err error) { code = wire.CodeOf(err) })
	r.Advance(time.Second)
	return &code
}

func (r *rig) wantCode(got *wire.Code, want wire.Code) {
	r.t.Helper()
	if *got != want {
		r.t.Fatalf("got %v, want %v", *got, want)
	}
}

func TestCommitWaitsForTheFlushWithoutItsProducer(t *testing.T) {
	for _, protocol := range []Protocol{V1, V2} {
		r := newRig(t)
		p := r.claimDeferring(protocol)
		r.add(p, ok, a)
		r.joinUnflushed(p, b, 0)
		r.down = 2
		commit := r.startCommit(p)
		r.Advance(endPatience)
		r.wantCode(commit, wire.CodeCoordinatorUnavailable)
		r.wantOutcomes(a)
		healthtest.Want(t, r.c.Health, r.Now(), "transaction_stuck")
		r.down = 0
		r.Advance(time.Second)
		r.wantOutcomes(a, true)
		healthtest.Want(t, r.c.Health, r.Now())
		r.end(p, true, ok)
		if want := []peer.LedPartition{{ID: b}}; !slices.Equal(r.flushes, want) {
			t.Errorf("got the flushes %v, want %v", r.flushes, want)
		}
	}
}

func TestDeposedLeaderIsNotAskedToFlush(t *testing.T) {
	r := newRig(t)
	p := r.claimDeferring(V2)
	r.joinUnflushed(p, a, 1)
	commit := r.startCommit(p)
	r.wantCode(commit, unanswered)
	r.epoch = 1
	r.Advance(maxMarkerPause)
	r.wantCode(commit, ok)
}

func TestLossAbortsOnlyTheTransactionsThatItMayConcern(t *testing.T) {
	f := func(protocol Protocol, failover bool, lossEpoch wire.Epoch, want wire.Code) {
		t.Helper()
		r := newRig(t)
		r.epoch, r.losses = 9, map[wire.PartitionID]wire.Epoch{b: 3}
		p := r.transact(r.claimDeferring(protocol), true, a, b) // in V2, b then joins without a record
		r.joinUnflushed(p, a, 3)
		r.joinUnflushed(p, b, 3)
		r.losses[b] = lossEpoch
		if failover {
			r.Elect()
		}
		r.joinUnflushed(p, b, 9) // as after the loss of all its records
		r.wantCode(r.startCommit(p), want)
		r.wantOutcomes(a, true, want == ok)
		if want == ok && !slices.Contains(r.flushes, peer.LedPartition{ID: a, Epoch: 9}) {
			t.Errorf("%v was not flushed", a)
		}
	}
	for _, protocol := range []Protocol{V1, V2} {
		for _, failover := range []bool{false, true} {
			f(protocol, failover, 3, ok)
			f(protocol, failover, 4, wire.CodeTxnAborted)
		}
	}
}

func TestWhatEndsAWaitingCommit(t *testing.T) {
	f := func(event func(*rig), want wire.Code) {
		t.Helper()
		r := newRig(t)
		p := r.claimDeferring(V2)
		r.joinUnflushed(p, a, 0)
		r.joinUnflushed(p, b, 0)
		r.down = 2
		commit := r.startCommit(p)
		event(r)
		r.Advance(maxMarkerPause)
		r.wantCode(commit, want)
	}
	f(func(r *rig) { r.down, r.losses = 0, map[wire.PartitionID]wire.Epoch{a: 1} }, wire.CodeTxnAborted) // after its flush
	f(func(r *rig) { r.deleted = b.Topic }, ok)
	f(func(r *rig) { r.Elect() }, wire.CodeCoordinatorUnavailable)
	f(func(r *rig) { r.init(Producer{TxnID: "t", ID: wire.NoProducer}, unanswered) }, wire.CodeFencedProducer)
}

func TestJoinThatACommitOvertakesIsRefused(t *testing.T) {
	r := newRig(t)
	p := r.claimDeferring(V2)
	r.add(p, ok, a)
	join := unanswered
	r.c.Join(peer.JoinTxnRequest{Producer: p.Wire(), Partition: b, DefersFlush: true}, func(_ peer.JoinTxnResponse, err error) { join = wire.CodeOf(err) })
	r.end(p, true, ok)
	r.wantCode(&join, wire.CodeConcurrentTxn)
}
