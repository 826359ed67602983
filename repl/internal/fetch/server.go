package fetch

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

const maxSessions = 8192

var (
	errNoSession       = &wire.Error{Code: wire.CodeConflict, Message: "unknown fetch session or sequence; start a new session"}
	errTooManySessions = &wire.Error{Code: wire.CodeBusy, Message: "too many replica fetch sessions or partitions"}
)

// A Server is a node's leader side. It is safe for concurrent use.
type Server struct {
	rt                 *sched.Runtime
	source             func(wire.PartitionID) *Source
	requests, bytesOut mem.Counter
	parking            atomic.Bool // see SetParking

	mu       sync.Mutex
	sessions atomic.Pointer[table[*session]] // stored under mu
	closed   error                           // refuses new sessions once set
}

// NewServer returns a server. source finds a partition, or returns nil if it is not
// hosted; every change of its result must be followed by Rebind.
func NewServer(rt *sched.Runtime, source func(wire.PartitionID) *Source) *Server {
	s := &Server{rt: rt, source: source}
	s.sessions.Store(new(table[*session]))
	return s
}

// Requests returns the total of requests received.
func (s *Server) Requests() int64 { return s.requests.Load() }

// BytesOut returns the total of record bytes sent.
func (s *Server) BytesOut() int64 { return s.bytesOut.Load() }

// Sessions returns the number of open sessions.
func (s *Server) Sessions() int { return len(*s.sessions.Load()) }

// ServesOnly reports whether accept holds for the follower of every session.
func (s *Server) ServesOnly(accept func(wire.NodeID) bool) bool {
	return !slices.ContainsFunc(*s.sessions.Load(), func(ses *session) bool { return !accept(ses.node) })
}

// FetchedBy reports whether a session of node has a position in that leader epoch.
func (s *Server) FetchedBy(id wire.PartitionID, node wire.NodeID, epoch wire.Epoch) bool {
	return slices.ContainsFunc(s.sessions.Load().of(node), func(ses *session) bool { return ses.fetches(id, epoch) })
}

// Throttled reports whether node has lately declined records while catching up.
func (s *Server) Throttled(node wire.NodeID) bool {
	return slices.ContainsFunc(s.sessions.Load().of(node), func(ses *session) bool { return int64(s.rt.Mono()) < ses.throttledUntil.Load() })
}

// A request is the reusable state of one Serve call.
type request struct {
	peer.ReplicaFetchRequest
	due       []*Source   // the partitions that its positions make iterate
	displaced []*rpc.Call // earlier requests that it ends
}

// noResults is the response to a displaced request. It is never changed.
var noResults = new(peer.ReplicaFetchResponse)

var requests = sync.Pool{New: func() any { return new(request) }}

func (r *request) release() {
	if cap(r.Positions) <= maxPooledPositions {
		clear(r.due)
		clear(r.displaced)
		r.due, r.displaced = r.due[:0], r.displaced[:0]
		requests.Put(r)
	}
}

// Serve handles a ReplicaFetch request without blocking. If it returns an error,
// the caller must respond with it.
func (s *Server) Serve(c *rpc.Call) error {
	req := requests.Get().(*request)
	defer req.release()
	if err := c.Decode(&req.ReplicaFetchRequest); err != nil {
		return err
	}
	c.DropBody()
	s.requests.Add(1)
	ses, replaced, err := s.sessionFor(&req.ReplicaFetchRequest)
	if err != nil {
		return err
	}
	now := s.rt.Now()
	err = ses.accept(c, req, now.Mono)
	if replaced != nil {
		replaced.close()
	}
	if err != nil {
		return err
	}
	if req.CatchUp && req.MaxBytes == 0 {
		ses.throttledUntil.Store(int64(now.Mono + 4*fetchWait))
	}
	for _, old := range req.displaced {
		old.Reply(noResults)
	}
	// All loops run before anything is sent, so that each connection gets one write.
	for _, src := range req.due {
		src.loop.Iterate(now)
	}
	ses.respond()
	for _, src := range req.due {
		src.loop.AfterIteration()
	}
	return nil
}

// sessionFor returns the request's session, and the older one if it starts a new one.
func (s *Server) sessionFor(req *peer.ReplicaFetchRequest) (ses, replaced *session, err error) {
	r := route{req.Replica, LaneSync, req.Fetcher}
	if req.Unthrottled {
		r.lane = LaneUnthrottled
	} else if req.CatchUp {
		r.lane = LaneCatchUp
	}
	if ses := s.sessions.Load().get(r); ses != nil && ses.brokerEpoch == req.BrokerEpoch && ses.id == req.Session {
		return ses, nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	all := *s.sessions.Load()
	old, order := all.get(r), 1
	if old != nil {
		order = cmp.Or(cmp.Compare(req.BrokerEpoch, old.brokerEpoch), cmp.Compare(req.Session, old.id))
	}
	switch {
	case s.closed != nil:
		return nil, nil, s.closed
	case order == 0:
		return old, nil, nil
	case order < 0 || req.Sequence != 0:
		return nil, nil, errNoSession
	case old == nil && len(all) >= maxSessions:
		return nil, nil, errTooManySessions
	}
	ses = &session{server: s, route: r, brokerEpoch: req.BrokerEpoch, id: req.Session, feeds: map[wire.PartitionID]*feed{}}
	ses.timer.F, ses.spacer.F, ses.lazy.slot = ses.tick, ses.endSpacing, 1
	s.sessions.Store(new(all.with(r, ses)))
	return ses, old, nil
}

// remove forgets ses, unless a newer session has replaced it.
func (s *Server) remove(ses *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions.Store(new(slices.DeleteFunc(slices.Clone(*s.sessions.Load()), func(other *session) bool { return other == ses })))
}

// Rebind tells the sessions that a partition was opened or dropped.
func (s *Server) Rebind(id wire.PartitionID) {
	for _, ses := range *s.sessions.Load() {
		ses.rebind(id)
	}
}

// Close ends all sessions and refuses new ones with why.
func (s *Server) Close(why error) {
	s.mu.Lock()
	s.closed = why
	all := s.sessions.Swap(new(table[*session]))
	s.mu.Unlock()
	for _, ses := range *all {
		ses.close()
	}
}
