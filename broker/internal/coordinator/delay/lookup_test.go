package delay

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestLookupMissesNothing(t *testing.T) {
	testLookup(t, nil)
	testLookup(t, []byte("wanted")) // by way of the index
}

func testLookup(t *testing.T, key []byte) {
	r, wanted := newRig(t), wire.Record{Key: []byte("wanted"), Headers: []wire.Header{{Key: []byte("h")}}}
	want := map[wire.DelayID]bool{}       // whether it is staged
	r.schedule(wire.CodeOK, 0, wanted, 1) // delivered before the search
	r.targets[1].refuse = wire.CodeNotLeader
	for _, id := range r.schedule(wire.CodeOK, 1, wanted, 1, 900_000) { // one page, partly in an intent
		want[id] = false
	}
	var doomed []wire.DelayID
	for i := range int64(100) {
		r.schedule(wire.CodeOK, 0, wire.Record{Key: wanted.Key, Value: make([]byte, pageBytes/2)}, slices.Repeat([]int64{800_000}, 4)...)
		ids := r.schedule(wire.CodeOK, 0, wanted, 900_000-i, 900_000)
		want[ids[0]] = false
		doomed = append(doomed, ids[1])
	}
	r.txn = wire.TxnProducer{TxnID: "open", ID: 77, Epoch: 1}
	want[r.schedule(wire.CodeOK, 0, wanted, 5)[0]] = true
	r.Advance(time.Second)

	got, steps := map[wire.DelayID]bool{}, 0
	req := wire.ListDelaysRequest{Topic: 2000, Limit: 1000, Search: &wire.Filter{Key: key, Headers: wanted.Headers}}
	for more := true; more; steps++ {
		r.expect(wire.CodeOK, func(done func(error)) {
			r.c.List(req, nil, func(resp *wire.ListDelaysResponse, err error) {
				for _, m := range resp.Matches {
					if !slices.Contains(doomed, m.ID) {
						got[m.ID] = m.Staged
					}
				}
				req.From, more = resp.Next, resp.Next < resp.End
				done(err)
			})
		})
		r.cancel(doomed[len(doomed)-1-steps], wire.CodeOK)
		r.Advance(eraseAfter + tickInterval) // moves the rest of its page
		r.Compact()
		r.Elect()
	}
	if !maps.Equal(got, want) || steps < 4 {
		t.Errorf("found %d records in %d steps, want %d in at least 4:\n%v", len(got), steps, len(want), got)
	}
}
