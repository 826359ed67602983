package group

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func TestTableIsStoredOnceAndLeavesWithItsOffset(t *testing.T) {
	r := newRig(t, 1)
	r.image = nodetest.New(t).Node.Image()
	r.seekShares(at(0, 5)).ok()
	id, plain := at(0, 0)[0].ID, r.Compact()
	r.do(func(done func(error)) { r.c.CommitInOrder(nobody, at(0, 5), wire.CommitOrder{Sender: 7}, done) }).ok()
	encode := func(next wire.Offset, key uint64) (head, table string) {
		_, metadata := (&state.State{Next: next, Parked: []state.ParkedKey{{Key: key, Waiting: true}}}).Encode()
		return state.Split(metadata)
	}
	save := func(next wire.Offset, metadata string, want wire.Code) {
		t.Helper()
		st := peer.ShareState{ID: id, Token: 7, Sequence: uint64(next), Offset: next, Metadata: metadata}
		req := &peer.SaveSharesRequest{Group: "g", States: []peer.ShareState{st}}
		resp := call(r, func(done func(*peer.SaveSharesResponse, error)) { r.c.SaveShares(req, done) }).ok()
		equal(t, "the result", resp.Results[0].Code, want)
	}

	head, table := encode(6, 1)
	save(6, head+table, wire.CodeOK)
	other, _ := encode(7, 2)
	save(7, other, wire.CodeConflict)
	head, _ = encode(8, 1)
	save(8, head, wire.CodeOK)
	equal(t, "the live records", r.Compact(), plain+1)
	r.Elect()
	equal(t, "the state after a failover", r.fetch(0).Metadata, head+table)

	r.seekShares(at(0, 5)).ok()
	equal(t, "the live records after a seek", r.Compact(), plain)
	r.commitMirrored([]wire.GroupOffset{{ID: id, Offset: 8, Metadata: head + table}})
	r.do(func(done func(error)) { r.c.DeleteAllOrNone("g", []wire.PartitionID{id}, done) }).ok()
	equal(t, "the live records after a deletion", r.Compact(), plain-1)
}
