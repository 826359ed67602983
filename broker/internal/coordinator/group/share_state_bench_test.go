package group

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// BenchmarkSaveShares is all that a queue's coordinator does for a round of one leader: it decodes the
// request, appends the states to a log in memory, and encodes the response. A state may cover any number of records.
func BenchmarkSaveShares(b *testing.B) {
	const partitions = 32
	r := newRig(b, partitions)
	req := peer.SaveSharesRequest{Group: "g"}
	for n := range int32(partitions) {
		offsets := at(n, 0)
		r.seekShares(offsets).ok()
		r.do(func(done func(error)) { r.c.CommitInOrder(nobody, offsets, wire.CommitOrder{Sender: 7}, done) }).ok()
		req.States = append(req.States, peer.ShareState{ID: offsets[0].ID, Token: 7})
	}
	var request, response []byte
	for b.Loop() {
		first := wire.Offset(req.States[0].Sequence * 100)
		locked := state.State{Next: first + 100, Runs: []state.Run{{First: first, Length: 100, Deliveries: 1, Kind: state.Locked}}}
		offset, metadata := locked.Encode()
		for i := range req.States {
			st := &req.States[i]
			st.Sequence, st.Offset, st.Metadata = st.Sequence+1, offset, metadata
		}
		request = req.AppendTo(request[:0], 0)
		var decoded peer.SaveSharesRequest
		if err := wire.DecodeBody(new(wire.Reader), &decoded, 0, request); err != nil {
			b.Fatal(err)
		}
		resp := call(r, func(done func(*peer.SaveSharesResponse, error)) { r.c.SaveShares(&decoded, done) }).ok()
		equal(b, "the result", resp.Results[0].Code, wire.CodeOK)
		response = resp.AppendTo(response[:0], 0)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*partitions), "ns/state")
}
