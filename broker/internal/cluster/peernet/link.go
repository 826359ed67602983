package peernet

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// MaxInFlight is how many unanswered requests a peer listener should accept
	// on one connection.
	MaxInFlight = 2048

	maxQueued = 4096                  // calls of one link that are not sent yet
	dialGap   = 20 * time.Millisecond // least time between two dials of one link
)

var (
	errQueueFull = errors.New("too many requests are waiting")
	errTimeout   = errors.New("no response in time")
	errNoAddress = errors.New("its address is unknown")
)

type call struct {
	req, resp wire.Message
	done      func(*mem.Buf, error)
	deadline  time.Duration

	lateAfter time.Duration // from the start of the call; 0: it is not watched
	lateAt    time.Duration // see link.checkAlone; 0: likewise

	link   *link // these two are set when it is sent
	conn   Conn
	finish func(*mem.Buf, error) // bound once, since calls are pooled
}

var calls sync.Pool

func newCall(req, resp wire.Message, done func(*mem.Buf, error)) *call {
	c, ok := calls.Get().(*call)
	if !ok {
		c = new(call)
		c.finish = c.responded
	}
	c.req, c.resp, c.done = req, resp, done
	return c
}

func (c *call) responded(buf *mem.Buf, err error) {
	c.link.finish(c.conn, c, buf, err)
	*c = call{finish: c.finish}
	calls.Put(c)
}

// A link is the connection to one node for one channel or one numbered fetcher. It holds
// its mutex during no callback.
type link struct {
	config  *Config
	remote  *remote
	channel Channel
	fetcher uint16    // see Network.Fetch
	expiry  mem.Timer // checks the oldest call's deadline
	redial  mem.Timer

	responses atomic.Uint64

	mu       sync.Mutex
	conn     Conn
	window   int     // limit of len(sent)
	queued   []*call // oldest first
	sent     []*call // oldest first
	nextDial time.Duration
	armedAt  time.Duration // when expiry fires; 0: it is not set
	watch    watch
	dialing  bool
	sending  bool // a goroutine is in send's loop, which keeps calls in order
	failed   bool // since takeTrouble
	closed   bool
}

func (l *link) init(c *Config, r *remote, ch Channel) {
	l.config, l.remote, l.channel = c, r, ch
	l.expiry.F, l.redial.F = l.expire, l.dial
}

func (l *link) enqueue(c *call) {
	now := l.config.Now().Mono
	c.deadline = now + timeouts[l.channel]
	var err error
	l.mu.Lock()
	switch {
	case l.closed:
		err = net.ErrClosed
	case len(l.queued) >= maxQueued:
		err = errQueueFull
	default:
		l.queued = append(l.queued, c)
		if c.lateAfter > 0 && l.conn != nil && now >= l.watch.pausedUntil {
			c.lateAt = now + c.lateAfter
		}
		l.arm(c.deadline, c.lateAt)
	}
	l.mu.Unlock()
	if err != nil {
		c.done(nil, notSent(l.remote.node, err))
		return
	}
	l.send()
}

// arm makes expiry fire by a deadline, and by a check unless that is 0. The caller holds l.mu.
func (l *link) arm(deadline, check time.Duration) {
	if at := min(deadline, cmp.Or(check, deadline)); l.armedAt == 0 || at < l.armedAt {
		l.armedAt = at
		l.config.Wheel.Set(&l.expiry, at)
	}
}

// send passes queued calls to the connection, or starts to make one.
func (l *link) send() {
	l.mu.Lock()
	if l.sending {
		l.mu.Unlock()
		return
	}
	l.sending = true
	for l.conn != nil && len(l.queued) > 0 && len(l.sent) < l.window {
		c := l.queued[0]
		c.link, c.conn = l, l.conn
		l.queued, l.sent = slices.Delete(l.queued, 0, 1), append(l.sent, c)
		l.mu.Unlock()
		c.conn.GoBuf(c.req, c.resp, c.finish)
		l.mu.Lock()
	}
	l.sending = false
	dial, at := l.conn == nil && !l.dialing && len(l.queued) > 0, l.nextDial
	l.dialing = l.dialing || dial
	l.mu.Unlock()
	switch {
	case !dial:
	case l.config.Now().Mono < at:
		l.config.Wheel.Set(&l.redial, at)
	default:
		l.dial()
	}
}

func (l *link) dial() {
	addr := l.config.Address(l.remote.node, l.channel)
	if addr == "" {
		l.connected(nil, errNoAddress)
		return
	}
	l.config.Dial(l.remote.node, addr, func(conn Conn, err error) {
		if err == nil {
			if h := conn.Hello(); h.Node != l.remote.node || h.Cluster != l.config.Cluster {
				if h.Cluster != l.config.Cluster && l.config.Foreign != nil {
					l.config.Foreign(l.remote.node, conn)
				} else {
					conn.Close()
				}
				err = fmt.Errorf("%s is node %d of cluster %v, but this is cluster %v", addr, h.Node, h.Cluster, l.config.Cluster)
				if h.Cluster == (wire.UUID{}) {
					err = fmt.Errorf("%s has not learnt its cluster yet", addr)
				}
			}
		}
		l.connected(conn, err)
	})
}

func (l *link) connected(conn Conn, err error) {
	var failed []*call
	now := l.config.Now().Mono
	l.mu.Lock()
	l.dialing, l.nextDial = false, now+dialGap
	closed := l.closed
	if err != nil {
		failed, l.queued, l.failed = l.queued, nil, true
	} else if !closed {
		for _, c := range l.queued { // after a slow look-up, an expiry would close the new connection
			c.deadline = max(c.deadline, now+time.Second)
		}
		// Half, since a connection may free a call's slot after its callback.
		l.conn, l.window = conn, max(min(int(conn.Hello().MaxInFlight), MaxInFlight)/2, 1)
	}
	l.mu.Unlock()
	if err == nil && closed {
		conn.Close()
	}
	if !closed {
		l.noteLookup(err, now)
	}
	l.fail(failed, err)
	l.send()
}

// A failedLookup is the latest of a run of failures to resolve a node's name.
type failedLookup struct {
	err *net.DNSError
	at  time.Duration
}

// recent reports whether f, which may be nil, is younger than the slowest look-up and its retry.
func (f *failedLookup) recent(now time.Duration) bool { return f != nil && now-f.at < time.Minute }

// noteLookup takes the outcome of a dial, and logs the first of a run of failed look-ups.
func (l *link) noteLookup(err error, now time.Duration) {
	failure, failed := errors.AsType[*net.DNSError](err)
	if err == nil {
		l.remote.lookup.Store(nil)
	} else if failed && !l.remote.lookup.Swap(&failedLookup{failure, now}).recent(now) && l.config.Log != nil {
		l.config.Log.Warn("cannot look up the name of a broker", "node", l.remote.node, "err", failure)
	}
}

func (l *link) finish(conn Conn, c *call, buf *mem.Buf, err error) {
	broken := false
	if err != nil {
		broken, err = classify(l.remote.node, err)
	}
	l.mu.Lock()
	if i := slices.Index(l.sent, c); i >= 0 {
		l.sent = slices.Delete(l.sent, i, i+1)
	}
	broken = broken && l.conn == conn
	l.mu.Unlock()
	if err == nil {
		l.responses.Add(1)
	}
	if broken {
		l.reset(errReset)
	}
	c.done(buf, err)
	l.send()
}

// classify gives a connection's error the form that Call promises, and reports
// whether the connection is unusable.
func classify(to wire.NodeID, err error) (broken bool, _ error) {
	var refusal *wire.Error
	switch {
	case errors.Is(err, wire.ErrConnLost):
		return true, &transportError{wire.CodeTimeout, to, err}
	case errors.As(err, &refusal):
		return false, refusal
	case errors.Is(err, wire.ErrNotSent):
		return true, notSent(to, err)
	}
	return true, &transportError{wire.CodeTimeout, to, fmt.Errorf("%w: %w", wire.ErrConnLost, err)}
}

// oldest returns the list that begins with the oldest call, if there is one.
func (l *link) oldest() []*call {
	if len(l.sent) > 0 {
		return l.sent
	}
	return l.queued
}

func (l *link) takeTrouble(patience time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	failed, oldest := l.failed, l.oldest()
	l.failed = false
	return failed || len(oldest) > 0 && oldest[0].deadline-timeouts[l.channel]+patience < l.config.Now().Mono
}

func (l *link) expire() {
	now := l.config.Now().Mono
	l.mu.Lock()
	oldest := l.oldest()
	if len(oldest) > 0 && l.receiving() {
		oldest[0].deadline = max(oldest[0].deadline, now+time.Second)
	}
	broken, nextCheck := l.checkAlone(now)
	overdue := broken || len(oldest) > 0 && oldest[0].deadline <= now
	l.armedAt = 0
	if len(oldest) > 0 && !overdue {
		l.arm(oldest[0].deadline, nextCheck)
	}
	l.mu.Unlock()
	if overdue {
		l.reset(errTimeout)
	}
}

// receiving reports whether a bulk transfer is slow but makes progress. The timeouts of the
// other channels detect failures, and an in-sync replica that is too slow moves to CatchUp.
func (l *link) receiving() bool {
	conn, ok := l.conn.(interface{ Transferring(time.Duration) bool })
	return ok && (l.channel == CatchUp || l.channel == Service) && conn.Transferring(timeouts[l.channel])
}

// reset fails the queued calls and closes the connection, which fails the rest.
func (l *link) reset(cause error) {
	l.mu.Lock()
	conn, queued := l.conn, l.queued
	l.conn, l.queued, l.sent, l.failed = nil, nil, nil, true
	l.mu.Unlock()
	if conn != nil {
		conn.Close()
	}
	l.fail(queued, cause)
}

func (l *link) fail(calls []*call, cause error) {
	for _, c := range calls {
		c.done(nil, notSent(l.remote.node, cause))
	}
}

func (l *link) close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.config.Wheel.Stop(&l.redial)
	l.reset(net.ErrClosed)
}
