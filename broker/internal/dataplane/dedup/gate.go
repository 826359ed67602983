package dedup

import (
	"cmp"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	// A gate holds up to so many writes and bytes, apart from those of the last request.
	maxQueued      = 4096
	maxQueuedBytes = 16 << 20
	// maxHold is how long a write waits for the index or a download before its producer is told to retry.
	maxHold = 2 * time.Second
)

var (
	errQueueFull error = &wire.Error{Code: wire.CodeBusy, RetryAfter: 100 * time.Millisecond, Limit: wire.LimitWork, Message: "too many writes wait for the check of dedup.header"}
	errNotLeader       = wire.Errorf(wire.CodeNotLeader, "the partition's leader has changed")
)

// A pendingRead asks for a read to be repeated once Notify has called back.
type pendingRead interface {
	error
	Notify(func())
}

// A gate keeps one replica's index up to date and, on the leader, checks its writes in their order.
// It works in turns, on one goroutine at a time. A producer's connection may take a quick turn, which
// leaves all reading and decompressing to a worker. Its partitions then still share an fsync and a fetch.
type gate struct {
	*Service
	replica *repl.Partition
	task    *work.Task
	trouble atomic.Pointer[trouble] // nil while the index keeps up

	mu          sync.Mutex
	queue       []queuedWrite
	queuedBytes int
	closed      bool // it has left the service, and takes no writes; only a turn sets it

	// These belong to the turn.
	index index
	round *round // whose writes have yet to be indexed, or nil
}

type queuedWrite struct {
	repl.Write
	since time.Duration
}

// A trouble is why an index has not been up to date since a monotonic time.
type trouble struct {
	err   error
	since time.Duration
}

// enqueue takes the writes, unless the gate is closed. See Service.Take for enter.
func (g *gate) enqueue(writes []repl.Write, enter func(rpc.Later)) bool {
	now := g.Now().Mono
	g.mu.Lock()
	closed, full := g.closed, len(g.queue) >= maxQueued || g.queuedBytes >= maxQueuedBytes
	for i := 0; i < len(writes) && !closed && !full; i++ {
		g.queue, g.queuedBytes = append(g.queue, queuedWrite{writes[i], now}), g.queuedBytes+len(writes[i].Batch)
	}
	g.mu.Unlock()
	switch {
	case closed:
	case full:
		repl.RefuseAll(writes, errQueueFull)
	case enter == nil || !g.task.TryRun(func() { g.turn(enter) }):
		g.task.Wake()
	}
	return !closed
}

// peek returns the queued writes, which stay as they are until dequeue.
func (g *gate) peek() []queuedWrite {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.queue
}

func (g *gate) dequeue(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for i := range n {
		g.queuedBytes -= len(g.queue[i].Batch)
	}
	g.queue = slices.Delete(g.queue, 0, n)
}

// turn is a quick one unless enter is nil.
func (g *gate) turn(enter func(rpc.Later)) {
	if g.closed || g.round != nil && g.round.unplaced.Load() > 0 {
		return
	}
	next, now := &round{quick: enter != nil}, g.Now()
	if !g.Work.Guard("a check for repeats", func() { g.plan(next, now) }) {
		g.index.reset(g.index.rule)
		g.round, next = nil, new(round)
		for _, w := range g.peek() {
			next.add(w.Write, nil, wire.Errorf(wire.CodeInternal, "internal error; see the broker's log"))
		}
	}
	if len(next.writes) > 0 {
		g.dequeue(len(next.writes))
		g.submit(next, enter)
	} else if g.index.header == "" {
		g.maybeClose()
	}
}

// plan brings the index up to date, and fills a round from the head of the queue.
func (g *gate) plan(r *round, now mem.Now) {
	s := scratches.Get().(*scratch)
	defer s.release()
	queue := g.peek()
	v := g.Log.View(g.replica) // not older than a write, or that could take an ended transaction for its own
	if rule := g.ruleOf(g.replica); rule != g.index.rule {
		g.index.reset(rule)
	}
	g.indexRound(v)
	if g.index.header == "" {
		for _, w := range queue {
			r.add(w.Write, nil, nil)
		}
		return
	}
	stalled := v.Err
	if stalled == nil && r.quick && g.index.hasWork(v, now) {
		g.task.Wake()
		return
	}
	if stalled == nil {
		stalled = g.index.catchUp(v, s, now)
		g.noteTrouble(stalled, now)
	}
	if stalled == nil && !v.Leading {
		stalled = errNotLeader
	}
	r.epoch = v.Epoch
	o := originals{index: &g.index, view: v, now: now, quick: r.quick, decoder: wire.Decoder{MaxRecords: wire.MaxRecordsBytes}}
	defer o.decoder.Release()
	for bytes := 0; len(r.writes) < len(queue) && bytes < roundBytes; {
		w, since := queue[len(r.writes)].Write, queue[len(r.writes)].since
		var c *check
		err := stalled
		if err == nil {
			c, err = g.check(&w, r, s, &o)
		}
		if err == errNeedsWorker {
			g.task.Wake()
		}
		if err == errNextRound || err == errNeedsWorker {
			return
		}
		if g.awaits(err) && now.Mono < since+maxHold {
			g.task.WakeAt(since + maxHold)
			return
		}
		r.add(w, c, refusalFor(err))
		if bytes += w.Batch.RecordsLength(); err == nil && c == nil && !w.Batch.Control() {
			return // the index must read it first
		}
	}
	if len(queue) == 0 {
		g.awaits(stalled)
	}
}

// check fences a write to the round's epoch, in which its originals cannot be truncated.
func (g *gate) check(w *repl.Write, r *round, s *scratch, o *originals) (*check, error) {
	if w.Fenced && w.Epoch != r.epoch {
		return nil, errNotLeader
	}
	w.DeferFlush = w.DeferFlush && w.Epoch == r.epoch
	w.Fenced, w.Epoch = true, r.epoch
	if w.Rules.Refusal != nil { // it will not be appended
		return new(check), nil
	}
	if !examines(w) {
		return nil, nil
	}
	if r.quick && (w.Batch.Codec() != wire.None || len(w.Batch) > roundBytes) {
		return nil, errNeedsWorker
	}
	return s.examine(w, int32(len(r.writes)), o)
}

// awaits reports whether err will pass soon, and then has the gate woken.
func (g *gate) awaits(err error) bool {
	if download, ok := errors.AsType[pendingRead](err); ok {
		download.Notify(g.task.Wake)
		return true
	}
	if err == errBehind {
		g.task.Wake()
	}
	return err == errBehind
}

// refusalFor returns a definite error for a write that could not be checked.
func refusalFor(err error) error {
	switch code := wire.CodeOf(err); code {
	case wire.CodeOK, wire.CodeBusy, wire.CodeNotLeader, wire.CodeOffline, wire.CodeShuttingDown, wire.CodeInvalidBatch, wire.CodeTooLarge:
		return err
	}
	return &wire.Error{Code: wire.CodeBusy, RetryAfter: 100 * time.Millisecond, Message: "cannot read the records within dedup.window: " + err.Error()}
}

// add appends a write. The partition applies the refusal, since it acknowledges the retry of a stored batch even so.
func (r *round) add(w repl.Write, c *check, refusal error) {
	if c == nil || refusal != nil {
		c, w.Rules.Thinned = new(check), nil
	}
	w.Rules.Refusal = cmp.Or(w.Rules.Refusal, refusal)
	r.writes, r.checks = append(r.writes, w), append(r.checks, c)
}

// submit hands a round to the partition, and has the gate woken for the next when that has placed or refused every write.
func (g *gate) submit(r *round, enter func(rpc.Later)) {
	g.round = r
	r.unplaced.Store(int32(len(r.writes)))
	for i := range r.writes {
		g.observe(&r.writes[i], r, r.checks[i])
	}
	switch {
	case !g.replica.Produce(r.writes):
	case enter != nil:
		enter(g.replica)
	default:
		g.replica.Enter(false)
		g.replica.Leave()
	}
}

func (g *gate) observe(w *repl.Write, r *round, c *check) {
	c.at.First = -1
	if w.At == nil {
		w.At = new(storage.Appended)
	}
	at, placed, done, repeats := w.At, w.Placed, w.Done, w.Repeats
	end := func() {
		if !c.ended {
			if c.ended = true; r.unplaced.Add(-1) == 0 && len(g.peek()) > 0 {
				g.task.Wake()
			}
		}
	}
	w.Placed = func() {
		if isRetry := at.Time < 0; !isRetry {
			c.at = *at
			g.repeats.Add(int64(len(c.repeats)))
			g.conflicts.Add(c.conflicts)
		}
		if end(); placed != nil {
			placed()
		}
	}
	w.Done = func(at storage.Appended, err error) {
		if end(); err == nil && repeats != nil {
			*repeats = c.repeated(at)
		}
		done(at, err)
	}
}

// indexRound spares the index the reading of the last round, as far as nothing else lies between its batches.
func (g *gate) indexRound(v *repl.View) {
	r, x := g.round, &g.index
	if g.round = nil; r == nil || !x.started || r.epoch != v.Epoch || r.epoch != x.term {
		return
	}
	for _, c := range r.checks {
		if c.at.First >= 0 && (!c.read || c.at.First != x.next || x.add(c.at.First, c.at.Last+1, c.at.Time, c.prints) != nil) {
			return
		}
	}
}

func (g *gate) noteTrouble(err error, now mem.Now) {
	if old := g.trouble.Load(); err == nil {
		g.trouble.Store(nil)
	} else if old == nil {
		g.trouble.Store(&trouble{err, now.Mono})
	} else {
		g.trouble.Store(&trouble{err, old.since})
	}
}

// maybeClose removes a gate that has no rule, once no write can overtake those that it has taken.
func (g *gate) maybeClose() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed = len(g.queue) == 0; g.closed {
		g.remove(g)
	}
}
