package rpc

import (
	"fmt"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// An exchange is one request of a Conn and what becomes of it.
type exchange struct {
	conn    *Conn
	resp    wire.Message
	version wire.Version
	done    func(error)           // of Go
	doneBuf func(*mem.Buf, error) // of GoBuf
	wake    chan struct{}         // of Do: signalled once if waits

	// Guarded by the Conn's mu until ended; then they stay as they are.
	ticket transport.Ticket // its correlation, and whether it may have been sent
	waits  bool             // a Do waits for wake
	orphan bool             // the caller has stopped waiting
	ended  bool             // the result is there:
	err    error
	head   responseHeader
	body   []byte // in buf
	buf    *mem.Buf

	decoder wire.Reader
}

// newExchange returns an exchange for resp. A Conn keeps its own free ones: a
// channel may not leave the test bubble it was made in.
func (c *Conn) newExchange(resp wire.Message) *exchange {
	c.mu.Lock()
	defer c.mu.Unlock()
	var x *exchange
	if n := len(c.free); n > 0 {
		x, c.free = c.free[n-1], c.free[:n-1]
	} else {
		x = &exchange{conn: c, wake: make(chan struct{}, 1)}
	}
	x.resp = resp
	return x
}

// release gives x to the next call, at most as many as may be in flight.
func (x *exchange) release() {
	x.resp, x.done, x.doneBuf = nil, nil, nil
	x.decoder.Reset(nil)
	c := x.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	x.err, x.body, x.buf = nil, nil, nil
	if !mem.Checked && len(c.free) < cap(c.slots) {
		c.free = append(c.free, x)
	}
}

// result decodes the response on the goroutine that wants it.
func (x *exchange) result() (*mem.Buf, error) {
	if x.err != nil || x.buf == nil {
		return nil, x.err
	}
	err := x.decode()
	if err != nil {
		x.buf.Release()
		return nil, err
	}
	return x.buf, nil
}

func (x *exchange) decode() error {
	if x.head.code != wire.CodeOK {
		x.decoder.Reset(x.body)
		e := &wire.Error{Code: x.head.code, Message: x.decoder.String(), RetryAfter: x.head.throttle}
		if err := x.decoder.Finish(); err != nil {
			return fmt.Errorf("%w, with a message that cannot be read: %w", x.head.code, err)
		}
		return e
	}
	err := wire.DecodeBody(&x.decoder, x.resp, x.version, x.body)
	if f, ok := x.resp.(*wire.FetchResponse); ok {
		f.RetryAfter = x.head.throttle
	}
	return err
}

// finish runs the callback of a call of Go.
func (x *exchange) finish() {
	b, err := x.result()
	done, doneBuf := x.done, x.doneBuf
	x.release()
	if doneBuf != nil {
		doneBuf(b, err)
		return
	}
	done(err)
	if b != nil {
		b.Release()
	}
}

// fail is finish for a call that never began.
func (x *exchange) fail(err error) {
	x.err = err
	x.finish()
}

// begin registers x, which holds a slot, and sends req as far as that is
// possible without waiting. read says that the caller, of Go, now holds the
// reading turn for a goroutine. With an error x was not registered and gave
// up its slot; a Do's x is freed.
func (c *Conn) begin(x *exchange, req wire.Message) (read bool, err error) {
	p, err := c.encode(x, req)
	if err != nil {
		return false, c.refuse(x, err)
	}
	c.mu.Lock()
	if err := c.out.ErrLocked(); err != nil {
		c.mu.Unlock()
		p.Release()
		return false, c.refuse(x, err)
	}
	p.ID = c.nextID(p.OneWay)
	x.ticket.Reset(p.ID)
	x.waits, x.orphan, x.ended = false, false, false
	c.calls[x.ticket.ID()] = x
	putCorrelation(p.Head.B, x.ticket.ID())
	noResponse := p.OneWay
	send := c.out.PushLocked(p)
	if x.isGo() && !noResponse && !c.reading {
		c.takeReading()
		read = true
	}
	c.mu.Unlock()
	if send {
		c.out.Flush()
	}
	return read, nil
}

func (x *exchange) isGo() bool { return x.done != nil || x.doneBuf != nil }

// refuse undoes what was done for a call that cannot begin.
func (c *Conn) refuse(x *exchange, err error) error {
	<-c.slots
	if !x.isGo() {
		x.release()
	}
	return fmt.Errorf("%w: %w", wire.ErrNotSent, err)
}

// encode returns the request frame, its correlation not yet filled in.
func (c *Conn) encode(x *exchange, req wire.Message) (transport.Message, error) {
	v := c.versions[req.API()]
	if v == noVersion {
		return transport.Message{}, wire.Errorf(wire.CodeUnsupportedVersion, "the broker and this client share no version of %v", req.API())
	}
	x.version = wire.Version(v)
	p := transport.Message{Ticket: &x.ticket, OneWay: isOneWay(req)}
	rest := 0
	if m, ok := req.(*wire.ProduceRequest); ok && len(m.Held) > 0 {
		p.Head = c.pool.Get(requestLen + m.MaxHeadLen())
		p.Head.B = m.AppendHead(p.Head.B[:requestLen], x.version)
		p.Tail = make([]*mem.Buf, 0, len(m.Held))
		for _, b := range m.Held {
			rest += len(b.B)
			p.Tail = append(p.Tail, b.Retain())
		}
	} else {
		p.Head = c.pool.Get(requestBuf(req))
		p.Head.B = req.AppendTo(p.Head.B[:requestLen], x.version)
	}
	n := len(p.Head.B) - sizeLen + rest
	if most := c.hello.MaxFrame; most > 0 && uint64(n) > uint64(most) {
		p.Release()
		return transport.Message{}, wire.Errorf(wire.CodeTooLarge, "request of %d bytes exceeds the broker's limit of %d", n, most)
	}
	putRequestHeader(p.Head.B, requestHeader{api: req.API(), version: x.version}, rest)
	return p, nil
}

// requestBuf returns the size of the buffer to encode req into; a request that
// outgrows it moves to the heap, so the large ones are measured.
func requestBuf(req wire.Message) int {
	n := replyBuf
	if p, ok := req.(*wire.ProduceRequest); ok {
		for _, b := range p.Batches {
			n += len(b)
		}
	}
	return min(n, mem.MaxBuf)
}

// A oneWayRequest is a request that may ask for no response.
type oneWayRequest interface{ OneWay() bool }

// isOneWay reports whether the broker sends no response to req.
func isOneWay(req wire.Message) bool {
	switch r := req.(type) {
	case *wire.ProduceRequest:
		return r.Acks == wire.AcksNone
	case oneWayRequest:
		return r.OneWay()
	}
	return false
}

// nextID returns a correlation number not in use; c.mu is held.
func (c *Conn) nextID(noResponse bool) uint32 {
	for {
		c.last = (c.last + 1) &^ oneWay
		id := c.last
		if noResponse {
			id |= oneWay
			c.sentOneWay = true
		}
		if c.calls[id] == nil {
			return id
		}
	}
}
