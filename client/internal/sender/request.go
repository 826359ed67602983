package sender

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A request is one produce request in flight. The goroutine that claimed it owns it until
// it is sent, and then the one that gets its response.
type request struct {
	s             *Sender
	link          *link
	conn          *rpc.Conn // nil until send has dialled, if the link's goroutine claimed it
	batches       []*batch
	size          int // their bytes
	msg           wire.ProduceRequest
	resp          wire.ProduceResponse
	sent, expires time.Duration
	onResponse    func(error) // handleResponse, allocated once
}

// build encodes the batches that are sent for the first time. It runs without mu, since it
// compresses; no other goroutine changes the bytes of a batch in flight.
func (req *request) build() error {
	req.msg.Acks, req.msg.TxnID = req.s.config.Acks, req.s.config.TxnID
	// The broker times out first, since a timeout here closes the connection
	// that other requests share.
	req.msg.TimeoutMillis = uint32(req.s.config.RequestTimeout * 3 / 4 / time.Millisecond)
	req.msg.Batches, req.msg.Held, req.msg.Routing = req.msg.Batches[:0], req.msg.Held[:0], req.msg.Routing[:0]
	for _, b := range req.batches {
		if b.buf == nil {
			buf, err := b.builder.Build()
			if err != nil {
				return retry.Final(wire.Errorf(wire.CodeInvalidBatch, "build: %v", err))
			}
			b.buf = buf
			if q := b.queue; q.idempotent {
				wire.Batch(buf.B).SetProducer(q.producer, q.epoch, b.seq)
			}
		}
		req.msg.Batches = append(req.msg.Batches, wire.Batch(b.buf.B))
		req.msg.Held = append(req.msg.Held, b.buf)
		if req.s.config.Acks != wire.AcksNone { // a refusal would go unnoticed
			req.msg.Routing = append(req.msg.Routing, b.routing)
		}
	}
	if small := 4 << 10; req.size < small*len(req.batches) {
		clear(req.msg.Held)
		req.msg.Held = req.msg.Held[:0] // cheaper to copy than to gather
	}
	return nil
}

// send writes the request, and does not wait for the response.
func (req *request) send() {
	err := req.build()
	if err == nil && req.conn == nil {
		req.conn, err = req.link.connect()
	}
	if err != nil {
		req.handleResponse(err)
		return
	}
	req.conn.Go(&req.msg, &req.resp, req.onResponse)
}

// maybeExtend gives an expired request more time while its link is slow but makes progress:
// a retry would only send the same bytes again. The caller holds mu.
func (req *request) maybeExtend(now time.Duration) {
	c := &req.s.config
	if now >= req.expires && req.conn != nil && req.conn.Transferring(c.RequestTimeout) {
		req.expires = min(now+time.Second, req.sent+c.DeliveryTimeout)
	}
}

// sendClaimed sends a claimed request, which may be nil, and a few that become due
// meanwhile. The bound frees a caller when others add records as fast as it sends.
func (req *request) sendClaimed() {
	for n := 1; req != nil; n++ {
		l := req.link
		req.send()
		req = l.endSend(n < MaxInFlight)
	}
}

// roundTrip sends a claimed request and handles its response on the caller's goroutine.
func (req *request) roundTrip(ctx context.Context) {
	var sent rpc.Pending
	err := req.build()
	if err == nil {
		sent, err = req.conn.Begin(ctx, &req.msg, &req.resp)
	}
	req.link.endSend(false)
	if err == nil {
		err = sent.Wait(ctx)
	}
	req.finish(err).sendClaimed()
}

// handleResponse usually runs on the connection's reader.
func (req *request) handleResponse(err error) { req.finish(err).sendClaimed() }

// finish locks mu, applies each batch's result and frees the request. It may return a
// claimed one.
func (req *request) finish(err error) (next *request) {
	s := req.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(req.resp.Results); err == nil && n != len(req.batches) && s.config.Acks != wire.AcksNone {
		err = fmt.Errorf("%d results for %d batches: %w", n, len(req.batches), wire.ErrCorrupt)
	}
	now := s.now()
	for i, b := range req.batches {
		e := err
		b.base, b.repeats = -1, nil
		if e == nil && s.config.Acks != wire.AcksNone {
			e = b.setResult(&req.resp.Results[i])
			s.buffer.noteResult(b.queue.topic, &req.resp.Results[i])
		}
		s.observe(b, req.sent, Result{Err: e})
		q := b.queue
		stale, split := q.applyResult(b, e, now, s.backoff)
		if split {
			q.split(b, func() *batch { return s.newBatch(q) })
			s.free.putBatch(b)
		}
		s.metadata.wanted = s.metadata.wanted || stale
		s.collect(q)
		if q.needsID() {
			s.wakeUp()
		}
		if q.link != nil && q.link != req.link {
			q.retryAt = 0
			q.link.schedule() // its new link was waiting for this response
		}
	}
	l := req.link
	l.untrack(req)
	s.free.putRequest(req)
	if s.metadata.wanted {
		s.wakeUp()
	}
	if err == nil {
		s.deliver()
	} else {
		s.deliverSoon()
	}
	if !l.hasUnsent() {
		return nil
	}
	if err == nil {
		next = l.claimCheap()
	}
	if next == nil {
		l.schedule()
	}
	return next
}

func (s *Sender) backoff(n int, hint time.Duration) time.Duration {
	return s.config.Backoff.After(n, hint, rand.Float64())
}
