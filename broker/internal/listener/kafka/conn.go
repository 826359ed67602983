package kafka

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/kafka/fetchsession"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	maxFrameBytes = 100 << 20 // Kafka's default, up to which sarama and franz-go fill a request
	maxPipelined  = 64        // unanswered produce requests of a connection

	// A frame gets memory for frameGrowth times the bytes that have arrived, or the
	// connection's credit, which earlier frames earn. So a steady producer's
	// requests are not copied.
	frameGrowth    = 8
	minFrameCredit = 64 << 10
	maxFrameCredit = 2 << 20
	// growthTimeout is short because partial frames may be waiting for each other's memory.
	growthTimeout = 2 * time.Second

	// headerGrowth is how much longer our batch header is than Kafka's.
	headerGrowth = wire.HeaderSize - wire.KafkaHeaderSize
)

// A conn is one client connection. It belongs to the goroutine that reads
// requests, which lends the encoder and the socket's write side to
// respondToProduces while produce requests are unanswered.
type conn struct {
	*Server
	socket  net.Conn
	reader  *bufio.Reader
	files   *fileSender // nil: no sendfile
	encoder protocol.Encoder
	credit  int // bytes; see frameGrowth
	quota   throttling
	matcher topicMatcher
	untimed int // requests since one was timed

	sentAhead int // zero bytes of the next response; lent with the encoder

	login      *auth.Conn
	caller     *admission.Caller // nil until the client is identified
	endLogin   func()            // from beginLogin; set while a SASL login is owed
	mechanism  string
	software   string // name and version, from ApiVersions
	bareTokens bool   // the next frame is a SASL token, not a request

	fetches     fetchsession.Session
	referrals   dataplane.Referrals
	gaps        gaps
	basicReader bool // by its last fetch; see gap

	inspectsGroups bool // it has listed or described groups, as only tools do

	// The request being served.
	frame     buffer // begins with headerGrowth spare bytes
	charged   int64  // to Memory
	header    protocol.Header
	needs     ops.Rights
	body      []byte
	confirmed bool // it has passed a metadata barrier, or tried to
	staleErr  error
	watch     stopwatch

	produces      chan *produce
	unanswered    sync.WaitGroup
	inFlightBytes atomic.Int64 // 0 once every produce request is answered
	stream        dataplane.Stream
	sequences     firstSequences
}

func (s *Server) newConn(socket net.Conn) (*conn, error) {
	var state *tls.ConnectionState
	transport := socket // closing it never blocks
	if secure, ok := socket.(*tls.Conn); ok {
		socket.SetDeadline(time.Now().Add(loginTimeout))
		if err := secure.HandshakeContext(s.draining); err == io.EOF {
			return nil, err
		} else if err != nil {
			return nil, fmt.Errorf("%w: TLS handshake: %w", errProtocol, err)
		}
		state, transport = new(secure.ConnectionState()), secure.NetConn()
	}
	if err := s.Image().Require(coord.Level2, "the Kafka listener"); err != nil {
		return nil, fmt.Errorf("%w: %w", errProtocol, err)
	}
	login := s.Logins.Accept(admission.DefaultTenant, socket.RemoteAddr().String(), state, func() { transport.Close() })
	login.Introduce("kafka", "", "")
	return &conn{
		Server: s, socket: socket, reader: bufio.NewReader(socket), files: newFileSender(socket), login: login,
		produces: make(chan *produce, maxPipelined), untimed: firstTimed(),
		fetches: fetchsession.Session{Data: s.Data, Budget: s.sessions},
	}, nil
}

// serveRequest reads and serves one request. An error ends the connection.
func (c *conn) serveRequest() (err error) {
	defer c.releaseFrame()
	defer func() {
		if p := recover(); p != nil {
			c.Log.Error("a Kafka request panicked", "panic", p, "stack", string(debug.Stack()))
			err = dataplane.ErrPanic
		}
	}()
	c.awaitQuota()
	frame, err := c.readFrame()
	if err != nil {
		return err
	}
	if c.bareTokens {
		return c.serveBareToken(frame)
	}
	if c.header, c.body, err = protocol.ParseHeader(frame); err != nil {
		return fmt.Errorf("%w: request header: %w", errProtocol, err)
	}
	key := c.header.Key
	c.watch = c.observe()
	if key != protocol.Produce || c.inFlightBytes.Load() >= c.MaxInFlightBytes {
		c.unanswered.Wait()
	}
	r := c.routes[key]
	if r == nil || !c.header.Supported() {
		return c.unsupported()
	}
	r.requests.Add(1)
	if !precedesLogin(key) {
		if err := c.identify(); err != nil {
			return err
		}
		c.caller.SetClient(c.header.ClientID)
	}
	if key != protocol.Produce { // which knows whether its client awaits a response
		if wire.PeerClosed(c.socket) {
			return nil // writes with acks=0 may follow
		}
		c.chargeQuotas(len(frame))
	}
	c.needs, c.confirmed = r.needs, false
	c.watch.admitted()
	return r.serve(c)
}

// unsupported does what Kafka does: only ApiVersions has a response that every
// client can read, in version 0. Anything else closes the connection.
func (c *conn) unsupported() error {
	h := c.header
	if h.Key != protocol.APIVersions {
		logUnserved(c, fmt.Sprintf("%s version %d", h.Key.Name(), h.Version))
		return errUnserved
	}
	resp := c.apiVersions(new(protocol.APIVersionsRequest))
	resp.Code, h.Version = protocol.UnsupportedVersion, 0
	return c.respond(h, resp)
}

// readFrame returns the next frame, which is valid until releaseFrame.
func (c *conn) readFrame() ([]byte, error) {
	if err := c.readWithin(c.IdleTimeout); err != nil {
		return nil, err
	}
	prefix, err := c.reader.Peek(4)
	if err != nil {
		return nil, err
	}
	size := int64(binary.BigEndian.Uint32(prefix))
	c.reader.Discard(4)
	limit := min(maxFrameBytes, c.Memory.Max()/2)
	if c.endLogin != nil {
		limit = maxLoginBytes
	}
	if size > limit && size <= maxFrameBytes && c.endLogin == nil {
		return nil, fmt.Errorf("%w: a request of %d bytes exceeds the limit of %d, half of the setting memory; "+
			"raise that, or lower the client's request size", errProtocol, size, limit)
	}
	if size > limit {
		return nil, fmt.Errorf("%w: a request of %d bytes exceeds the limit of %d; the client may expect TLS or another protocol", errProtocol, size, limit)
	}
	if int(size) > c.reader.Buffered() {
		if err := c.readWithin(ioTimeout); err != nil {
			return nil, err
		}
		if _, err := c.reader.Peek(1); err != nil {
			return nil, err
		}
	}
	return c.readBody(int(size))
}

// readBody reads size bytes. Its memory follows what the client has sent, not
// what it has announced.
func (c *conn) readBody(size int) (frame []byte, err error) {
	for wait := ioTimeout; len(frame) < size; wait = growthTimeout {
		step := size
		for step > max(minFrameCredit, c.credit, frameGrowth*len(frame)) {
			step = (step + frameGrowth - 1) / frameGrowth
		}
		if err := c.charge(int64(step-len(frame)), wait); err != nil {
			return nil, err
		}
		larger := newBuffer(c.buffers, headerGrowth+step)
		received := copy(larger.B[headerGrowth:], frame)
		c.frame.release()
		c.frame, frame = larger, larger.B[headerGrowth:]
		if err := c.readFull(frame[received:]); err != nil {
			return nil, err
		}
	}
	c.credit = min(max(c.credit, frameGrowth*size), maxFrameCredit)
	return frame, nil
}

// readFull fills p for as long as the client keeps sending.
func (c *conn) readFull(p []byte) error {
	for len(p) > 0 {
		n, err := io.ReadAtLeast(c.reader, p, min(len(p), progressBytes))
		if err == nil && n >= progressBytes {
			err = c.readWithin(ioTimeout)
		}
		if err != nil {
			return err
		}
		p = p[n:]
	}
	return nil
}

// readWithin sets the read deadline; 0 means none. It checks for shutdown last,
// since it may just have replaced the deadline that shutdown set.
func (c *conn) readWithin(d time.Duration) error {
	var deadline time.Time
	if d > 0 {
		deadline = time.Now().Add(d)
	}
	c.socket.SetReadDeadline(deadline)
	return c.draining.Err()
}

var errMemory error = &wire.Error{Code: wire.CodeBusy, Message: "no memory for the request", RetryAfter: 20 * time.Millisecond, Limit: wire.LimitMemory}

// charge waits until the memory budget has space for a frame.
func (c *conn) charge(bytes int64, timeout time.Duration) error {
	for waited, step := time.Duration(0), admission.RetryAfter(errMemory); !c.tryCharge(bytes); waited += step {
		if waited > timeout || !c.pause(step) {
			return errMemory
		}
	}
	return nil
}

// tryCharge takes bytes from the memory budget until the request ends.
func (c *conn) tryCharge(bytes int64) bool {
	large := largeBytes(c.charged+bytes) - largeBytes(c.charged)
	if large > 0 && !c.largeFrames.TryTake(large) {
		c.Admission.Refused(c.caller, errMemory)
		return false
	}
	if !c.Memory.TryTake(bytes) {
		c.largeFrames.Give(large)
		c.Admission.Refused(c.caller, errMemory)
		return false
	}
	c.charged += bytes
	return true
}

// largeBytes returns what a frame that holds so much memory takes of Server.largeFrames.
func largeBytes(held int64) int64 {
	if held <= maxFrameCredit {
		return 0
	}
	return held
}

func (c *conn) releaseFrame() {
	c.frame.release()
	c.Memory.Give(c.charged)
	if large := largeBytes(c.charged); large > 0 {
		c.largeFrames.Give(large)
	}
	c.body, c.charged = nil, 0
}

func (c *conn) decode(req any) error {
	if err := protocol.Decode(c.body, req, c.header.Format()); err != nil {
		return fmt.Errorf("%w: %s version %d: %w", errProtocol, protocol.APIs[c.header.Key].Name, c.header.Version, err)
	}
	return nil
}

// respond sends a response. records fill its Spliced fields, in order.
func (c *conn) respond(h protocol.Header, resp any, records ...*recordSet) error {
	const maxKeptBytes = 64 << 10
	c.encoder.Response(h, resp)
	if c.sentAhead > 0 && c.encoder.Bytes[0] != 0 {
		return errBadProbe
	}
	err := c.send(records)
	if cap(c.encoder.Bytes) > maxKeptBytes {
		c.encoder = protocol.Encoder{}
	}
	return err
}
