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
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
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
	spacer      mem.Timer   // calls endSpacing
	waiting     atomic.Bool // the oldest credit may get results; written under mu
	collecting  atomic.Bool // a goroutine in respond is building or sending a response

	throttledUntil atomic.Int64 // see Server.Throttled
	parkedUntil    atomic.Int64 // when the request after a parked one is late; 0: not parked; written under mu

	urgent feedQueue // feeds with changes worth a response
	lazy   feedQueue // feeds of which only watermarks changed

	mu       sync.Mutex // never taken in an event loop
	feeds    map[wire.PartitionID]*feed
	sequence uint64        // of the next request
	credits  []credit      // oldest first, at most maxCredits
	ahead    uint64        // the newest request's Ahead
	deadline time.Duration // of the oldest credit; without one, of the session
	armed    time.Duration // when timer fires, at most deadline; 0: it is not set
	lazyAt   time.Duration // lazy is not served before
	spaces   bool          // the follower's window has grown; see creditInterval
	spacing  bool          // spacer is set, and only an expired request is answered before it fires
	closed   bool
}

// A credit is a waiting request.
type credit struct {
	call              *rpc.Call
	maxBytes          int
	arrived, deadline time.Duration
	parked            bool // when it arrived
}

// accept makes c a waiting request and records its positions.
func (s *session) accept(c *rpc.Call, req *request, now time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed || req.Sequence != s.sequence:
		return errNoSession
	case len(s.feeds) > sched.MaxPartitions:
		return errTooManySessions
	}
	s.sequence++
	for i := range req.Positions {
		if src := s.record(&req.Positions[i], now); src != nil {
			req.due = append(req.due, src)
		}
	}
	for len(s.credits) > min(int(req.Keep), maxCredits-1) || len(s.credits) > 0 && s.credits[0].maxBytes == 0 {
		req.displaced = append(req.displaced, s.credits[0].call)
		s.credits = slices.Delete(s.credits, 0, 1)
	}
	wait := s.grantWait(time.Duration(req.MaxWaitMillis)*time.Millisecond, now)
	s.ahead, s.spaces = uint64(req.Ahead), req.Keep >= baseCredits
	s.setCredits(append(s.credits, credit{c, int(min(req.MaxBytes, maxFetchBytes)), now, now + wait, wait > fetchWait}), now)
	return nil
}

func (s *session) setCredits(credits []credit, now time.Duration) {
	oldest := credit{deadline: now + sessionTimeout}
	if s.credits = credits; len(credits) > 0 {
		oldest = credits[0]
	}
	s.waiting.Store(oldest.maxBytes > 0 && !s.spacing)
	s.setDeadline(oldest.deadline)
}

// record stores one position, and returns its partition if that must iterate. The position of
// one that is not hosted stays too: the follower's metadata may be ahead of this node's.
func (s *session) record(at *peer.ReplicaPosition, now time.Duration) (due *Source) {
	f := s.feeds[at.ID]
	if f == nil {
		f = &feed{session: s}
		s.feeds[at.ID] = f
		f.bind(s.server.source(at.ID))
	}
	if f.move(at, now) {
		due = f.source
	}
	if at.Token == 0 {
		delete(s.feeds, at.ID)
		f.bind(nil)
	}
	return due
}

func (s *session) fetches(id wire.PartitionID, epoch wire.Epoch) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.feeds[id]
	return f != nil && f.at.LeaderEpoch == epoch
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
	case len(s.credits) > 0:
		s.server.rt.Spawn(s.expire)
	default:
		s.server.rt.Spawn(s.close)
	}
}

// respond completes waiting requests while there are results. It is called outside
// event loops. One goroutine at a time responds, which keeps the results in order.
// The others only queue their feeds, and it checks again afterwards.
func (s *session) respond() {
	once := func() {
		defer s.collecting.Store(false)
		s.reply()
	}
	for n := 0; s.waiting.Load() && s.urgent.length.Load() > 0; n++ {
		if n == 2*baseCredits { // the caller has work of its own
			s.server.rt.Spawn(s.respond)
			return
		}
		if !s.collecting.CompareAndSwap(false, true) {
			return
		}
		once()
	}
	if s.parkedUntil.Load() != 0 && s.lazy.length.Load() > 0 {
		s.wake()
	}
}

// expire completes a request whose deadline has passed. Should its results overtake
// earlier ones, the follower fetches them again.
func (s *session) expire() {
	s.reply()
	s.respond()
}

// reply completes the oldest request if it has results or is due.
func (s *session) reply() {
	c, r := s.collect()
	if c != nil {
		s.server.bytesOut.Add(int64(r.bytes))
		r.send(c)
	}
	r.release()
}

// collect takes the oldest request and its response, or nil if it keeps waiting.
func (s *session) collect() (c *rpc.Call, r *response) {
	r = responses.Get().(*response)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.credits) == 0 {
		return nil, r
	}
	oldest := s.credits[0]
	r.maxBytes = oldest.maxBytes
	for n := s.urgent.length.Load(); n > 0 && !r.full(); n-- {
		s.urgent.pop().serve(r, false)
	}
	now := s.server.rt.Mono()
	if r.entries() == 0 && now < s.deadline {
		return nil, r
	}
	if now >= s.lazyAt {
		s.lazyAt = now + lazyEvery
		for n := s.lazy.length.Load(); n > 0 && !r.full(); n-- {
			s.lazy.pop().serve(r, true)
		}
	}
	r.Credits, r.MaxKeep, r.HeldMicros = true, maxCredits-1, uint32((now - oldest.arrived).Microseconds())
	if s.spaces && r.entries() > 0 && r.bytes < oldest.maxBytes/2 && !r.full() {
		s.spacing = true
		s.server.rt.Wheel.Set(&s.spacer, now.Truncate(creditInterval)+creditInterval)
	}
	s.setCredits(slices.Delete(s.credits, 0, 1), now)
	switch {
	case !oldest.parked:
	case r.entries() > 0:
		s.unpark()
	case len(s.credits) == 0:
		s.setDeadline(now + parkedTimeout)
	}
	return oldest.call, r
}

// endSpacing sends what has gathered since the last response.
func (s *session) endSpacing() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.spacing = false
	s.waiting.Store(len(s.credits) > 0 && s.credits[0].maxBytes > 0)
	if s.urgent.length.Load() > 0 {
		s.server.rt.Spawn(s.respond)
	}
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
	credits := s.credits
	s.credits, s.feeds, s.closed = nil, nil, true
	s.waiting.Store(false)
	s.server.rt.Wheel.Stop(&s.timer)
	s.mu.Unlock()

	for _, c := range credits {
		c.call.ReplyError(errNoSession)
	}
	for _, src := range left {
		src.loop.Poll()
	}
}
