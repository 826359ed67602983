package client

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	// maxFetch is the most that one request may be let ask for, in bytes.
	maxFetch = 8 << 20

	// fetchersPerNode requests may be with one broker at once, and a partition is
	// in one of them at most: one answer is sent while the other is read.
	fetchersPerNode = 2

	// recalls is how many long polls are given up within MaxWait at most. The broker
	// keeps each until then, and has room for a hundred requests of a connection.
	recalls = 32
)

// A fetcher asks one broker for what the cursors led there want.
type fetcher struct {
	x    *Consumer
	node wire.NodeID
	wake chan struct{} // capacity fetchersPerNode

	session   fetchSession
	recalling bool // recall is to come; guarded by x.mu
}

// nudge has the fetcher's goroutines look for work.
func (f *fetcher) nudge() {
	for range fetchersPerNode {
		select {
		case f.wake <- struct{}{}:
		default:
			return
		}
	}
}

// aim has a cursor that is new, or was moved, fetched for if it wants that; x.mu is held.
func (x *Consumer) aim(c *cursor) {
	if !c.watched {
		x.activate(c)
	}
	if c.asking || !c.live() || x.closed {
		return
	}
	if c.source() == wire.NoNode {
		x.refresh()
		return
	}
	f := x.fetchers[c.source()]
	if f == nil {
		f = &fetcher{x: x, node: c.source(), wake: make(chan struct{}, fetchersPerNode)}
		x.fetchers[c.source()] = f
		for range fetchersPerNode {
			x.loops.Add(1)
			go f.run()
		}
	}
	f.nudge()
	if !f.recalling {
		f.recalling = true
		time.AfterFunc(x.o.MaxWait/recalls, f.recall)
	}
}

// recall gives up the newest request if a cursor is not asked for while all are long
// polls. The next one has the partitions of both.
func (f *fetcher) recall() {
	x := f.x
	x.mu.Lock()
	defer x.mu.Unlock()
	f.recalling = false
	polls := slices.DeleteFunc(slices.Clone(x.flying), func(g *fetching) bool { return g.node != f.node })
	now := x.c.now()
	waits := slices.ContainsFunc(x.active, func(c *cursor) bool {
		ok, _ := c.wants(now)
		return ok && c.source() == f.node
	})
	if waits && len(polls) > 0 && !slices.ContainsFunc(polls, func(g *fetching) bool { return !g.long }) {
		g := polls[len(polls)-1]
		if g.session != nil {
			g = polls[0] // giving up the other one spares the session
		}
		g.recalled = true
		g.cancel(nil)
	}
}

// A fetching is one request and what a goroutine needs for it, used again and
// again.
type fetching struct {
	node     wire.NodeID
	req      wire.FetchRequest
	resp     wire.FetchResponse
	asked    []asked
	session  *fetchSession // nil: an ordinary fetch
	reserved int64
	long     bool // the broker is not known to have anything for it
	recalled bool // it was given up, through no fault of anybody
	busy     bool // the broker had no memory to decompress; stored batches need none
	ctx      context.Context
	cancel   context.CancelCauseFunc
	timeout  *time.Timer              // ends ctx
	overdue  *time.Timer              // calls Consumer.suspect
	conn     atomic.Pointer[rpc.Conn] // while the request waits on it
}

// begin gives a request so long. One context serves until it is ended: a new one for each
// was most of the garbage of a consumer that follows a log.
func (g *fetching) begin(parent context.Context, long time.Duration) {
	if g.ctx != nil && g.ctx.Err() == nil {
		g.timeout.Reset(long)
		return
	}
	ctx, cancel := context.WithCancelCause(parent)
	var expire func()
	expire = func() {
		if conn := g.conn.Load(); conn != nil && ctx.Err() == nil && conn.Transferring(long) {
			time.AfterFunc(time.Second, expire) // the link is slow, but makes progress
			return
		}
		cancel(context.DeadlineExceeded)
	}
	g.ctx, g.cancel, g.timeout = ctx, cancel, time.AfterFunc(long, expire)
}

// end says that the request is over.
func (g *fetching) end() {
	if !g.timeout.Stop() {
		g.cancel(nil) // else the timer might do so during the next one
	}
}

// moot reports whether nobody wants the answer any more.
func (g *fetching) moot() bool {
	return !slices.ContainsFunc(g.asked, func(a asked) bool { return a.cursor.turn == a.turn }) && !g.session.watching()
}

// asked is a cursor in a request, as it was then.
type asked struct {
	cursor *cursor
	turn   uint64
}

func (f *fetcher) run() {
	defer f.x.loops.Done()
	timer := time.NewTimer(0)
	defer timer.Stop()
	g := fetching{node: f.node}
	for {
		ok, wait := f.x.plan(&g)
		if ok {
			buf, err := f.fetch(&g)
			f.x.land(&g, buf, err)
			continue
		}
		var due <-chan time.Time
		if wait > 0 {
			timer.Reset(wait)
			due = timer.C
		}
		select {
		case <-f.wake:
		case <-due:
		case <-f.x.ctx.Done():
			return
		}
	}
}

// plan makes the next request to g's node, if cursors want one and the buffer has
// room. Without any, wait says when to look again, 0 if only an event can change that.
func (x *Consumer) plan(g *fetching) (ok bool, wait time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return false, 0
	}
	x.pruneActive()
	if g.session = x.sessionFor(g.node); g.session != nil {
		x.absorbLongPoll(g.node, g.session)
	}
	g.asked, wait = x.choose(g.asked[:0], g.node, x.c.now())
	results := len(g.asked)
	// With too much unread, the watched cursors wait like the others.
	if g.session.watching() && !x.backlogged(g.node) {
		results += min(len(g.session.watched), wire.MaxSessionResults)
	}
	memory, records := x.o.answerBytes(results)
	g.reserved = min(int64(memory), x.o.BufferBytes)
	if results == 0 || x.used+g.reserved > x.o.BufferBytes {
		x.cramped = x.cramped || results > 0
		return false, wait
	}
	x.used += g.reserved
	g.req = wire.FetchRequest{Replica: wire.NoNode, MaxWaitMillis: uint32(x.o.MaxWait / time.Millisecond),
		MinBytes: uint32(x.o.MinBytes), MaxBytes: uint32(records), ReadCommitted: !x.o.ReadUncommitted,
		Plain: x.o.Plain && !g.busy, Rack: x.o.Rack, Partitions: g.req.Partitions[:0]}
	if g.session != nil {
		g.session.begin(g)
	}
	g.long, g.recalled = true, false
	for _, a := range g.asked {
		g.req.Partitions = append(g.req.Partitions, a.cursor.request(x.o.PartitionBytes))
		g.long = g.long && !a.cursor.behind()
	}
	if x.o.Filter != nil {
		g.req.Filter = *x.o.Filter
		for _, a := range g.asked {
			g.req.Stops = append(g.req.Stops, a.cursor.stop)
		}
	}
	g.begin(x.ctx, x.o.MaxWait+x.c.o.RequestTimeout)
	if g.overdue == nil {
		g.overdue = time.AfterFunc(time.Hour, func() { x.suspect(g) })
	}
	g.overdue.Reset(x.o.MaxWait + retry.OverdueAfter)
	if x.c.now() >= x.refreshAt {
		x.refresh()
	} else if g.long && x.c.now() >= x.verifyAt {
		x.verifyAt = math.MaxInt64
		x.loops.Go(x.verifyLeaders)
	}
	x.flying = append(x.flying, g)
	return true, 0
}

// fetch sends the request and waits for the answer. A broker that does not
// answer in time loses the connection.
func (f *fetcher) fetch(g *fetching) (*mem.Buf, error) {
	x := f.x
	addr, ok := x.c.meta.addr(f.node)
	if !ok {
		return nil, fmt.Errorf("%w: broker %d has no known address", wire.ErrNotSent, f.node)
	}
	conn, err := x.conns.get(g.ctx, addr)
	if err != nil {
		return nil, err
	}
	g.conn.Store(conn)
	buf, err := conn.DoBuf(g.ctx, &g.req, &g.resp)
	g.conn.Store(nil)
	g.busy = g.req.Plain && wire.CodeOf(err) == wire.CodeBusy
	if err != nil && context.Cause(g.ctx) == context.DeadlineExceeded {
		conn.Close()
	}
	return buf, err
}

// land gives the answer to the cursors.
func (x *Consumer) land(g *fetching, buf *mem.Buf, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if g.session != nil {
		x.landSession(g, err)
	}
	if n := len(g.resp.Partitions); err == nil && n != len(g.asked) {
		err = fmt.Errorf("%w response: %d results for %d partitions", wire.ErrCorrupt, n, len(g.asked))
	}
	g.end()
	g.overdue.Stop()
	x.flying = slices.DeleteFunc(x.flying, func(other *fetching) bool { return other == g })
	x.used -= g.reserved
	f := x.frame(buf)
	for i, a := range g.asked {
		c := a.cursor
		if c.turn != a.turn {
			continue // sought or paused since
		}
		x.activate(c)
		if c.asking, c.watched = false, false; err != nil && g.recalled {
			x.aim(c) // in a small buffer the other request may be in the way, too
			continue
		}
		if c.source() != g.node {
			x.aim(c)
			if err != nil || g.resp.Partitions[i].Code != wire.CodeOK {
				continue // the new leader decides
			}
		}
		if err != nil {
			x.failed(c, err, nil)
			continue
		}
		r := &g.resp.Partitions[i]
		c.answered = true
		if x.follow(c, r) {
			continue
		}
		if !x.o.ReadUncommitted {
			c.txnOpen = r.Code == wire.CodeOK && r.Stable < r.Committed
			r.Committed = r.Stable
		}
		x.serve(c, r)
		x.c.observer.observeFetch(c, r)
		if e := c.answer(r, f); e != nil {
			if code := r.Code; code.Retriable() && g.resp.RetryAfter > 0 {
				e = &wire.Error{Code: code, RetryAfter: g.resp.RetryAfter}
			}
			x.failed(c, e, r)
		} else if g.session != nil && c.source() == g.node && r.CaughtUp(!x.o.ReadUncommitted) {
			g.session.watch(a)
		}
	}
	for i := range g.resp.Partitions {
		g.resp.Partitions[i].Data = nil
	}
	x.unref(f)
	x.nudgeAll()
	// The caller's next request may leave some to the other goroutine.
	if slices.ContainsFunc(g.asked, func(a asked) bool { return a.cursor.behind() || a.cursor.failures > 0 }) {
		x.fetchers[g.node].nudge()
	}
	x.notify() // last: who is woken last runs next, while the cache has the answer
}

// failed deals with a cursor whose request failed or was refused.
func (x *Consumer) failed(c *cursor, err error, r *wire.FetchResult) {
	if x.ctx.Err() == nil {
		x.c.observer.observePartition(ActivityFetch, c, Sample{Err: err})
	}
	if code := wire.CodeOf(err); c.referred && code != wire.CodeQuota && code != wire.CodeBusy {
		x.returnToLeader(c) // which decides whether the error is final
	} else if stops(err) {
		c.fail(err, r)
		return
	}
	v := retry.Judge(err)
	c.cause = err
	c.retry(x.c.now(), x.wait, v.Wait)
	if v.Stale {
		x.refresh()
	}
}

// reset moves a cursor that stopped because its position is gone, if the
// options say so.
func (x *Consumer) reset(c *cursor) bool {
	to, before := wire.Offset(0), wire.NoEpoch
	switch code := wire.CodeOf(c.err.Err); {
	case x.o.Reset == ResetNever:
		return false
	case code == wire.CodeOutOfRange && x.o.Reset == ResetStart:
		to = c.err.Start
	case code == wire.CodeOutOfRange:
		to = c.err.End
	case code == wire.CodeTruncated:
		to, before = c.err.MatchEnd, c.err.MatchEpoch
	default:
		return false
	}
	x.c.observer.observePartition(ActivityReset, c, Sample{Err: c.err})
	x.moved(c.rewind(max(to, 0), before))
	c.err = nil
	c.retry(x.c.now(), x.wait, 0) // a broker that moves us on and on must not keep us busy
	x.aim(c)
	return true
}

func (x *Consumer) wait(n int, hint time.Duration) time.Duration {
	return x.c.back.After(n, hint, rand.Float64())
}

// drop gives up a chunk's share of its memory. Behind an answer's last one it is time
// for the next, though a Poll's messages may still hold that memory.
func (x *Consumer) drop(k chunk) {
	if k.frame.chunks--; k.frame.chunks == 0 {
		x.nudgeAll()
	}
	x.unref(k.frame)
}

// moved gives up the chunks of a cursor that was moved, and long polls that
// only it was waiting for, so that the next request need not wait for them.
func (x *Consumer) moved(ks []chunk) {
	for _, k := range ks {
		x.drop(k)
	}
	for _, g := range x.flying {
		if g.moot() {
			g.cancel(nil)
		}
	}
}

// frame returns the first reference to the memory of an answer; buf is nil if there was none.
func (x *Consumer) frame(buf *mem.Buf) *frame {
	f := x.spare
	if x.spare = nil; f == nil {
		f = new(frame)
	}
	*f = frame{buf: buf, refs: 1}
	if buf != nil {
		f.cost = int64(cap(buf.B))
		x.used += f.cost
	}
	return f
}

// unref gives up one reference to a frame; the last one makes room for more.
func (x *Consumer) unref(f *frame) {
	f.refs--
	if f.refs > 0 || f.buf == nil {
		return
	}
	f.buf.Release()
	x.used -= f.cost
	f.buf, x.spare = nil, f
	x.nudgeAll()
}

// nudgeAll has all fetchers look whether there is room for them now, if one had none.
func (x *Consumer) nudgeAll() {
	if !x.cramped {
		return
	}
	x.cramped = false
	for _, f := range x.fetchers {
		f.nudge()
	}
}
