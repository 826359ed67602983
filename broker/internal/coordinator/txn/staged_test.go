package txn

import (
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func TestResolveStaged(t *testing.T) {
	for _, protocol := range []Protocol{V1, V2} {
		r, groups := newRig(t), wire.PartitionID{Topic: coord.GroupsTopic, Partition: 1}
		f := func(p Producer, number int64, want wire.TxnState) {
			t.Helper()
			q := peer.ResolveTxnRequest{Producer: p.ID, Previous: number - 1, Partition: groups}
			if got := ask(r, ok, func(done func(peer.ResolveTxnResponse, error)) { r.c.Resolve(q, done) }); got.State != want {
				t.Fatalf("V%d transaction %d is %v, want %v", protocol, number, got.State, want)
			}
		}
		p := r.claim(protocol)
		n := r.add(p, ok, groups)
		f(p, n, wire.TxnOpen)
		r.down = 1
		r.end(p, true, ok)
		f(p, n, wire.TxnOpen) // the outcome is on its way
		r.down, r.loss = 0, 1
		r.Elect()
		f(p, n, wire.TxnCommitted)

		next := r.claim(protocol)
		f(next, r.add(next, ok, groups), wire.TxnOpen)
		f(p, n+1, wire.TxnEmpty) // a forgotten transaction with the same number
	}
}
