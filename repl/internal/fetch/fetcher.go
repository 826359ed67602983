package fetch

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	fetchWait      = 250 * time.Millisecond // long poll
	maxPending     = 4                      // full responses that are not yet appended, per fetcher and directory; see pendingLimit
	maxInlineBytes = 1 << 20                // of a response that the receiving goroutine appends itself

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

	busy atomic.Bool // it has a session, and has reported a position within the last parkAfter requests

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
	holds       int                             // sends, deliveries and backoffs in progress; no request starts meanwhile
	delivering  int                             // responses that are being handed to their partitions
	backlogs    map[*disk.Monitor]*atomic.Int64 // bytes delivered and not yet appended
	backoff     time.Duration                   // after the last failure; 0 after a success
	limit       fetchLimit
	silentSince time.Duration // when a request timed out, unless the leader has responded since; else 0
	idle        int           // requests in a row without positions
	parkedUntil time.Duration // when the response to a parked request is late; 0: none is parked
	narrowUntil time.Duration // see narrow
}

// update records c's position for the next request, and returns its link. That is nil if c is abandoned.
func (f *fetcher) update(c *Cursor, at *peer.ReplicaPosition, when urgency) *link {
	f.mu.Lock()
	defer f.mu.Unlock()
	if c.abandoned.Load() {
		return nil
	}
	l := c.link
	if l == nil {
		l = f.addLink(c)
	}
	l.at = *at
	f.urgent = f.urgent || when == atOnce
	f.window.deferred = f.window.deferred || when == afterFlush
	f.enqueue(l)
	return l
}

func (f *fetcher) addLink(c *Cursor) *link {
	if f.backlogs[c.disk] == nil {
		f.backlogs[c.disk] = new(atomic.Int64)
	}
	l := &link{cursor: c, follower: c.follower, backlog: f.backlogs[c.disk]}
	f.links[c.id] = l
	return l
}

// remove takes c's partition out of the session with the next request.
func (f *fetcher) remove(c *Cursor) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if l := f.links[c.id]; l != nil && l.cursor == c {
		delete(f.links, c.id)
		l.disconnect()
		l.at.Token = 0
		f.enqueue(l)
	}
}

func (f *fetcher) sortedLinks() []*link {
	return slices.SortedFunc(maps.Values(f.links), func(a, b *link) int { return sched.CompareIDs(a.at.ID, b.at.ID) })
}

// take returns l's oldest result, or nil, and whether others follow. After the last it also returns the watermark.
func (f *fetcher) take(l *link) (d *delivery, w peer.ReplicaWatermark, more bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if d = l.pop(); l.first != nil {
		return d, w, true
	}
	w, l.watermark.Token = l.watermark, 0
	return d, w, false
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
		f.busy.Store(false)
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
	x := newExchange(f, f.client.rt.Mono())
	x.req = peer.ReplicaFetchRequest{
		Replica:       f.client.self,
		BrokerEpoch:   f.epoch,
		CatchUp:       f.lane != LaneSync,
		Unthrottled:   f.lane == LaneUnthrottled,
		Watermarks:    true,
		Fetcher:       f.number,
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

// pendingLimit exceeds the bytes that one slow partition may hold: a result and those sent ahead.
func (f *fetcher) pendingLimit() int {
	return maxPending*f.client.spread.Load().responseBytes(f.route) + (f.window.maxSize()-baseCredits)*minCreditBytes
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
	return slices.ContainsFunc(f.client.spread.Load().disks, func(d *disk.Monitor) bool { return f.backlog(d) >= f.pendingLimit() && !d.Stalled() })
}

// backlog returns the bytes that d has yet to append.
func (f *fetcher) backlog(d *disk.Monitor) int {
	if n := f.backlogs[d]; n != nil {
		return int(n.Load())
	}
	return 0
}

// beginSession starts a session and queues every position for it.
func (f *fetcher) beginSession(brokerEpoch int64) {
	f.session, f.epoch, f.sequence, f.inFlight = f.client.tokens.Add(1), brokerEpoch, 0, 0
	f.window = window{}
	f.changed = f.sortedLinks()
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
		return fetchWait, int64(f.client.spread.Load().responseBytes(f.route))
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
	switch _, responded := err.(*wire.Error); {
	case responded:
		f.silentSince = 0
	case f.delivering > 0: // the connection was not read, because this node's disk has stalled
	case f.silentSince == 0 && took > slowFetch && f.lane == LaneSync:
		f.silentSince = f.client.rt.Mono()
	}
	f.backoff = task.Backoff(f.backoff, minBackoff, maxBackoff)
	f.holds++
	f.client.rt.Wheel.Set(&f.retry, f.client.rt.Mono()+f.backoff)
}

// received hands a response to its partitions, as one round. The results of a small response
// are appended here, so that a single request reports them all and one fsync covers them,
// unless a disk that hangs would then stop the replicas on other disks.
func (f *fetcher) received(x *exchange, now mem.Now) {
	bytes := 0
	for i := range x.resp.Results {
		bytes += len(x.resp.Results[i].Data)
	}
	f.client.Charge(f.lane, bytes)
	inline := bytes <= maxInlineBytes && (f.number > 0 || len(f.client.spread.Load().disks) == 1)

	f.mu.Lock()
	f.noteResponse(x, bytes, now.Mono-x.sent)
	f.distribute(x)
	f.window.deferred = f.window.deferred && bytes == 0
	f.holds++
	f.delivering++
	f.mu.Unlock()

	for _, to := range x.recipients {
		to.follower.Deliver(to.bytes, inline, now)
	}
	for _, to := range x.recipients {
		to.follower.AfterIteration()
	}
	x.release()

	f.mu.Lock()
	f.holds--
	f.delivering--
	if bytes > 0 && !f.window.deferred {
		f.window.deferred = slices.ContainsFunc(f.client.spread.Load().disks, func(d *disk.Monitor) bool { return f.backlog(d) > 0 })
	}
	f.mu.Unlock()
	f.send()
}

// noteResponse adapts the session to a response with so many bytes of records.
func (f *fetcher) noteResponse(x *exchange, bytes int, took time.Duration) {
	resp := &x.resp
	held := time.Duration(resp.HeldMicros) * time.Microsecond
	if x.req.Session == f.session {
		f.inFlight--
		f.backoff, f.silentSince = 0, 0
		if resp.Credits { // else a later request has displaced this one
			f.window.received(min(int(resp.MaxKeep)+1, maxCredits), took-held, held, len(resp.Results)+len(resp.Watermarks))
		}
	}
	f.limit.received(bytes, took-max(held-fetchWait, 0)) // parking says nothing about bandwidth
}

// distribute queues the results and watermarks of x in the links that await them. A stalled
// directory with a full backlog does not pause the fetcher; its partitions ask again later.
func (f *fetcher) distribute(x *exchange) {
	results, limit := x.resp.Results, int64(f.pendingLimit())
	x.deliveries = slices.Grow(x.deliveries, len(results))[:len(results)]
	for i := range results {
		r := &results[i]
		l := f.links[r.ID]
		if l == nil || r.Token < l.at.Token {
			continue
		}
		if l.backlog.Load() >= limit && l.cursor.disk.Stalled() {
			r.Code, r.Data = wire.CodeDiskSlow, nil
		}
		l.backlog.Add(int64(len(r.Data)))
		d := &x.deliveries[i]
		*d = delivery{exchange: x, result: r, backlog: l.backlog, recipient: len(x.recipients)}
		if l.last != nil && l.last.exchange == x { // the loop takes all of its results at once
			d.recipient = l.last.recipient
		} else {
			x.recipients = append(x.recipients, recipient{follower: l.follower})
		}
		x.recipients[d.recipient].bytes += len(r.Data)
		x.holders.Add(1)
		l.push(d)
	}
	for _, w := range x.resp.Watermarks {
		if l := f.links[w.ID]; l != nil && w.Token == l.at.Token {
			if l.watermark.Token == w.Token { // a response that expires can overtake another
				w.HighWatermark = max(w.HighWatermark, l.watermark.HighWatermark)
			}
			l.watermark = w
			x.recipients = append(x.recipients, recipient{follower: l.follower})
		}
	}
}
