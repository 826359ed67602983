package sender

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A link sends the batches of the partitions that one broker leads. Sender.mu guards
// the fields after wake.
type link struct {
	s    *Sender
	node wire.NodeID
	wake chan struct{} // for run; capacity 1

	queues     []*queue    // all that have unsent batches; nextRequest removes idle and moved ones
	readyBytes int         // an estimate of the closed, unsent batches
	burst      bool        // the unsent records end with a burst, so their last batch need not fill
	holdTimer  *time.Timer // wakes run after holdBack
	holdArmed  bool

	sending      bool       // a goroutine has claimed a request; another one could overtake it
	inFlight     []*request // oldest first
	overdue      bool       // the oldest has waited for retry.OverdueAfter
	timeoutArmed bool       // a timer will wake run to check their deadlines
	addr         string     // the last one used; a fenced broker is no longer in the metadata
}

// link returns the link to a broker, which it starts if necessary. It returns nil for
// wire.NoNode and after Close.
func (s *Sender) link(n wire.NodeID) *link {
	if n == wire.NoNode || s.closed {
		return nil
	}
	l := s.links[n]
	if l == nil {
		l = &link{s: s, node: n, wake: make(chan struct{}, 1)}
		l.holdTimer = time.AfterFunc(time.Hour, l.holdEnded)
		l.holdTimer.Stop()
		s.links[n] = l
		s.loops.Go(l.run)
	}
	return l
}

// run sends the requests that no other goroutine claims. Only it may dial.
func (l *link) run() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	defer l.holdTimer.Stop()
	for {
		req, wait, stuck := l.next()
		switch {
		case req != nil:
			req.send()
			l.s.mu.Lock()
			l.sending = false
			l.s.mu.Unlock()
			continue
		case stuck != nil:
			stuck.Close()
			continue
		}
		var due <-chan time.Time
		if wait > 0 {
			timer.Reset(wait)
			due = timer.C
		}
		select {
		case <-l.wake:
		case <-due:
		case <-l.s.ctx.Done():
			return
		}
	}
}

// next claims a request, or returns how long to wait for one, or a connection on which one
// has timed out. Closing that fails its requests, which are then sent again.
func (l *link) next() (req *request, wait time.Duration, stuck *rpc.Conn) {
	s := l.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, 0, nil
	}
	if !l.sending { // else endSend schedules the link
		if req, wait = s.nextRequest(l); req != nil {
			l.sending = true
			return req, 0, nil
		}
	}
	now := s.now()
	for _, req := range l.inFlight {
		req.maybeExtend(now)
		left := req.expires - now
		switch {
		case left <= 0 && req.conn != nil && req.conn.Err() == nil:
			return nil, 0, req.conn
		case left > 0 && (wait == 0 || left < wait):
			wait = left
		}
	}
	return nil, wait, nil
}

func (l *link) wakeUp() { task.Signal(l.wake) }

// claim returns the next request, if a connection is open and no goroutine is sending. The
// caller must send it and then call endSend.
func (l *link) claim() *request {
	if l.sending || l.s.closed {
		return nil
	}
	conn := l.conn()
	if conn == nil {
		return nil
	}
	req, _ := l.s.nextRequest(l)
	if req != nil {
		req.conn, l.sending = conn, true
	}
	return req
}

// claimCheap is claim for a goroutine that must neither compress nor run callbacks.
func (l *link) claimCheap() *request {
	if l.s.config.Codec != wire.None || l.s.config.Acks == wire.AcksNone {
		return nil // without acks, the send itself completes the request
	}
	return l.claim()
}

// endSend locks mu and ends a claim. With more it may claim the next request. Otherwise it
// schedules the link, whose goroutine has ignored wake-ups during the claim.
func (l *link) endSend(more bool) (req *request) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.sending = false
	if more {
		req = l.claimCheap()
	}
	if req == nil && l.hasUnsent() {
		l.schedule()
	}
	return req
}

func (l *link) list(q *queue) {
	if !q.listed {
		q.listed = true
		l.queues = append(l.queues, q)
	}
}

// track notes a request as in flight. One timer serves many requests, since waking run for
// each would cost a lone Produce more than its request does.
func (l *link) track(req *request, now time.Duration) {
	req.link, req.sent, req.expires = l, now, now+l.s.config.RequestTimeout
	if addr, ok := l.s.cluster.Addr(l.node); ok {
		l.addr = addr
	}
	l.s.maintainBy(now + retry.OverdueAfter)
	l.burst = false
	l.inFlight = append(l.inFlight, req)
	if !l.timeoutArmed {
		l.timeoutArmed = true
		time.AfterFunc(l.s.config.RequestTimeout, func() {
			l.s.mu.Lock()
			l.timeoutArmed = false
			l.s.mu.Unlock()
			l.wakeUp()
		})
	}
}

func (l *link) untrack(req *request) {
	l.overdue = false
	if i := slices.Index(l.inFlight, req); i >= 0 {
		l.inFlight = slices.Delete(l.inFlight, i, i+1)
	}
}

// deposed reports whether an overdue link has a batch in flight for a partition that
// another broker leads now.
func (l *link) deposed() bool {
	moved := func(b *batch) bool { return b.queue.link != l && b.queue.link != nil }
	return l.overdue && slices.ContainsFunc(l.inFlight, func(req *request) bool { return slices.ContainsFunc(req.batches, moved) })
}

func (l *link) hasUnsent() bool {
	return slices.ContainsFunc(l.queues, func(q *queue) bool { return len(q.batches) > q.inFlight })
}

// conn returns the open connection to the broker, or nil.
func (l *link) conn() *rpc.Conn {
	addr, ok := l.s.cluster.Addr(l.node)
	if !ok {
		return nil
	}
	return l.s.conns.Ready(addr)
}

// connect returns the connection to the broker, and dials if necessary.
func (l *link) connect() (*rpc.Conn, error) {
	addr, ok := l.s.cluster.Addr(l.node)
	if !ok {
		return nil, fmt.Errorf("%w: node %d has no known address", wire.ErrNotSent, l.node)
	}
	return l.s.conns.Get(l.s.ctx, addr)
}
