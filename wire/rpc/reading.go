package rpc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/teralog/teralog/wire"
)

// This file is the reading side of a Conn: the turn, as Conn's comment
// describes it, and what becomes of calls when a response or a failure comes.

// takeReading takes the reading turn, which is free; c.mu is held.
func (c *Conn) takeReading() {
	c.reading = true
	c.turn++
}

// await waits until x has ended. If ctx is over first, ended is false, err says
// so, and x belongs to the Conn.
func (c *Conn) await(ctx context.Context, x *exchange) (ended bool, err error) {
	c.mu.Lock()
	if x.ended {
		c.mu.Unlock()
		return true, nil
	}
	if c.reading || x.ticket.ID()&oneWay != 0 {
		x.waits = true
		c.mu.Unlock()
		select {
		case <-x.wake:
			return true, nil
		case <-ctx.Done():
			return c.abandon(x, ctx.Err())
		}
	}
	c.takeReading()
	c.mu.Unlock()
	return c.readFor(ctx, x)
}

// abandon makes x an orphan, unless it has ended after all. A request still
// queued is taken back.
func (c *Conn) abandon(x *exchange, cause error) (ended bool, err error) {
	c.mu.Lock()
	if x.ended {
		waits := x.waits
		c.mu.Unlock()
		if waits {
			<-x.wake
		}
		return true, nil
	}
	if x.ticket.Started() {
		x.orphan = true
		c.mu.Unlock()
		return false, fmt.Errorf("%w: %w", wire.CodeTimeout, cause)
	}
	p, ok := c.out.CancelLocked(&x.ticket)
	if !ok { // the connection fails just now, and x with it
		x.orphan = true
		c.mu.Unlock()
		return false, fmt.Errorf("%w: %w", wire.ErrNotSent, cause)
	}
	delete(c.calls, x.ticket.ID())
	c.mu.Unlock()
	p.Release()
	return false, c.refuse(x, cause)
}

// readFor reads on the goroutine of a Do until its call has ended or ctx is over.
func (c *Conn) readFor(ctx context.Context, x *exchange) (ended bool, err error) {
	c.stopWith(ctx)
	for {
		c.mu.Lock()
		over := x.ended || c.stopped
		c.mu.Unlock()
		if over || !c.receive() {
			break
		}
	}
	c.leaveReading()
	return c.abandon(x, ctx.Err())
}

// stopLocked makes the holder of the reading turn check its context; c.mu is held.
func (c *Conn) stopLocked() {
	c.stopped = true
	c.sock.SetReadDeadline(time.Unix(1, 0))
}

// probeAfter is how long a connection may be idle before it is probed.
const probeAfter = time.Second

// probe checks whether the broker has closed an idle connection, which has no reader.
// A request sent on it would have an unknown outcome; after the probe it fails
// with ErrNotSent.
func (c *Conn) probe() {
	c.mu.Lock()
	if c.reading || c.calls == nil || time.Since(c.used) < probeAfter {
		c.mu.Unlock()
		return
	}
	c.takeReading()
	c.mu.Unlock()
	if c.sock.Ended() {
		c.fail(c.sock.EndReason())
	}
	c.leaveReading()
}

// leaveReading gives the reading turn to a goroutine if calls wait, else frees it.
func (c *Conn) leaveReading() {
	if c.in.Buffered() == 0 {
		c.in.Release()
	}
	c.mu.Lock()
	c.turn++ // a stop that comes too late finds another turn
	if !c.watch.again {
		c.watch.end()
	}
	if c.stopped {
		c.stopped, c.deadline = false, time.Time{}
	}
	waiting, failed := c.responsesDue(), c.calls == nil
	c.reading = waiting || failed
	c.used = time.Now()
	c.mu.Unlock()
	switch {
	case failed:
		c.in.Release()
	case waiting:
		go c.reader()
	}
}

// responsesDue reports whether a response is to come; c.mu is held.
func (c *Conn) responsesDue() bool {
	if !c.sentOneWay {
		return len(c.calls) > 0
	}
	for id := range c.calls {
		if id&oneWay == 0 {
			return true
		}
	}
	return false
}

// readAll is the reading goroutine: it reads while responses are due.
func (c *Conn) readAll() {
	for {
		idle := c.in.Buffered() == 0
		if idle {
			c.in.Release()
		}
		c.mu.Lock()
		if idle && !c.responsesDue() && c.calls != nil {
			c.reading = false
			c.turn++
			c.used = time.Now()
			c.mu.Unlock()
			return
		}
		c.mu.Unlock()
		if !c.receive() {
			c.leaveReading()
			return
		}
	}
}

// receive delivers the responses that have arrived whole or, if there are
// none, reads once. It returns false when the connection has failed or the
// reader was told to stop.
func (c *Conn) receive() bool {
	need, n, err := c.deliverBuffered()
	if err == nil && n == 0 {
		if err = c.renewDeadline(); err == nil {
			err = c.in.Fill(need)
		}
	}
	if err == nil {
		return true
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		if c.wasStopped() {
			return false
		}
		if c.out.Progressed(c.silence) {
			return true
		}
		err = fmt.Errorf("nothing arrived for %v: %w", c.silence, err)
	}
	c.fail(err)
	return false
}

func (c *Conn) wasStopped() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stopped
}

// renewDeadline makes a read fail that gets nothing for too long. It sets the
// time an eighth too late and leaves it until it is nearer than it should be.
func (c *Conn) renewDeadline() error {
	now := time.Now()
	c.noteArrival(now)
	if c.deadline.Sub(now) >= c.silence {
		return nil
	}
	c.deadline = now.Add(c.silence + c.silence/8)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopped {
		return os.ErrDeadlineExceeded
	}
	return c.sock.SetReadDeadline(c.deadline)
}

// deliverBuffered delivers n responses; need is the length of the one that has
// not arrived whole, as far as it is known.
func (c *Conn) deliverBuffered() (need, n int, err error) {
	for ; ; n++ {
		need, known, err := c.in.FrameLen(responseLen-sizeLen, c.limit)
		if err != nil {
			return 0, n, err
		}
		if !known || c.in.Buffered() < need {
			c.in.Reserve(max(need, responseLen))
			return need, n, nil
		}
		c.arriving.bytes = 0
		if err := c.deliver(c.in.Take(need)); err != nil {
			return 0, n, err
		}
	}
}

// deliver ends the call that a response belongs to.
func (c *Conn) deliver(frame []byte) error {
	h := parseResponseHeader(frame)
	c.mu.Lock()
	if h.correlation&oneWay != 0 && c.sentOneWay {
		c.mu.Unlock()
		return nil // the refusal of a one-way request, for which no call waits
	}
	x := c.calls[h.correlation]
	if x == nil || !x.ticket.Started() || h.correlation&oneWay != 0 {
		c.mu.Unlock()
		return fmt.Errorf("%w: response to request %d, which was not sent", wire.ErrCorrupt, h.correlation)
	}
	delete(c.calls, x.ticket.ID())
	x.ended, x.head = true, h
	if !x.orphan {
		x.body, x.buf = frame[responseLen:], c.in.Buffer().Retain()
	}
	due := x.due()
	c.mu.Unlock()
	c.settle(due)
	return nil
}

// A completion is what is still to be done for an exchange that has ended.
type completion struct {
	x    *exchange // nil: nothing, a Do that reads will see for itself and use x again
	kind completionKind
}

type completionKind uint8

const (
	wakeDo completionKind = iota
	runDone
	forget
)

// due returns the completion of x, which has just ended; c.mu is held.
func (x *exchange) due() completion {
	switch {
	case x.orphan:
		return completion{x, forget}
	case x.isGo():
		return completion{x, runDone}
	case x.waits:
		return completion{x, wakeDo}
	}
	return completion{}
}

// settle gives back the slot of a call that has ended and notifies its caller.
func (c *Conn) settle(n completion) {
	<-c.slots
	switch {
	case n.x == nil:
	case n.kind == forget:
		n.x.release()
	case n.kind == runDone:
		n.x.finish()
	default:
		n.x.wake <- struct{}{}
	}
}

// endOneWay ends a call that gets no response, once its request is sent.
func (c *Conn) endOneWay(id uint32) {
	c.mu.Lock()
	x := c.calls[id]
	if x == nil {
		c.mu.Unlock()
		return
	}
	delete(c.calls, id)
	x.ended = true
	due := x.due()
	c.mu.Unlock()
	c.settle(due)
}

// fail ends the connection and all its calls.
func (c *Conn) fail(err error) {
	c.out.Close(err)
	c.mu.Lock()
	calls := c.calls
	c.calls = nil
	c.watch.end()
	if c.endRenewals != nil {
		c.endRenewals()
	}
	completions := make([]completion, 0, len(calls))
	for _, x := range calls {
		x.ended = true
		x.err = fmt.Errorf("%w: %w", wire.ErrNotSent, err)
		if x.ticket.Started() {
			x.err = fmt.Errorf("%w: %w", wire.ErrConnLost, err)
		}
		completions = append(completions, x.due())
	}
	drop := calls != nil && !c.reading
	c.reading = true
	c.mu.Unlock()
	c.sock.Close()
	if drop {
		c.in.Release()
	}
	for _, n := range completions {
		c.settle(n)
	}
}
