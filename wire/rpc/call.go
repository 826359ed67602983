package rpc

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// A Handler answers requests. ServeCall runs on the connection's reader, so it
// must not block: what cannot be answered at once is handed on, and the call
// answered later from any goroutine. A panic in it answers that call INTERNAL
// and harms no other.
type Handler interface {
	ServeCall(c *Call)
}

// A Call is one request, and the only way to respond to it: exactly one of Reply,
// ReplyError, ReplyFiles, ReplyFilled and NoReply must be called, once, on any goroutine.
//
// A Call may be used until both ServeCall has returned and it was answered;
// then it serves another request. Its body is valid until DropBody or the
// answer, whichever is first, or longer for a caller that retains Body.
type Call struct {
	API     wire.API
	Version wire.Version

	correlation uint32
	body        []byte
	buf         *mem.Buf
	charged     int64 // bytes taken from the budgets for the body
	hint        time.Duration
	arrived     time.Duration // see Times; 0: not timed

	conn    *serverConn                    // nil: socketless
	reply   func([]byte, []wire.FileRange) // of a socketless call
	session any                            // likewise
	files   []wire.FileRange               // of the answer, kept here while they are sent

	gate     atomic.Pointer[transport.Gate] // see HoldReply
	reader   wire.Reader
	dropped  atomic.Bool // the body
	answered atomic.Bool
	failed   atomic.Bool  // the handler panicked: an answer may come twice
	refs     atomic.Int32 // the reader's, the answer's, and the one of ranges being sent
}

var calls = sync.Pool{New: func() any { return new(Call) }}

// socketless holds the bodies of calls made by NewCall.
var socketless = mem.NewPool("calls")

// NewCall returns a call without a connection: reply is called once with the
// whole response frame, file ranges following it, each of whose Done the
// receiver runs; after NoReply it is called with nil. body is copied.
func NewCall(a wire.API, v wire.Version, body []byte, reply func([]byte, []wire.FileRange)) *Call {
	b := socketless.Get(len(body))
	copy(b.B, body)
	c := &Call{API: a, Version: v, body: b.B, buf: b, reply: reply}
	c.refs.Store(2)
	return c
}

// newCall returns the call of a frame, of which it keeps buf.
func newCall(conn *serverConn, h requestHeader, frame []byte, buf *mem.Buf, charged int64) *Call {
	c := calls.Get().(*Call)
	c.API, c.Version, c.correlation = h.api, h.version, h.correlation
	c.body, c.buf, c.charged, c.conn = frame[requestLen:], buf.Retain(), charged, conn
	c.refs.Store(2)
	return c
}

// unref gives up one of the call's references. A checked build does not use
// calls again, so that an answer given twice is always found.
func (c *Call) unref() {
	if c.refs.Add(-1) > 0 || c.conn == nil || mem.Checked {
		return
	}
	clear(c.files)
	files := c.files[:0]
	*c = Call{files: files}
	calls.Put(c)
}

// Decode decodes the request's body into m. Batches and byte slices in m alias
// the body. An error is the answer to give: INVALID_REQUEST.
func (c *Call) Decode(m wire.Message) error {
	if m.API() != c.API {
		panic(fmt.Sprintf("BUG: %v decoded as %v", c.API, m.API()))
	}
	if err := wire.DecodeBody(&c.reader, m, c.Version, c.body); err != nil {
		return &wire.Error{Code: wire.CodeInvalidRequest, Message: err.Error()}
	}
	return nil
}

// Body returns the buffer the request's body lies in, in which other requests
// may lie too. Retain it if batches that alias the body must outlive the call.
func (c *Call) Body() *mem.Buf { return c.buf }

// DropBody says that the body is no longer needed, so that a call that waits
// long holds no memory; the bytes it took from the budgets are given back. No
// Decode after it. A second DropBody does nothing.
func (c *Call) DropBody() {
	if c.dropped.Swap(true) {
		return
	}
	c.buf.Release()
	if c.conn != nil {
		c.conn.discharge(c.charged)
	}
}

// Len returns the length of the body in bytes. Not after the answer.
func (c *Call) Len() int { return len(c.body) }

// Session returns what the server's Session made for the connection. For a call
// without one, it returns what SetSession was given, or nil.
func (c *Call) Session() any {
	if c.conn == nil {
		return c.session
	}
	return c.conn.session
}

// SetSession gives a session to a call from NewCall, before it is served.
func (c *Call) SetSession(session any) { c.session = session }

// HoldOff stops reading from the connection for d, once the deferred work is done.
// It slows down a peer that keeps sending refused requests. Only within ServeCall.
func (c *Call) HoldOff(d time.Duration) {
	if c.conn != nil {
		c.conn.pause = max(c.conn.pause, d)
	}
}

// RetryAfter sets the throttle time in the response's header, for messages that have
// no field for it. Call it before responding.
func (c *Call) RetryAfter(d time.Duration) { c.hint = max(c.hint, d) }

// Remote returns the peer's address, "" of a socketless call.
func (c *Call) Remote() string {
	if c.conn == nil {
		return ""
	}
	return c.conn.remote()
}

// Encrypted reports whether the request came by TLS.
func (c *Call) Encrypted() bool { return c.conn != nil && c.conn.sock.TLS() != nil }

// TLS returns the state of an encrypted connection, otherwise nil.
func (c *Call) TLS() *tls.ConnectionState {
	if !c.Encrypted() {
		return nil
	}
	state := c.conn.sock.TLS().State()
	return &state
}

// Identified completes the connection's handshake; see Server.Greet. Call it
// before answering.
func (c *Call) Identified() {
	if c.conn != nil {
		c.conn.server.identified(c.conn)
	}
}

// Closer returns a function that ends the connection at once. It stays valid
// after the call is answered.
func (c *Call) Closer() func() {
	conn := c.conn
	return func() {
		if conn != nil {
			conn.cut(nil)
		}
	}
}

// HoldReply makes the response wait at g, and replaces it with g's error if g fails. The
// broker uses it for calls that do not come from its own listeners.
func (c *Call) HoldReply(g *transport.Gate) { c.gate.Store(g) }

// Cancelled is closed when the connection has ended, so that a response
// would be dropped. The call must still be answered.
func (c *Call) Cancelled() <-chan struct{} {
	if c.conn == nil {
		return nil
	}
	return c.conn.gone
}

// Later is work that a Handler defers. The reader calls Enter once, and Leave after it
// has flushed the responses made in Enter, as far as the socket takes them. alone
// means that no other work was deferred.
type Later interface {
	Enter(alone bool)
	Leave()
}

// Defer puts work off until the connection's reader has handed over all the
// requests of this call's API that have arrived, so that what they have in
// common is done once. It is done before anything that waits: before the reader
// reads again, and before a request of another API is served; and between two
// large amounts of requests. Only within ServeCall; a call without a connection
// has it done at once.
func (c *Call) Defer(w Later) {
	if c.conn == nil {
		w.Enter(true)
		w.Leave()
		return
	}
	c.conn.later = append(c.conn.later, w)
}

// Reply answers with m, which is encoded before Reply returns.
func (c *Call) Reply(m wire.Message) { c.ReplyFiles(m, nil) }

// QueueReply is like Reply, but leaves the sending to the caller, so that several
// responses share a write. Unless flush is nil, the connection sends nothing until
// the caller has called it once. It does not block.
func (c *Call) QueueReply(m wire.Message) (flush func()) {
	if conn := c.queue(c.encode(m, 0), responseHeader{correlation: c.correlation, throttle: c.hint}, nil); conn != nil {
		return conn.flushQueue
	}
	return nil
}

// ReplyFiles answers with m followed by the bytes of fs, in order. fs is
// copied; each Done is called exactly once, also when the connection is gone.
func (c *Call) ReplyFiles(m wire.Message, fs []wire.FileRange) {
	c.send(c.encode(m, 0), responseHeader{correlation: c.correlation, throttle: c.hint}, fs, len(fs) > 0)
}

// A Filler writes bytes that follow a message.
type Filler interface {
	// Fill writes all of p, or reports that it cannot.
	Fill(p []byte) bool
}

// ReplyFilled answers with m followed by n bytes that f writes into the answer
// itself. It returns false if f cannot; then the call is not answered. Like
// ReplyFiles it may send the answer at once: do not call it in a partition's iteration.
func (c *Call) ReplyFilled(m wire.Message, n int, f Filler) bool {
	b := c.encode(m, n)
	at := len(b.B)
	b.B = slices.Grow(b.B, n)[:at+n]
	if !f.Fill(b.B[at:]) {
		b.Release()
		return false
	}
	c.send(b, responseHeader{correlation: c.correlation, throttle: c.hint}, nil, true)
	return true
}

// encode returns a response that holds m, with capacity for n more bytes if m is
// no larger than recent responses.
func (c *Call) encode(m wire.Message, n int) *mem.Buf {
	if c.conn == nil {
		b := socketless.Get(replyBuf)
		b.B = m.AppendTo(b.B[:responseLen], c.Version)
		return b
	}
	size := &c.conn.server.replySizes[c.API]
	b := c.conn.server.replies.Get(size.next() + n)
	b.B = m.AppendTo(b.B[:responseLen], c.Version)
	size.saw(len(b.B))
	return b
}

// replyBuf is the least buffer a response is encoded into.
const replyBuf = 4 << 10

// A replySize remembers how large responses of one API have recently been, so
// that the next one gets a buffer it does not outgrow; one that does moves to
// the heap.
type replySize struct{ atomic.Int32 }

func (s *replySize) next() int { return int(max(replyBuf, s.Load())) }

// saw records the length of a response. Earlier lengths decay. Small responses
// write nothing, since all connections share s.
func (s *replySize) saw(n int) {
	old := s.Load()
	if v := int32(min(max(n, int(old-old/8), replyBuf), maxReplyBuf)); v != old {
		s.Store(v)
	}
}

// maxReplyBuf is the greatest buffer taken for a response before it is encoded.
const maxReplyBuf = 1 << 20

// ReplyError answers with the code that err wraps, with its message, and with
// the time after which to ask again. An error without a code is INTERNAL.
func (c *Call) ReplyError(err error) {
	h := responseHeader{correlation: c.correlation, code: wire.CodeOf(err)}
	message := ""
	var e *wire.Error
	switch {
	case h.code == wire.CodeOK:
		panic("BUG: ReplyError without an error")
	case errors.As(err, &e):
		message, h.throttle = e.Message, e.RetryAfter
	case err != error(h.code):
		message = err.Error()
	}
	b := c.replyPool().Get(replyBuf)
	b.B = wire.AppendText(b.B[:responseLen], message)
	c.send(b, h, nil, false)
}

// NoReply ends a call that gets no response, such as a produce with acks=0.
func (c *Call) NoReply() {
	if !c.claim() {
		return
	}
	c.DropBody()
	c.ended()
	if c.conn != nil {
		c.conn.ended(1)
	} else {
		c.reply(nil, nil)
	}
	c.unref()
}

// Fail ends a call whose handler panicked: it is answered INTERNAL if it was not
// answered, and an answer that comes later is dropped. The caller may use the
// call still, as to Reply, and logs the panic.
func (c *Call) Fail() {
	c.refs.Add(1) // never released: a late response must not find the Call reused
	if c.conn != nil {
		c.conn.server.count.panics.Add(1)
	}
	c.failed.Store(true)
	if !c.answered.Load() {
		c.ReplyError(wire.Errorf(wire.CodeInternal, "internal error; see the broker's log"))
	}
}

// claim takes the right to answer. It is refused only if the handler panicked
// and was answered for.
func (c *Call) claim() bool {
	if !c.answered.Swap(true) {
		return true
	}
	if !c.failed.Load() {
		panic(fmt.Sprintf("BUG: call %d of %v answered twice", c.correlation, c.API))
	}
	return false
}

func (c *Call) replyPool() *mem.Pool {
	if c.conn == nil {
		return socketless
	}
	return c.conn.server.replies
}

// send hands the response over to the connection. now means that the caller can
// afford a system call.
func (c *Call) send(b *mem.Buf, h responseHeader, fs []wire.FileRange, now bool) {
	if conn := c.queue(b, h, fs); conn != nil && now {
		conn.out.Flush()
	} else if conn != nil {
		conn.out.FlushAsync()
	}
}

// queue queues the response. It returns the connection if the caller has become its writer.
func (c *Call) queue(b *mem.Buf, h responseHeader, fs []wire.FileRange) *serverConn {
	if g := c.gate.Load(); g.Latch() != nil || g.Err() != nil {
		c.sendAfter(g, b, h, slices.Clone(fs))
		return nil
	}
	var bytes int64
	for i := range fs {
		bytes += fs[i].Len
	}
	putResponseHeader(b.B, h, bytes)
	// Only now is the right to answer taken: if encoding panicked, the call
	// still gets its answer, INTERNAL.
	if !c.claim() {
		discardResponse(b, fs)
		return nil
	}
	c.DropBody()
	if c.conn == nil {
		c.reply(b.B, fs)
		b.Release()
		return nil
	}
	c.conn.server.failed(c.API, h.code)
	p := transport.Message{Head: b, Responses: 1, ReadyAt: c.ended()}
	if len(fs) > 0 {
		c.attachFiles(&p, fs)
	}
	defer c.unref()
	if acquired, _ := c.conn.out.Push(p); acquired {
		return c.conn
	}
	return nil
}

func (c *Call) sendAfter(g *transport.Gate, b *mem.Buf, h responseHeader, fs []wire.FileRange) {
	c.gate.Store(nil)
	g.Then(func(err error) {
		if err != nil {
			discardResponse(b, fs)
			c.ReplyError(err)
			return
		}
		c.send(b, h, fs, false)
	})
}

func discardResponse(b *mem.Buf, fs []wire.FileRange) {
	b.Release()
	for i := range fs {
		fs[i].Release()
	}
}

// retryBusy is the retry delay after a refusal for lack of memory.
const retryBusy = 100 * time.Millisecond
