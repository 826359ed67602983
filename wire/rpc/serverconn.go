package rpc

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// errDraining ends a reader because the server shuts down, errNoHello because
// the peer did not begin with a Hello that we take. In both cases what has
// been answered still goes out.
var (
	errDraining = errors.New("server is shutting down")
	errNoHello  = errors.New("no valid hello")
)

// lingerTime is how long a connection that we end waits for the peer to read
// our last answers and close.
const lingerTime = time.Second

// A serverConn is one accepted connection.
//
// One goroutine, the reader, works in rounds: it becomes the send queue's writer if
// there is none, runs the handler for the buffered requests, flushes the responses
// that are ready, and reads again. See Call.send for responses that come later.
type serverConn struct {
	server     *Server
	sock       *transport.Socket
	out        transport.SendQueue
	flushQueue func()        // out.Flush, bound once
	budget     *mem.Budget   // of this connection
	gone       chan struct{} // closed when the connection has ended

	source  netip.Addr
	session any // the handler's, for all its calls

	identified atomic.Bool  // the handshake, with any login, is complete
	inFlight   atomic.Int32 // calls whose answer has not been sent
	waiting    atomic.Bool  // the reader waits for inFlight to fall
	mu         sync.Mutex   // shared with out
	fell       sync.Cond    // on mu
	draining   bool         // guarded by mu
	closed     bool         // guarded by mu

	// The fields below belong to the reader.
	in         transport.FrameReader
	sawHello   bool
	peerGone   bool // the peer closed the connection while its requests waited
	greeted    bool // the reader has seen identified
	isWriter   bool // the reader is out's writer, until flush
	parked     bool // the reader waits on a fresh stack, under the idle timeout
	everParked bool // parked has been true before
	later      []Later
	entered    int           // of later, those that Enter was called of
	laterOf    wire.API      // whose requests deferred it
	charged    int           // bytes from the budgets for the frame at the front
	pause      time.Duration // not read for that long
	deadline   time.Time
	framed     int           // length of the frame the deadline was made for, 0: an idle one
	framedAt   int           // its buffered bytes less those yet to skip, when the deadline was set
	starved    bool          // it was waiting for the peer when the drain began
	untimed    int           // calls since one was timed
	arrived    time.Duration // when the last read returned; 0: its calls are not timed

	smallRounds int   // see loopAfter
	loopErr     error // what ended the connection in a read loop
}

func newServerConn(s *Server, nc net.Conn) *serverConn {
	c := &serverConn{server: s, budget: mem.NewBudget(s.ConnBudget), gone: make(chan struct{})}
	c.untimed = int(s.count.accepted.Load() % (timedAfter + 1)) // so that connections with few requests are sampled too
	c.sock = transport.NewSocket(nc, s.SendTimeout)
	c.deadline = time.Now().Add(s.HelloTimeout)
	c.fell.L, c.flushQueue = &c.mu, c.out.Flush
	c.out.Init(c.sock, &c.mu, s.replies, c, &s.traffic)
	c.in.Init(c.sock, s.requests)
	c.source = transport.SourceOf(nc.RemoteAddr())
	return c
}

// remote returns the peer's address.
func (c *serverConn) remote() string {
	if a := c.sock.RemoteAddr(); a != nil {
		return a.String()
	}
	return ""
}

// run is the reader's goroutine. What waits for a quiet peer is kept shallow,
// so that it fits the smallest stack there is: one that once had served a
// request would be twice as large, for each of thousands of idle connections.
func (c *serverConn) run() {
	var err error
	switch {
	case c.parked:
		err = c.in.Fill(0)
	case c.sock.TLS() != nil:
		err = c.handshakeTLS()
	}
	c.serve(err)
}

// serve handles what the peer sends, after a first fill that returned err,
// and ends the connection.
func (c *serverConn) serve(err error) {
	if c.parked {
		c.parked = false
		err = c.classifyTimeout(err)
	}
	if err == nil {
		err = c.read()
	}
	if err == errParked {
		go c.run()
		return
	}
	s := c.server
	switch {
	case errors.Is(err, errDraining) || errors.Is(err, errNoHello):
		c.finish(lingerTime)
	case errors.Is(err, errSpokeTLS):
		c.finish(transport.MismatchTimeout)
	case errors.Is(err, wire.ErrCorrupt):
		s.count.badFrames.Add(1)
	case errors.Is(err, os.ErrDeadlineExceeded):
		s.count.timeouts.Add(1)
	}
	s.Log.Debug("connection ended", "remote", c.remote(), "err", err)
	c.cut(err)
	c.in.Release()
	c.discharge(int64(c.charged))
	if s.Closed != nil {
		s.Closed(c.session)
	}
	s.closed(c)
}

// read serves requests until the connection ends and returns why.
func (c *serverConn) read() error {
	if !c.greeted {
		if err := c.setDeadline(); err != nil {
			return err
		}
	}
	for {
		c.isWriter = c.out.TryAcquire()
		if c.pause > 0 { // left by a read loop
			c.holdOff()
		}
		c.stamp()
		need, err := c.serveBuffered()
		c.runDeferred()
		c.flush()
		if err == nil && c.wantsLoop() {
			err = c.serveInLoop()
		} else if err == nil {
			err = c.fill(need)
		}
		if err != nil {
			return err
		}
	}
}

// serveBuffered serves all requests that have arrived whole. need is the
// length of the one that has not, as far as it is known.
func (c *serverConn) serveBuffered() (need int, err error) {
	for from := c.in.Buffered(); ; {
		need, more, err := c.step()
		if err != nil || !more {
			return need, err
		}
		switch left := c.in.Buffered(); {
		case c.pause > 0:
			c.holdOff()
		case from-left >= flushEvery && left >= flushEvery:
			from = left
			c.runDeferred()
			c.flush()
			c.isWriter = c.out.TryAcquire()
		}
	}
}

// flushEvery is how many bytes of requests get a flush of their own while as many more
// are buffered, inclusive. A read may bring a producer's whole window. With a single flush
// the producer would wait while the broker appends, and the broker while the producer
// refills the window, so the two would never work in parallel.
const flushEvery = 48 << 10

// step serves or refuses the frame at the front; more is false when it needs
// bytes that have not arrived.
func (c *serverConn) step() (need int, more bool, err error) {
	c.promote()
	n, known, err := c.in.FrameLen(requestLen-sizeLen, c.maxFrame())
	if err != nil {
		return 0, false, c.notFrame(err)
	}
	if !known || c.in.Buffered() < requestLen {
		c.in.Reserve(requestLen)
		return n, false, nil
	}
	if err := c.awaitCapacity(); err != nil {
		return 0, false, err
	}
	h := parseRequestHeader(c.in.Peek(requestLen))
	if hit := c.charge(c.in.Cost(n)); hit != wire.NoLimit {
		c.refuse(h, n, hit)
		return 0, true, nil
	}
	if c.in.Buffered() < n {
		c.in.Reserve(n)
		return n, false, nil
	}
	if !suitsLoop(h, n) {
		c.smallRounds = 0
	}
	frame := c.in.Take(n)
	c.charged, c.framed = 0, 0
	c.inFlight.Add(1)
	call := newCall(c, h, frame, c.in.Buffer(), int64(n))
	c.time(call)
	return 0, true, c.dispatch(call)
}

func (c *serverConn) maxFrame() int {
	if !c.greeted {
		return maxHelloFrame
	}
	return c.server.MaxFrame
}

// notFrame returns the error for bytes that are not a frame. A client that begins a TLS
// handshake gets a plaintext refusal, which fails that handshake.
func (c *serverConn) notFrame(err error) error {
	if yes, _ := transport.BeginsTLS(c.in.Peek(sizeLen)); c.greeted || !yes || c.sock.TLS() != nil {
		return err
	}
	c.server.count.spokeTLS.Add(1)
	c.server.unfit("plaintext", c.remote(), errSpokeTLS)
	c.refuseFrame(responseHeader{code: wire.CodeUnsupported}, "this address does not speak TLS")
	return errSpokeTLS
}

// charge has the frame at the front charged for n bytes, from the connection's
// and the process's budgets, or says which of them has too few left.
func (c *serverConn) charge(n int) wire.Limit {
	more := int64(n - c.charged)
	if more <= 0 {
		return wire.NoLimit
	}
	if !c.budget.TryTake(more) {
		return wire.LimitConnectionMemory
	}
	if !c.server.Budget.TryTake(more) {
		c.budget.Give(more)
		return wire.LimitMemory
	}
	c.charged = n
	return wire.NoLimit
}

func (c *serverConn) discharge(n int64) {
	c.budget.Give(n)
	c.server.Budget.Give(n)
}

// noMemory says which budget has too little left.
var noMemory = map[wire.Limit]string{
	wire.LimitMemory:           "no memory for the request: the broker's request memory is exhausted",
	wire.LimitConnectionMemory: "no memory for the request: the connection's request memory is exhausted",
}

// refuse answers BUSY to the frame at the front without taking more memory for
// it; what had arrived of it is given up.
func (c *serverConn) refuse(h requestHeader, n int, hit wire.Limit) {
	c.server.count.busy.Add(1)
	c.server.refused(hit, c.remote())
	c.server.failed(h.api, wire.CodeBusy)
	c.discharge(int64(c.charged))
	c.charged = 0
	c.in.Skip(n)
	c.refuseFrame(responseHeader{correlation: h.correlation, code: wire.CodeBusy, throttle: retryBusy}, noMemory[hit])
}

// refuseFrame answers what never becomes a call.
func (c *serverConn) refuseFrame(h responseHeader, message string) {
	c.inFlight.Add(1)
	b := c.server.replies.Get(replyBuf)
	b.B = wire.AppendText(b.B[:responseLen], message)
	putResponseHeader(b.B, h, 0)
	if acquired, _ := c.out.Push(transport.Message{Head: b, Responses: 1}); acquired {
		c.out.FlushAsync()
	}
}

// dispatch responds to a call, or passes it to the handler.
func (c *serverConn) dispatch(call *Call) (err error) {
	defer func() {
		if p := recover(); p != nil {
			c.panicked(call, p)
			return
		}
		call.unref()
	}()
	switch err := checkVersion(call.API, call.Version); {
	case !c.sawHello && call.API != wire.APIHello:
		call.ReplyError(wire.Errorf(wire.CodeHelloRequired, "the first request must be Hello, not %v", call.API))
		return errNoHello
	case err != nil:
		call.ReplyError(err)
	case call.API == wire.APIHello:
		return c.hello(call)
	case c.isDraining():
		call.ReplyError(wire.CodeShuttingDown)
	case c.peerGone && expectsResponse(call):
		call.NoReply() // the client may have repeated it on another connection
	default:
		if call.API != c.laterOf {
			c.runDeferred()
			c.laterOf = call.API
		}
		c.server.count.requests.Add(1)
		call.began()
		c.server.Handler.ServeCall(call)
	}
	return nil
}

// expectsResponse is false for a write with acks=0, whose sender may leave at once.
func expectsResponse(call *Call) bool {
	var req wire.ProduceRequest
	return call.API != wire.APIProduce || call.Decode(&req) != nil || req.Acks != wire.AcksNone
}

// runDeferred runs the work that handlers have deferred.
func (c *serverConn) runDeferred() { c.enterDeferred(true) }

// enterDeferred is runDeferred. On a shared goroutine, no work counts as alone.
func (c *serverConn) enterDeferred(ownGoroutine bool) {
	for _, w := range c.later[c.entered:] {
		w.Enter(ownGoroutine && len(c.later) == c.entered+1)
	}
	c.entered = len(c.later)
}

// panicked answers for a handler that could not.
func (c *serverConn) panicked(call *Call, p any) {
	c.server.Log.Error("panic in a handler", "api", call.API.String(), "remote", c.remote(), "err", fmt.Sprint(p), "stack", string(debug.Stack()))
	call.Fail()
}

func (c *serverConn) hello(call *Call) error {
	var m wire.HelloRequest
	if err := call.Decode(&m); err != nil {
		call.ReplyError(err)
		return errNoHello
	}
	if greet := c.server.Greet; greet == nil {
		call.Identified()
	} else if !c.sawHello {
		if err := greet(call); err != nil {
			call.ReplyError(err)
			return errNoHello
		}
	}
	c.sawHello = true
	r := c.server.helloResponse()
	call.Reply(&r)
	return nil
}

// promote lifts the limits of the handshake if it has just been completed, and
// reports whether it did.
func (c *serverConn) promote() bool {
	if c.greeted || !c.identified.Load() {
		return false
	}
	c.greeted, c.deadline = true, time.Time{}
	return true
}

// holdOff sends what is ready and reads nothing for as long as a call asked for.
func (c *serverConn) holdOff() {
	c.runDeferred()
	c.flush()
	timer := time.NewTimer(c.pause)
	defer timer.Stop()
	c.pause = 0
	select {
	case <-timer.C:
	case <-c.gone:
	}
	c.isWriter, c.peerGone = c.out.TryAcquire(), transport.PeerClosed(c.sock.Conn)
}

// drain makes the reader stop reading.
func (c *serverConn) drain() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.draining = true
	c.sock.SetReadDeadline(time.Unix(1, 0))
}

func (c *serverConn) isDraining() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.draining
}

// finish waits until everything is answered and sent. A peer that was idle
// gets no time to read, since it waits for nothing. One whose requests were
// just worked on may have sent more, and to close on those would be a reset.
func (c *serverConn) finish(patience time.Duration) {
	idle := c.greeted && c.starved && c.inFlight.Load() == 0 && c.in.Buffered() == 0
	c.in.Release()
	if c.awaitInFlight(0) && !idle {
		c.sock.CloseWrite()
		c.sock.Linger(patience)
	}
}

// cut ends the connection at once. It may be called from anywhere.
func (c *serverConn) cut(err error) {
	if err == nil {
		err = net.ErrClosed
	}
	c.out.Close(err)
	c.mu.Lock()
	first := !c.closed
	c.closed = true
	c.fell.Broadcast()
	c.mu.Unlock()
	if first {
		close(c.gone)
		c.sock.Close()
	}
}
