package share

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/share/queue"
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// A strictRig has a key whose second record waits behind the dead letter of its first.
type strictRig struct {
	*rig
	letters, retries *repl.Partition
	progress         wire.Offset
	onProgress       func()      // runs once, before the progress is read
	retried          wire.Offset // the stored offset of the retry topic
	retriesCode      wire.Code   // of its loads
}

func newStrictRig(t *testing.T) *strictRig {
	r := &strictRig{rig: newRig(t)}
	r.Attach(func(*coord.Image) { r.s.Refresh() }, node.Handlers{
		peer.APILoadShares: r.load, peer.APISaveShares: r.save,
		wire.APIFetch: r.fetch, wire.APIListOffsets: r.listOffsets, wire.APIOffsetFetch: r.fetchProgress,
	})
	r.setOrder("strict")
	r.letters, r.retries = r.Create(wire.DeadLetterTopic("g")), r.Create(wire.RetryTopic("g", "t"))
	r.Append(r.p, "a=paid", "a=shipped")
	r.appendLetter(r.letters)
	st := state.State{Next: 1, Parked: []state.ParkedKey{{Key: queue.Hash([]byte("a")), Waiting: true}}}
	r.stored.Offset, r.stored.Metadata = st.Encode()
	return r
}

func (r *strictRig) load(c *rpc.Call) {
	var req peer.LoadSharesRequest
	var resp peer.LoadSharesResponse
	r.Must(c.Decode(&req))
	for _, p := range req.Partitions {
		result := peer.ShareResult{Offset: r.stored.Offset, Metadata: r.stored.Metadata}
		if p.ID == r.retries.ID() {
			result = peer.ShareResult{Code: r.retriesCode, Offset: r.retried}
		}
		resp.Results = append(resp.Results, result)
	}
	c.Reply(&resp)
}

func (r *strictRig) save(c *rpc.Call) {
	var req peer.SaveSharesRequest
	r.Must(c.Decode(&req))
	c.Reply(&peer.SaveSharesResponse{Results: make([]peer.ShareResult, len(req.States))})
}

func (r *strictRig) listOffsets(c *rpc.Call) {
	var req wire.ListOffsetsRequest
	r.Must(c.Decode(&req))
	r.s.Data.ListOffsets(nil, req.Queries, false, func(results []wire.OffsetResult, err error) {
		r.Must(err)
		c.Reply(&wire.ListOffsetsResponse{Results: results})
	})
}

func (r *strictRig) fetchProgress(c *rpc.Call) {
	if f := r.onProgress; f != nil {
		r.onProgress = nil
		f()
	}
	c.Reply(&wire.OffsetFetchResponse{Offsets: []wire.FetchedOffset{{GroupOffset: wire.GroupOffset{Offset: r.progress}}}})
}

func (r *strictRig) appendLetter(p *repl.Partition) {
	e := handlertopic.Envelope{Record: wire.Record{Key: []byte("a"), Value: []byte("paid")}, Topic: "t"}
	record, builder := e.Seal(), wire.NewBuilder(wire.BuilderOptions{Topic: p.ID().Topic})
	builder.Add(r.Now().Wall, record.Key, record.Value, record.Headers)
	buf, err := builder.Build()
	r.Must(err)
	r.Must(r.Wait(func(done func(error)) {
		p.Submit([]repl.Write{{Batch: buf.B, Acks: wire.AcksAll, Done: func(_ storage.Appended, err error) { done(err) }}})
	}))
}

func (r *strictRig) redrive() {
	r.appendLetter(r.retries)
	r.progress = 1
}

func (r *strictRig) expectFetch(want string) {
	r.t.Helper()
	o := r.send("m", 9)
	r.Advance(2 * time.Second)
	r.expect(o, want)
}

func TestKeyWaitsBehindALetterThatTheOldLeaderWroteLate(t *testing.T) {
	r := newStrictRig(t)
	r.redrive()
	r.retriesCode = wire.CodeUnknownEpoch
	r.expectFetch("got")
	r.appendLetter(r.letters)
	r.retried, r.retriesCode = 1, wire.CodeOK
	r.expectFetch("got")
	r.expectFetch("got")
	r.progress = 2
	r.expectFetch("got 1:1")
}

func TestKeyDoesNotWaitForAnAbortedLetter(t *testing.T) {
	r := newStrictRig(t)
	r.redrive()
	r.expectFetch("got 0:1")
	m := r.s.machines["g"]
	m.post(func() { // a move fails before the rejection is stored
		part := movePart{m.partitions.list[0].streams[redriven], []queue.Letter{{Key: queue.Hash([]byte("a"))}}}
		part.hold(1)
		m.partitions.reload(part.stream)
	})
	r.expectFetch("got 0:1")
	r.send("m", 0, 0)
	r.expectFetch("got 1:1")
}

func TestDiscardDuringTheRoundOfAnotherPartition(t *testing.T) {
	r := newStrictRig(t)
	r.expectFetch("got")
	m := r.s.machines["g"]
	r.onProgress = func() { // as if the key had begun to wait after the round began
		m.letters.round.streams, r.progress = nil, 1
	}
	r.Advance(time.Second)
	r.expectFetch("got 1:1")
}
