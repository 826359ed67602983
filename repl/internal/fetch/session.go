package fetch

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

// lazyEvery is the least time between two passes over a session's lazy queue.
const lazyEvery = 50 * time.Millisecond

// A session is the leader's end of a fetcher. Partitions queue their feeds when
// they change, so an idle partition costs a request nothing.
type session struct {
	server *Server
	route
	brokerEpoch int64       // the follower's
	id          uint64      // with brokerEpoch, orders the sessions of a route
	timer       mem.Timer   // calls tick
	waiting     atomic.Bool // call is set and may get results; written under mu
	collecting  atomic.Bool // a goroutine in respond is building the response

	urgent feedQueue // feeds with changes worth a response
	lazy   feedQueue // feeds of which only watermarks changed

	mu       sync.Mutex // never taken in an event loop
	feeds    map[wire.PartitionID]*feed
	sequence uint64        // of the next request
	call     *wire.Call    // the waiting request, or nil
	maxBytes int           // its limit
	deadline time.Duration // of call; without one, of the session
	armed    time.Duration // when timer fires, at most deadline; 0: it is not set
	lazyAt   time.Duration // lazy is not served before
	closed   bool
}

// accept makes c the waiting request and records its positions.
func (s *session) accept(c *wire.Call, req *request) (superseded *wire.Call, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed || req.Sequence != s.sequence:
		return nil, errNoSession
	case len(s.feeds) > sched.MaxPartitions:
		return nil, errTooManySessions
	}
	s.sequence++
	for _, at := range req.Positions {
		if src := s.record(at); src != nil {
			req.reported = append(req.reported, src)
		}
	}
	superseded, s.call, s.maxBytes = s.call, c, int(min(req.MaxBytes, maxFetchBytes))
	s.waiting.Store(s.maxBytes > 0)
	s.setDeadline(s.server.rt.Mono() + min(time.Duration(req.MaxWaitMillis)*time.Millisecond, sessionTimeout))
	return superseded, nil
}

// record stores one position and returns its partition, nil if it is not hosted.
// The position stays either way: the follower's metadata may be ahead of this node's.
func (s *session) record(at wire.ReplicaPosition) *Source {
	f := s.feeds[at.ID]
	if f == nil {
		f = &feed{session: s}
		s.feeds[at.ID] = f
		f.bind(s.server.source(at.ID))
	}
	src := f.source
	f.move(at)
	if at.Token == 0 {
		delete(s.feeds, at.ID)
		f.bind(nil)
	}
	return src
}

// rebind connects the feed of a partition that was opened or dropped.
func (s *session) rebind(id wire.PartitionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.feeds[id]; f != nil {
		f.bind(s.server.source(id))
	}
}

// setDeadline moves the timer only to an earlier time; tick handles the rest.
func (s *session) setDeadline(at time.Duration) {
	if s.deadline = at; s.armed == 0 || at < s.armed {
		s.armed = max(at, 1)
		s.server.rt.Wheel.Set(&s.timer, at)
	}
}

// tick ends the long poll, or an idle session, at its deadline.
func (s *session) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = 0
	switch now := s.server.rt.Mono(); {
	case s.closed:
	case now < s.deadline:
		s.setDeadline(s.deadline)
	case s.call != nil:
		s.server.rt.Spawn(s.reply)
	default:
		s.server.rt.Spawn(s.close)
	}
}

// respond completes the waiting request if there are results. It is called outside
// event loops. Partitions do not contend for the session's mutex: while one builds
// the response, the others only queue their feeds, and it checks again afterwards.
func (s *session) respond() {
	collect := func() (*wire.Call, *response) {
		defer s.collecting.Store(false)
		return s.collect()
	}
	for s.waiting.Load() && s.urgent.length.Load() > 0 && s.collecting.CompareAndSwap(false, true) {
		s.send(collect())
	}
}

// reply completes a request whose deadline has passed.
func (s *session) reply() { s.send(s.collect()) }

func (s *session) send(c *wire.Call, r *response) {
	if c != nil {
		s.server.bytesOut.Add(int64(r.bytes))
		r.send(c)
	}
	r.release()
}

// collect takes the waiting request and its response, or nil if it keeps waiting.
func (s *session) collect() (c *wire.Call, r *response) {
	r = responses.Get().(*response)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.call == nil {
		return nil, r
	}
	r.maxBytes = s.maxBytes
	for n := s.urgent.length.Load(); n > 0 && !r.full(); n-- {
		s.urgent.pop().serve(r, false)
	}
	now := s.server.rt.Mono()
	if len(r.Results) == 0 && now < s.deadline {
		return nil, r
	}
	if now >= s.lazyAt {
		s.lazyAt = now + lazyEvery
		for n := s.lazy.length.Load(); n > 0 && !r.full(); n-- {
			s.lazy.pop().serve(r, true)
		}
	}
	c, s.call = s.call, nil
	s.waiting.Store(false)
	s.setDeadline(now + sessionTimeout)
	return c, r
}

// close ends the session. Its partitions start counting the follower's lag.
func (s *session) close() {
	s.server.remove(s)

	s.mu.Lock()
	var left []*Source
	for _, id := range slices.SortedFunc(maps.Keys(s.feeds), sched.CompareIDs) {
		if f := s.feeds[id]; f.source != nil {
			left = append(left, f.source)
			f.bind(nil)
		}
	}
	c := s.call
	s.call, s.feeds, s.closed = nil, nil, true
	s.waiting.Store(false)
	s.server.rt.Wheel.Stop(&s.timer)
	s.mu.Unlock()

	if c != nil {
		c.ReplyError(errNoSession)
	}
	for _, src := range left {
		src.loop.Poll()
	}
}
