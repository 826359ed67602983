package repl

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Lane is one of the two connections from a follower to a leader.
type Lane uint8

// Catch-up has a connection of its own, so that it never delays acks=all.
const (
	LaneSync    Lane = iota // replicas in or close to the ISR; never throttled
	LaneCatchUp             // other replicas, and repair
)

const (
	fetchWait       = 250 * time.Millisecond // long poll
	maxFetchBytes   = 8 << 20                // of a response, unless one batch is larger
	maxPendingBytes = 4 * maxFetchBytes      // fetched and not yet appended, per fetcher and directory
	maxPositions    = 10_000                 // in a request, and results in a response

	// A silent leader is probed for up to maxProbing after its last partition has
	// moved away, so that leadership does not return to it.
	maxProbing     = time.Hour
	probePositions = 100

	minBackoff, maxBackoff = 10 * time.Millisecond, 250 * time.Millisecond
)

// A route names a fetcher by its leader, or a session by its follower.
type route struct {
	node wire.NodeID
	lane Lane
}

// A fetcher is the follower's end of a fetch session. It keeps one request
// waiting at the leader. To report progress meanwhile it sends a second one,
// which makes the leader answer the first.
type fetcher struct {
	set *Set
	route
	retry mem.Timer

	mu          sync.Mutex
	links       map[wire.PartitionID]*link
	changed     []*link // positions that the leader does not have, oldest first
	urgent      bool    // worth a second request
	session     uint64  // 0: none
	epoch       int64   // broker epoch of the session
	sequence    uint64
	inFlight    int
	holds       int                // while positive no request starts
	pending     map[*directory]int // bytes
	backoff     time.Duration
	limit       fetchLimit
	silentSince time.Duration // when a request timed out, unless the leader has responded since; else 0
}

// A link is one partition of a fetcher.
type link struct {
	p      *Partition
	at     wire.ReplicaPosition
	queued bool // in changed
}

// A throttle limits the bytes fetched on the catch-up lane.
type throttle struct {
	*mem.Bucket
	rate int64
}

// SetCatchUpRate limits the bytes per second that this node fetches for replicas
// outside the ISR and for repair; 0 removes the limit. It takes effect with the
// next request.
func (s *Set) SetCatchUpRate(rate int64) {
	switch old := s.catchUp.Load(); {
	case rate <= 0:
		s.catchUp.Store(nil)
	case old == nil || old.rate != rate:
		s.catchUp.Store(&throttle{mem.NewBucket(rate, min(max(rate/8, 1), maxFetchBytes)), rate})
	}
}

func (s *Set) fetcherFor(leader wire.NodeID, lane Lane) *fetcher {
	s.peersMu.Lock()
	defer s.peersMu.Unlock()
	r := route{leader, lane}
	if s.fetchers[r] == nil {
		f := &fetcher{set: s, route: r, pending: map[*directory]int{}, links: map[wire.PartitionID]*link{}}
		f.retry.F = f.release
		s.fetchers[r] = f
	}
	return s.fetchers[r]
}

// SilentLeaders returns, in order, the brokers that have not responded for a session
// timeout even to fetches that ask for no records.
func (s *Set) SilentLeaders() (nodes []wire.NodeID) {
	s.peersMu.Lock()
	fetchers := slices.Collect(maps.Values(s.fetchers))
	s.peersMu.Unlock()
	for _, f := range fetchers {
		f.mu.Lock()
		if f.silentSince != 0 && s.mono()-f.silentSince >= sessionTimeout {
			nodes = append(nodes, f.node)
		}
		f.mu.Unlock()
	}
	slices.Sort(nodes)
	return nodes
}

// update records p's position for the next request.
func (f *fetcher) update(p *Partition, at wire.ReplicaPosition, urgent bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.links[p.id]
	if l == nil {
		l = new(link)
		f.links[p.id] = l
	}
	l.p, l.at = p, at
	f.urgent = f.urgent || urgent
	f.enqueue(l)
}

// remove takes p out of the session with the next request.
func (f *fetcher) remove(p *Partition) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l := f.links[p.id]; l != nil && l.p == p {
		delete(f.links, p.id)
		l.p, l.at.Token = nil, 0
		f.enqueue(l)
	}
}

func (f *fetcher) enqueue(l *link) {
	if !l.queued {
		l.queued = true
		f.changed = append(f.changed, l)
	}
}

// send starts the requests that are due. It is called outside turns.
func (f *fetcher) send() {
	for req := f.nextRequest(); req != nil; req = f.nextRequest() {
		resp, session, sent := new(wire.ReplicaFetchResponse), req.Session, f.set.mono()
		f.set.config.Call(f.node, f.lane, req, resp, func(body *mem.Buf, err error) {
			if err != nil {
				f.failed(session, f.set.mono()-sent, err)
				return
			}
			f.received(session, f.set.mono()-sent, resp.Results, body)
		})
		f.mu.Lock()
		f.holds--
		f.mu.Unlock()
	}
}

// release ends a hold.
func (f *fetcher) release() {
	f.mu.Lock()
	f.holds--
	f.mu.Unlock()
	f.send()
}

// nextRequest returns nil if no request is due. Otherwise it takes a hold, so
// that requests reach the transport in sequence.
func (f *fetcher) nextRequest() *wire.ReplicaFetchRequest {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.holds > 0 || f.inFlight > 1 || f.inFlight == 1 && (!f.urgent || f.silentSince != 0) {
		return nil
	}
	if epoch := f.set.brokerEpoch.Load(); f.session == 0 || f.epoch != epoch {
		f.beginSession(epoch)
	}
	if len(f.links)+len(f.changed) == 0 && (f.silentSince == 0 || f.set.mono()-f.silentSince > maxProbing) {
		f.session, f.silentSince = 0, 0
		return nil
	}
	wait, bytes := f.allowance()
	n := min(len(f.changed), maxPositions)
	if f.silentSince != 0 { // a small exchange tells a broken link from a slow one
		wait, bytes, n = 0, 0, min(n, probePositions)
	}
	req := &wire.ReplicaFetchRequest{
		Replica: f.set.config.Self, BrokerEpoch: f.epoch, CatchUp: f.lane == LaneCatchUp, Session: f.session, Sequence: f.sequence,
		MaxWaitMillis: uint32(wait.Milliseconds()), MaxBytes: uint32(min(int(bytes), f.limit.bytes())), Positions: make([]wire.ReplicaPosition, n),
	}
	for i, l := range f.changed[:n] {
		req.Positions[i], l.queued = l.at, false
	}
	f.changed = slices.Delete(f.changed, 0, n)
	f.urgent = len(f.changed) > 0
	f.sequence++
	f.inFlight++
	f.holds++
	return req
}

func (f *fetcher) beginSession(brokerEpoch int64) {
	f.session, f.epoch, f.sequence, f.inFlight = f.set.tokens.Add(1), brokerEpoch, 0, 0
	f.changed = slices.SortedFunc(maps.Values(f.links), func(a, b *link) int { return compareIDs(a.at.ID, b.at.ID) })
	for _, l := range f.changed {
		l.queued = true
	}
}

// allowance returns the limits of the next request. A fetcher that must pause
// asks for no bytes, which keeps its session alive.
func (f *fetcher) allowance() (wait time.Duration, bytes int64) {
	t := f.set.catchUp.Load()
	switch {
	case slices.ContainsFunc(f.set.dirs, func(d *directory) bool { return f.pending[d] >= maxPendingBytes && !d.stalled() }):
		return fetchWait, 0
	case t == nil || f.lane == LaneSync:
		return fetchWait, maxFetchBytes
	}
	if debt := t.Wait(mem.Now{Mono: f.set.mono()}); debt > 0 {
		return min(debt+time.Millisecond, fetchWait), 0
	}
	return fetchWait, t.Burst()
}

// stalled reports whether an append or a flush is overdue.
func (d *directory) stalled() bool { return time.Duration(d.delay.Load()) > d.set.config.SlowAfter }

// failed ends the session: the leader may have missed a position or sent a result.
func (f *fetcher) failed(session uint64, took time.Duration, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if session != f.session {
		return
	}
	if f.backoff == 0 {
		f.set.config.Log.Debug("replica fetch failed", "leader", f.node, "err", err)
	}
	f.session, f.inFlight = 0, 0
	f.limit.failed(took)
	if _, responded := err.(*wire.Error); responded {
		f.silentSince = 0
	} else if f.silentSince == 0 && took > slowFetch && f.lane == LaneSync {
		f.silentSince = f.set.mono()
	}
	f.backoff = min(max(2*f.backoff, minBackoff), maxBackoff)
	f.holds++
	f.set.wheel.Set(&f.retry, f.set.mono()+f.backoff)
}

// received hands the results to their partitions. Those of a small response are
// appended here, so that a single request reports them all, unless a disk that
// hangs would then stop the replicas on other disks.
func (f *fetcher) received(session uint64, took time.Duration, results []wire.ReplicaResult, body *mem.Buf) {
	bytes := 0
	for i := range results {
		bytes += len(results[i].Data)
	}
	f.set.fetchedBytes(f.lane, bytes)
	f.mu.Lock()
	if session == f.session {
		f.inFlight--
		f.backoff, f.silentSince = 0, 0
	}
	f.limit.received(bytes, took)
	f.holds++
	f.mu.Unlock()
	for i := range results {
		f.deliver(&results[i], body, bytes <= maxInline && len(f.set.dirs) == 1)
	}
	if body != nil {
		body.Release()
	}
	f.release()
}

func (s *Set) fetchedBytes(lane Lane, n int) {
	s.count.bytesIn.Add(int64(n))
	if t := s.catchUp.Load(); t != nil && lane == LaneCatchUp {
		t.Take(mem.Now{Mono: s.mono()}, int64(n))
	}
}

func (f *fetcher) deliver(r *wire.ReplicaResult, body *mem.Buf, inline bool) {
	p := f.claim(r)
	if p == nil {
		return
	}
	if body != nil {
		body.Retain()
	}
	if !p.control.push(func(now mem.Now) {
		defer f.consumed(p, r, body)
		p.fetched(r, now)
	}) {
		f.consumed(p, r, body)
		return
	}
	switch ok, mine := p.inbox.Push(task{}); {
	case !ok:
		p.tell()
	case mine && (len(r.Data) == 0 || inline && p.quick(int64(len(r.Data)))):
		p.enterNow()
	case mine:
		p.leave()
	}
}

// claim returns the partition that awaits r, or nil. A stalled directory with a full
// backlog does not pause the fetcher; its partitions ask again later.
func (f *fetcher) claim(r *wire.ReplicaResult) *Partition {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.links[r.ID]
	if l == nil || l.at.Token != r.Token {
		return nil
	}
	if d := l.p.dir; f.pending[d] >= maxPendingBytes && d.stalled() {
		r.Code, r.Data = wire.CodeDiskSlow, nil
	}
	f.pending[l.p.dir] += len(r.Data)
	return l.p
}

func (f *fetcher) consumed(p *Partition, r *wire.ReplicaResult, body *mem.Buf) {
	if body != nil {
		body.Release()
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending[p.dir] -= len(r.Data)
}
