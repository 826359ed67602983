package repl

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	sessionTimeout = 2 * time.Second       // without a request
	lazyEvery      = 50 * time.Millisecond // between responses that carry results without batches
	maxSessions    = 8192
)

var (
	errNoSession       = &wire.Error{Code: wire.CodeConflict, Message: "unknown fetch session or sequence; start a new session"}
	errTooManySessions = &wire.Error{Code: wire.CodeBusy, Message: "too many replica fetch sessions or partitions"}
)

// A session is the leader's end of a fetcher. Partitions queue their feeds when
// they change, so an idle partition costs a request nothing.
type session struct {
	set *Set
	route
	brokerEpoch int64
	id          uint64
	timer       mem.Timer
	waiting     atomic.Bool // a request waits and may get results
	collecting  atomic.Bool // see respond

	urgent feedQueue // worth a response
	lazy   feedQueue // only watermarks changed

	mu       sync.Mutex // never taken in a turn
	feeds    map[wire.PartitionID]*feed
	sequence uint64 // of the next request
	call     *wire.Call
	maxBytes int
	deadline time.Duration // of call; without one, of the session
	armed    time.Duration
	lazyAt   time.Duration
	closed   bool
}

// A sessionTable is copied on write, so that a request finds its session without a lock.
type sessionTable map[route]*session

// PeerAPIs returns the APIs that ServePeer handles.
func PeerAPIs() []wire.API { return []wire.API{wire.APIReplicaFetch, wire.APIReplicaRead} }

// ServePeer handles another replica's request. It does not wait for the disk.
func (s *Set) ServePeer(c *wire.Call) {
	serve := s.serveFetch
	if c.API == wire.APIReplicaRead {
		serve = s.serveRead
	}
	if err := serve(c); err != nil {
		c.ReplyError(err)
	}
}

func (s *Set) serveFetch(c *wire.Call) error {
	var req wire.ReplicaFetchRequest
	if err := c.Decode(&req); err != nil {
		return err
	}
	c.DropBody()
	s.count.fetches.Add(1)
	ses, replaced, err := s.sessionFor(&req)
	if err != nil {
		return err
	}
	superseded, reported, err := ses.accept(c, &req)
	if replaced != nil {
		replaced.close()
	}
	if err != nil {
		return err
	}
	if superseded != nil {
		superseded.Reply(&wire.ReplicaFetchResponse{})
	}
	for _, p := range reported {
		p.poke()
	}
	ses.respond()
	return nil
}

// sessionFor returns the request's session, and the older one if it starts a new one.
func (s *Set) sessionFor(req *wire.ReplicaFetchRequest) (ses, replaced *session, err error) {
	r := route{req.Replica, LaneSync}
	if req.CatchUp {
		r.lane = LaneCatchUp
	}
	if ses := (*s.sessions.Load())[r]; ses != nil && ses.brokerEpoch == req.BrokerEpoch && ses.id == req.Session {
		return ses, nil, nil
	}
	s.peersMu.Lock()
	defer s.peersMu.Unlock()
	all := *s.sessions.Load()
	old, order := all[r], 1
	if old != nil {
		order = cmp.Or(cmp.Compare(req.BrokerEpoch, old.brokerEpoch), cmp.Compare(req.Session, old.id))
	}
	switch {
	case all == nil:
		return nil, nil, errShutdown
	case order == 0:
		return old, nil, nil
	case order < 0 || req.Sequence != 0:
		return nil, nil, errNoSession
	case old == nil && len(all) >= maxSessions:
		return nil, nil, errTooManySessions
	}
	ses = &session{set: s, route: r, brokerEpoch: req.BrokerEpoch, id: req.Session, feeds: map[wire.PartitionID]*feed{}}
	ses.timer.F, ses.lazy.slot = ses.tick, 1
	all = maps.Clone(all)
	all[r] = ses
	s.sessions.Store(&all)
	return ses, old, nil
}

// allSessions returns the sessions in a fixed order. With last, no new one starts.
func (s *Set) allSessions(last bool) []*session {
	s.peersMu.Lock()
	defer s.peersMu.Unlock()
	all := slices.SortedFunc(maps.Values(*s.sessions.Load()), func(a, b *session) int {
		return cmp.Or(cmp.Compare(a.node, b.node), cmp.Compare(a.lane, b.lane))
	})
	if last {
		s.sessions.Store(new(sessionTable))
	}
	return all
}

// accept makes c the waiting request and records its positions.
func (s *session) accept(c *wire.Call, req *wire.ReplicaFetchRequest) (superseded *wire.Call, reported []*Partition, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed || req.Sequence != s.sequence:
		return nil, nil, errNoSession
	case len(s.feeds) > maxHosted:
		return nil, nil, errTooManySessions
	}
	s.sequence++
	reported = make([]*Partition, 0, len(req.Positions))
	for _, at := range req.Positions {
		if p := s.record(at); p != nil {
			reported = append(reported, p)
		}
	}
	superseded, s.call, s.maxBytes = s.call, c, int(min(req.MaxBytes, maxFetchBytes))
	s.waiting.Store(s.maxBytes > 0)
	s.setDeadline(s.set.mono() + min(time.Duration(req.MaxWaitMillis)*time.Millisecond, sessionTimeout))
	return superseded, reported, nil
}

// record stores one position and returns its partition, nil if it is not hosted.
// The position stays either way: the follower's metadata may be ahead of this node's.
func (s *session) record(at wire.ReplicaPosition) *Partition {
	f := s.feeds[at.ID]
	if f == nil {
		f = &feed{session: s}
		s.feeds[at.ID] = f
		f.bind(s.set.get(at.ID))
	}
	p := f.p
	f.move(at)
	if at.Token == 0 {
		delete(s.feeds, at.ID)
		f.bind(nil)
	}
	return p
}

// rebind connects the feed of a partition that was opened or dropped.
func (s *session) rebind(id wire.PartitionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.feeds[id]; f != nil {
		f.bind(s.set.get(id))
	}
}

// setDeadline moves the timer only to an earlier time; tick handles the rest.
func (s *session) setDeadline(at time.Duration) {
	if s.deadline = at; s.armed == 0 || at < s.armed {
		s.armed = max(at, 1)
		s.set.wheel.Set(&s.timer, at)
	}
}

func (s *session) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.armed = 0
	switch now := s.set.mono(); {
	case s.closed:
	case now < s.deadline:
		s.setDeadline(s.deadline)
	case s.call != nil:
		s.set.spawn(s.reply)
	default:
		s.set.spawn(s.close)
	}
}

// respond answers the waiting request if there is news. It is called outside turns.
// Partitions do not queue for the session's mutex: while one collects, the others
// leave their news to it, and it looks again afterwards.
func (s *session) respond() {
	collect := func() (*wire.Call, response) {
		defer s.collecting.Store(false)
		return s.collect()
	}
	for s.waiting.Load() && s.urgent.length.Load() > 0 && s.collecting.CompareAndSwap(false, true) {
		s.send(collect())
	}
}

func (s *session) reply() { s.send(s.collect()) }

func (s *session) send(c *wire.Call, r response) {
	if c != nil {
		s.set.count.bytesOut.Add(int64(r.bytes))
		c.ReplyFiles(&wire.ReplicaFetchResponse{Results: r.results}, r.files)
	}
}

// A response is being assembled.
type response struct {
	results         []wire.ReplicaResult
	files           []wire.FileRange
	bytes, maxBytes int
}

func (r *response) full() bool { return r.bytes >= r.maxBytes || len(r.results) >= maxPositions }

// collect takes the waiting request and its response, or nil if it keeps waiting.
func (s *session) collect() (c *wire.Call, r response) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.call == nil {
		return nil, r
	}
	r.maxBytes = s.maxBytes
	for n := s.urgent.length.Load(); n > 0 && !r.full(); n-- {
		s.urgent.pop().serve(&r, false)
	}
	now := s.set.mono()
	if len(r.results) == 0 && now < s.deadline {
		return nil, r
	}
	if now >= s.lazyAt {
		s.lazyAt = now + lazyEvery
		for n := s.lazy.length.Load(); n > 0 && !r.full(); n-- {
			s.lazy.pop().serve(&r, true)
		}
	}
	c, s.call = s.call, nil
	s.waiting.Store(false)
	s.setDeadline(now + sessionTimeout)
	return c, r
}

// close ends the session. Its partitions start counting the follower's lag.
func (s *session) close() {
	s.set.peersMu.Lock()
	if all := *s.set.sessions.Load(); all[s.route] == s {
		all = maps.Clone(all)
		delete(all, s.route)
		s.set.sessions.Store(&all)
	}
	s.set.peersMu.Unlock()

	s.mu.Lock()
	var left []*Partition
	for _, id := range slices.SortedFunc(maps.Keys(s.feeds), compareIDs) {
		if f := s.feeds[id]; f.p != nil {
			left = append(left, f.p)
			f.bind(nil)
		}
	}
	c := s.call
	s.call, s.feeds, s.closed = nil, nil, true
	s.waiting.Store(false)
	s.set.wheel.Stop(&s.timer)
	s.mu.Unlock()

	if c != nil {
		c.ReplyError(errNoSession)
	}
	for _, p := range left {
		p.poke()
	}
}

// A feedQueue holds each feed at most once, in order of arrival, so that busy
// partitions take turns.
type feedQueue struct {
	slot   int // in feed.queued and feed.next
	length atomic.Int32

	mu         sync.Mutex
	head, tail *feed
}

func (q *feedQueue) push(f *feed) {
	if f.queued[q.slot].Swap(true) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.head == nil {
		q.head = f
	} else {
		q.tail.next[q.slot] = f
	}
	q.tail = f
	q.length.Add(1)
}

// pop takes the first feed of a queue that is not empty.
func (q *feedQueue) pop() *feed {
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.head
	q.head, f.next[q.slot] = f.next[q.slot], nil
	q.length.Add(-1)
	f.queued[q.slot].Store(false)
	return f
}
