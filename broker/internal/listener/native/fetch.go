package native

import (
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A fetchCall adapts a native fetch request to the data plane.
type fetchCall struct {
	dataplane.Fetch
	server *Server
	call   *rpc.Call
	req    wire.FetchRequest
	resp   wire.FetchResponse
}

var fetchCalls sync.Pool

func (s *Server) fetch(c *rpc.Call) { s.fetchAs(s.caller(c), c) }

func (s *Server) fetchAs(who *admission.Caller, c *rpc.Call) {
	f, ok := fetchCalls.Get().(*fetchCall)
	if !ok {
		f = new(fetchCall)
		f.Done, f.Inline, f.Resumed = f.reply, f.replyInline, func() { f.call.Retime() }
	}
	f.server, f.call = s, c
	if err := c.Decode(&f.req); err != nil {
		f.reply(err)
		return
	}
	if f.Taken = f.req.Replica != wire.NoNode; f.Taken && who != nil {
		f.reply(wire.Errorf(wire.CodeUnsupported, "this listener serves consumers, not replicas"))
		return
	}
	f.Filter, f.Stops = nil, f.req.Stops
	if !f.req.Filter.IsZero() {
		f.Filter = &f.req.Filter
		if err := f.Filter.Check(); err != nil {
			f.reply(err)
			return
		}
	}
	c.DropBody()
	f.Caller, f.Cancelled, f.Timed = who, c.Cancelled(), c.Timed()
	f.Positions, f.MinBytes, f.MaxBytes = f.req.Partitions, int64(f.req.MinBytes), int64(f.req.MaxBytes)
	f.MaxWait, f.Form = time.Duration(f.req.MaxWaitMillis)*time.Millisecond, dataplane.Files
	f.ReadCommitted = f.req.ReadCommitted
	if f.Rack, f.Referrals = "", nil; f.req.Rack != "" && who != nil {
		f.Rack, f.Referrals = f.req.Rack, &s.session(c).referrals
	}
	if f.req.Plain {
		f.Form = dataplane.Plain
	}
	f.NativeCodecsOnly = c.Version == 0
	if f.resp.Session = f.req.Session > 0 && who != nil && !s.session(c).relayed; f.resp.Session {
		if err := s.fetchSession(c, f.req.Session).Attach(&f.Fetch, f.req.Session); err != nil {
			s.refuse(c, err)
			return
		}
	}
	s.Data.Fetch(&f.Fetch)
}

// fetchSession returns the connection's fetch session, or nil. Request 1 replaces it.
func (s *Server) fetchSession(c *rpc.Call, sequence uint32) *dataplane.Session {
	conn := s.session(c)
	if sequence == 1 {
		conn.fetches.Close()
		conn.fetches = s.Data.NewSession()
	}
	return conn.fetches
}

func (f *fetchCall) response() *wire.FetchResponse {
	f.call.RetryAfter(f.RetryAfter)
	f.resp.Partitions = f.Results
	return &f.resp
}

func (f *fetchCall) replyInline(bytes int) bool {
	if !f.call.ReplyFilled(f.response(), bytes, &f.Fetch) {
		return false
	}
	f.finish()
	return true
}

func (f *fetchCall) reply(err error) {
	if err != nil {
		respond(f.call, nil, err)
		return
	}
	f.call.ReplyFiles(f.response(), f.TakeFiles())
	f.finish()
}

// finish counts the errors of a response that has been sent, and recycles f.
func (f *fetchCall) finish() {
	for i := range f.Results {
		if r := &f.Results[i]; f.Caller != nil && !r.Referred {
			f.server.countError(wire.APIFetch, r.Code)
		}
	}
	f.Release()
	if cap(f.Results) <= maxPooledParts {
		f.server, f.call, f.req.Partitions = nil, nil, f.Positions
		fetchCalls.Put(f)
	}
}
