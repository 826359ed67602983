package fetch

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

const (
	fetchWait       = 250 * time.Millisecond // long poll
	maxPendingBytes = 4 * maxFetchBytes      // fetched and not yet appended, per fetcher and directory; see pendingLimit
	maxInlineBytes  = 1 << 20                // of a response that the receiving goroutine appends itself

	// A silent leader is probed for up to maxProbing after its last partition has
	// moved away, so that leadership does not return to it.
	maxProbing     = time.Hour
	probePositions = 100

	minBackoff, maxBackoff = 10 * time.Millisecond, 250 * time.Millisecond
)

// A fetcher is the follower's end of a fetch session. Each request reports the
// progress of all its partitions, and waits at the leader as credit for one response.
type fetcher struct {
	client *Client
	route
	retry  mem.Timer // ends the hold after a failure
	resume mem.Timer // sends the request that ends the parking

	mu          sync.Mutex
	links       map[wire.PartitionID]*link
	changed     []*link // positions that the leader does not have, oldest first
	urgent      bool    // one of them is worth a request of its own
	session     uint64  // its ID; 0: none
	epoch       int64   // the broker epoch of the session
	sequence    uint64  // of the next request
	inFlight    int     // requests of this session, at most maxCredits+1
	keep        int     // the last request's Keep
	window      window
	holds       int                   // sends, deliveries and backoffs in progress; no request starts meanwhile
	pending     map[*disk.Monitor]int // bytes delivered and not yet appended
	backoff     time.Duration         // after the last failure; 0 after a success
	limit       fetchLimit
	silentSince time.Duration // when a request timed out, unless the leader has responded since; else 0
	idle        int           // requests in a row without positions
	parkedUntil time.Duration // when the response to a parked request is late; 0: none is parked
	narrowUntil time.Duration // see narrow
}

// A link is one partition of a fetcher, whose mutex guards it.
type link struct {
	cursor *Cursor              // nil once removed
	at     wire.ReplicaPosition // the newest; token 0 tells the leader of the removal
	queued bool                 // in changed
}

// update records c's position for the next request.
func (f *fetcher) update(c *Cursor, at wire.ReplicaPosition, urgent bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.links[c.id]
	if l == nil {
		l = new(link)
		f.links[c.id] = l
	}
	l.cursor, l.at = c, at
	f.urgent = f.urgent || urgent
	f.enqueue(l)
}

// remove takes c out of the session with the next request.
func (f *fetcher) remove(c *Cursor) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l := f.links[c.id]; l != nil && l.cursor == c {
		delete(f.links, c.id)
		l.cursor, l.at.Token = nil, 0
		f.enqueue(l)
	}
}

func (f *fetcher) enqueue(l *link) {
	f.unpark()
	if !l.queued {
		l.queued = true
		f.changed = append(f.changed, l)
	}
}

// send starts the requests that are due. It is called outside event loops.
func (f *fetcher) send() {
	for x := f.nextRequest(); x != nil; x = f.nextRequest() {
		f.client.transport.Call(f.node, min(f.lane, LaneCatchUp), &x.req, &x.resp, x.done)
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
func (f *fetcher) nextRequest() *exchange {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.holds > 0 || f.inFlight > f.keep+1 { // then the leader owes a response
		return nil
	}
	if least, _ := f.credits(); f.inFlight >= least && (!f.urgent || f.silentSince != 0) {
		return nil
	}
	if epoch := f.client.brokerEpoch.Load(); f.session == 0 || f.epoch != epoch {
		f.beginSession(epoch)
	}
	if len(f.links)+len(f.changed) == 0 && (f.silentSince == 0 || f.client.rt.Mono()-f.silentSince > maxProbing) {
		f.session, f.silentSince = 0, 0
		return nil
	}
	wait, bytes := f.allowance()
	n := min(len(f.changed), maxPositions)
	if f.silentSince != 0 { // a small exchange tells a broken link from a slow one
		wait, bytes, n = 0, 0, min(n, probePositions)
	}
	if f.maybePark(n, bytes) {
		wait = parkedWait
	}
	_, most := f.credits()
	f.keep = most - 1
	x := newExchange(f)
	x.req = wire.ReplicaFetchRequest{
		Replica:       f.client.self,
		BrokerEpoch:   f.epoch,
		CatchUp:       f.lane != LaneSync,
		Unthrottled:   f.lane == LaneUnthrottled,
		Session:       f.session,
		Sequence:      f.sequence,
		MaxWaitMillis: uint32(wait.Milliseconds()),
		MaxBytes:      uint32(min(int(bytes), f.limit.bytes(), max(f.limit.bytes()/most, minCreditBytes))),
		Keep:          uint8(f.keep),
		Positions:     slices.Grow(x.req.Positions[:0], n)[:n],
	}
	if f.lane == LaneSync || most > 1 {
		x.req.Ahead = uint8(max(most, baseCredits))
	}
	for i, l := range f.changed[:n] {
		x.req.Positions[i], l.queued = l.at, false
	}
	f.changed = slices.Delete(f.changed, 0, n)
	f.urgent = len(f.changed) > 0
	f.sequence++
	f.inFlight++
	f.holds++
	return x
}

// credits is window.credits. One request is enough while bandwidth, a throttle or a disk sets the pace.
func (f *fetcher) credits() (least, most int) {
	least, most = f.window.credits()
	if most > 1 && (f.lane != LaneSync && !f.mayCatchUpAhead() || f.limit.bytes() < maxFetchBytes || f.backlogged()) {
		return 1, 1
	}
	return least, most
}

// pendingLimit exceeds the bytes of a full window, which one slow partition may hold.
func (f *fetcher) pendingLimit() int {
	return maxPendingBytes + (f.window.maxSize()-baseCredits)*minCreditBytes
}

// mayCatchUpAhead reports whether a lane for catching up is worth a window.
func (f *fetcher) mayCatchUpAhead() bool {
	return f.window.long() && f.client.throttle(f.lane) == nil && f.client.rt.Mono() >= f.narrowUntil
}

// narrow keeps the catch-up lane at one credit until a while after a partition's
// delay, which discards all results that were sent ahead.
func (f *fetcher) narrow(delayEnd time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.narrowUntil = max(f.narrowUntil, delayEnd+slowFetch)
}

// backlogged reports whether a working disk has too many bytes left to append.
func (f *fetcher) backlogged() bool {
	return slices.ContainsFunc(*f.client.disks.Load(), func(d *disk.Monitor) bool { return f.pending[d] >= f.pendingLimit() && !d.Stalled() })
}

// beginSession starts a session and queues every position for it.
func (f *fetcher) beginSession(brokerEpoch int64) {
	f.session, f.epoch, f.sequence, f.inFlight = f.client.tokens.Add(1), brokerEpoch, 0, 0
	f.window = window{}
	f.changed = slices.SortedFunc(maps.Values(f.links), func(a, b *link) int { return sched.CompareIDs(a.at.ID, b.at.ID) })
	for _, l := range f.changed {
		l.queued = true
	}
}

// allowance returns the limits of the next request. A fetcher that must pause
// asks for no bytes, which keeps its session alive.
func (f *fetcher) allowance() (wait time.Duration, bytes int64) {
	t := f.client.throttle(f.lane)
	switch {
	case f.backlogged():
		return fetchWait, 0
	case t == nil:
		return fetchWait, maxFetchBytes
	}
	if debt := t.Wait(mem.Now{Mono: f.client.rt.Mono()}); debt > 0 {
		return min(debt+time.Millisecond, fetchWait), 0
	}
	return fetchWait, t.Burst()
}

// failed ends the session: the leader may have missed a position or sent a result.
func (f *fetcher) failed(session uint64, took time.Duration, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if session != f.session {
		return
	}
	if f.backoff == 0 {
		f.client.rt.Log.Debug("replica fetch failed", "leader", f.node, "err", err)
	}
	f.session, f.inFlight, f.parkedUntil = 0, 0, 0
	f.limit.failed(took)
	if _, responded := err.(*wire.Error); responded {
		f.silentSince = 0
	} else if f.silentSince == 0 && took > slowFetch && f.lane == LaneSync {
		f.silentSince = f.client.rt.Mono()
	}
	f.backoff = task.Backoff(f.backoff, minBackoff, maxBackoff)
	f.holds++
	f.client.rt.Wheel.Set(&f.retry, f.client.rt.Mono()+f.backoff)
}

// received hands the results to their partitions. Those of a small response are
// appended here, so that a single request reports them all, unless a disk that
// hangs would then stop the replicas on other disks.
func (f *fetcher) received(session uint64, took time.Duration, resp *wire.ReplicaFetchResponse, body *mem.Buf) {
	results, bytes := resp.Results, 0
	for i := range results {
		bytes += len(results[i].Data)
	}
	f.client.Charge(f.lane, bytes)
	held := time.Duration(resp.HeldMicros) * time.Microsecond
	inline := bytes <= maxInlineBytes && len(*f.client.disks.Load()) == 1
	f.mu.Lock()
	if session == f.session {
		f.inFlight--
		f.backoff, f.silentSince = 0, 0
		if resp.Credits {
			f.window.received(min(max(int(resp.MaxKeep)+1, baseCredits), maxCredits), took-held, held, len(results))
		}
	}
	f.limit.received(bytes, took-max(held-fetchWait, 0)) // parking says nothing about bandwidth
	f.holds++
	f.mu.Unlock()
	for i := range results {
		f.deliver(&results[i], body, inline)
	}
	if body != nil {
		body.Release()
	}
	f.mu.Lock()
	if f.holds--; bytes > 0 {
		f.window.deferred = slices.ContainsFunc(*f.client.disks.Load(), func(d *disk.Monitor) bool { return f.pending[d] > 0 })
	}
	f.mu.Unlock()
	f.send()
}

// deliver sends r to its partition's event loop, and keeps body until it is applied.
func (f *fetcher) deliver(r *wire.ReplicaResult, body *mem.Buf, inline bool) {
	c := f.claim(r)
	if c == nil {
		return
	}
	if d := newDelivery(f, c, r, body); !c.follower.Deliver(d.run, len(r.Data), inline) {
		d.release()
	}
}

// claim returns the partition that awaits r, or nil. A stalled directory with a full
// backlog does not pause the fetcher; its partitions ask again later.
func (f *fetcher) claim(r *wire.ReplicaResult) *Cursor {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.links[r.ID]
	if l == nil || r.Token < l.at.Token {
		return nil
	}
	if d := l.cursor.disk; f.pending[d] >= f.pendingLimit() && d.Stalled() {
		r.Code, r.Data = wire.CodeDiskSlow, nil
	}
	f.pending[l.cursor.disk] += len(r.Data)
	return l.cursor
}

// consumed returns the bytes that claim counted as pending.
func (f *fetcher) consumed(c *Cursor, bytes int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending[c.disk] -= bytes
}
