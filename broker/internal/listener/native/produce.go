package native

import (
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// maxPooledParts bounds the batches or partitions of a request whose memory is reused.
const maxPooledParts = 256

// A produceCall adapts a native produce request to the data plane.
type produceCall struct {
	dataplane.Produce
	server *Server
	call   *rpc.Call
	req    wire.ProduceRequest
	resp   wire.ProduceResponse

	stopTimer func() // see timeFirst
}

var produceCalls sync.Pool

func (s *Server) produce(c *rpc.Call) {
	p, ok := produceCalls.Get().(*produceCall)
	if !ok {
		p = new(produceCall)
		p.Done, p.Defer = p.reply, func(w rpc.Later) { p.call.Defer(w) }
	}
	p.server, p.call = s, c
	if err := c.Decode(&p.req); err != nil {
		p.reply(err)
		return
	}
	p.stopTimer = s.timeFirst(c)
	p.Caller, p.Stream, p.Timed = s.caller(c), &s.session(c).stream, c.Timed()
	p.Acks, p.Timeout = p.req.Acks, time.Duration(p.req.TimeoutMillis)*time.Millisecond
	p.Batches, p.Body = p.req.Batches, c.Body()
	p.Routing = p.req.Routing
	p.TxnID, p.Rules = p.req.TxnID, storage.Rules{Conditional: p.req.Conditional, Offset: p.req.ExpectedEnd}
	s.Data.Produce(&p.Produce)
	c.DropBody()
}

// timeFirst times the first produce request of a session, and otherwise returns nil.
// Sampling alone never sees a client that writes once and leaves, or a relayed request.
func (s *Server) timeFirst(c *rpc.Call) (stop func()) {
	if produced := &s.session(c).produced; produced.Load() || produced.Swap(true) || c.Timed() {
		return nil
	}
	began := s.Node.Now().Mono
	return func() { s.conns.Times().Of(wire.APIProduce).Record(s.Node.Now().Mono - began) }
}

func (p *produceCall) reply(err error) {
	if p.stopTimer != nil {
		p.stopTimer()
		p.stopTimer = nil
	}
	p.resp.Results = p.Results
	if err == nil {
		for i := range p.Results {
			p.server.countError(wire.APIProduce, p.Results[i].Code)
		}
	}
	switch {
	case err == nil && p.Acks == wire.AcksNone:
		p.call.NoReply()
	case err == nil && p.AckedBy != nil:
		if flush := p.call.QueueReply(&p.resp); flush != nil {
			p.AckedBy.SendAfterIteration(flush)
		}
	default:
		respond(p.call, &p.resp, err)
	}
	if cap(p.req.Batches) <= maxPooledParts {
		clear(p.req.Batches)
		p.server, p.call, p.Body, p.AckedBy = nil, nil, nil, nil
		produceCalls.Put(p)
	}
}
