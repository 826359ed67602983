package group

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
	"github.com/teralog/teralog/wire"
)

func (r *rig) stage(who wire.GroupMember, producer wire.ProducerID, number int64, offset wire.Offset) *reply[struct{}] {
	verify := func(_ int32, done func(int64, error)) { done(number, nil) }
	return r.do(func(done func(error)) {
		r.c.CommitTxn(TxnCommit{GroupMember: who, Offsets: at(0, offset), Order: wire.CommitOrder{}, Producer: producer, Verify: verify}, done)
	})
}

func (r *rig) endTxn(producer wire.ProducerID, number int64, commit bool) {
	r.do(func(done func(error)) { r.c.EndTxn(0, producer, number, commit, done) }).ok()
}

// wantOffset checks the live state and then the state replayed from a compacted log.
func (r *rig) wantOffset(offset wire.Offset, code wire.Code) {
	r.t.Helper()
	for range 2 {
		got := r.fetch(0)
		equal(r.t, "offset", fmt.Sprint(got.Offset, got.Code), fmt.Sprint(offset, code))
		r.Compact()
		r.Elect()
	}
}

func TestOffsetsExpireOnlyWhenUnused(t *testing.T) {
	r := newRig(t, 2)
	r.commit(nobody, at(0, 5)).ok()
	req := joinRequest("a")
	req.RebalanceMillis = 3_600_000
	a := r.joinWith(req)
	r.Advance(6 * time.Minute)
	r.commit(nobody, at(0, 6)).want(wire.CodeGroupNotEmpty)
	a.holding = true
	b := r.join("b")
	r.Advance(6 * time.Minute) // rebalancing
	r.leave(a.GroupMember).ok()
	r.leave(b.GroupMember).ok()
	r.Advance(time.Minute)
	r.wantOffset(5, wire.CodeOK)

	r.stage(nobody, 1, 1, 7).ok()
	r.Advance(6 * time.Minute)
	r.endTxn(1, 1, true)
	r.wantOffset(7, wire.CodeOK)
	r.Advance(3 * time.Minute)
	equal(t, "expired groups", fmt.Sprint(r.expired), "[g]")
	r.c.runtime.DoAt(0, func(s *machine) { equal(t, "charged bytes", s.bytes, 0) }, func(err error) { t.Fatal(err) })
	r.wantOffset(-1, wire.CodeOK)
	equal(t, "keys left", r.Compact(), 0)
}

func TestTransactionalOffsets(t *testing.T) {
	r := newRig(t, 1)
	r.stage(nobody, 1, 1, 10).ok()
	r.wantOffset(-1, wire.CodeUnstableOffset)
	r.endTxn(1, 1, true)
	r.stage(nobody, 1, 2, 20).ok()
	r.endTxn(1, 1, true) // repeated late
	r.wantOffset(-1, wire.CodeUnstableOffset)
	r.endTxn(1, 2, false)
	r.wantOffset(10, wire.CodeOK)

	// The later offset wins, not the later end.
	r.stage(nobody, 2, 1, 30).ok()
	r.stage(nobody, 1, 3, 40).ok()
	r.wantOffset(-1, wire.CodeUnstableOffset)
	r.endTxn(1, 3, true)
	r.endTxn(2, 1, true)
	r.wantOffset(40, wire.CodeOK)
	r.stage(nobody, 1, 4, 50).ok()
	r.commit(nobody, at(0, 60)).ok()
	r.endTxn(1, 4, true)
	r.wantOffset(60, wire.CodeOK)

	var verified func(int64, error)
	late := r.do(func(done func(error)) {
		r.c.CommitTxn(TxnCommit{GroupMember: nobody, Offsets: at(0, 70), Order: wire.CommitOrder{}, Producer: 1, Verify: func(_ int32, done func(int64, error)) { verified = done }}, done)
	})
	r.endTxn(1, 5, false)
	verified(5, nil)
	r.wantOffset(60, wire.CodeOK)
	late.want(wire.CodeInvalidTxnState)
	r.stage(wire.GroupMember{Group: "g", Member: "zombie"}, 1, 6, 80).want(wire.CodeUnknownMember)
}

func TestCommitLimits(t *testing.T) {
	r := newRig(t, 1)
	long := at(0, 1)
	long[0].Metadata = strings.Repeat("m", wire.MaxCommitMetadata+1)
	r.commit(nobody, long).want(wire.CodeTooLarge)
	r.commit(nobody, at(1, 1)).want(wire.CodeUnknownPartition)
	equal(t, "log end", r.State(0).End, 0)
	for i := range maxShardGroups {
		if i == maxShardGroups*9/10 {
			healthtest.Want(t, r.c.Health, r.Now())
			r.Advance(blockedCheckInterval)
			healthtest.Want(t, r.c.Health, r.Now(), "near_limit")
		}
		r.commit(wire.GroupMember{Group: fmt.Sprint(i)}, at(0, 1)).ok()
	}
	r.commit(nobody, at(0, 1)).want(wire.CodeGroupLimit)
	r.commit(wire.GroupMember{Group: "7"}, at(0, 2)).ok()
	r.do(func(done func(error)) { r.c.Delete("7", done) }).ok()
	r.commit(nobody, at(0, 1)).ok()
}

func TestDelayedCommitOverwritesNothing(t *testing.T) {
	r := newRig(t, 1)
	commit := func(sender, n uint64) {
		r.do(func(done func(error)) {
			r.c.CommitInOrder(nobody, at(0, wire.Offset(n)), wire.CommitOrder{Sender: sender, Sequence: n}, done)
		}).ok()
	}
	stage := func(number int64, n uint64) {
		verify := func(_ int32, done func(int64, error)) { done(number, nil) }
		req := TxnCommit{GroupMember: nobody, Offsets: at(0, wire.Offset(n)), Order: wire.CommitOrder{Sender: 1, Sequence: n}, Producer: 1, Verify: verify}
		r.do(func(done func(error)) { r.c.CommitTxn(req, done) }).ok()
	}
	commit(1, 2)
	r.Elect()
	commit(1, 1)
	r.wantOffset(2, wire.CodeOK)

	stage(1, 5)
	r.Elect()
	stage(1, 4)
	commit(1, 3)
	r.wantOffset(-1, wire.CodeUnstableOffset)
	r.endTxn(1, 1, true)
	commit(1, 3)
	r.wantOffset(5, wire.CodeOK)

	stage(2, 7)
	commit(1, 6) // it counts, since the later one aborts
	r.endTxn(1, 2, false)
	r.wantOffset(6, wire.CodeOK)

	commit(1, 9)
	stage(3, 8)
	r.endTxn(1, 3, true)
	r.wantOffset(9, wire.CodeOK)
	commit(2, 1)
	r.wantOffset(1, wire.CodeOK)
}
