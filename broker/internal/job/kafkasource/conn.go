package kafkasource

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/internal/auth/bearer"
	"github.com/teralog/teralog/internal/base/resolve"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	maxResponseBytes  = 32 << 20
	maxOversizedBytes = 128 << 20 // of one batch; by default Kafka takes requests of up to 100 MiB
	maxHandshakeBytes = 1 << 20   // of a response before the connection is ready
	dialTimeout       = 8 * time.Second
	maxThrottle       = 5 * time.Minute
)

// minVersions are those that the client needs beyond the codec's oldest. Kafka 1.1 has them.
var minVersions = map[protocol.Key]int16{
	protocol.Metadata:      4, // does not create topics
	protocol.Fetch:         5, // has the log start
	protocol.ListOffsets:   2, // has the isolation level
	protocol.OffsetFetch:   2, // lists all offsets
	protocol.SASLHandshake: 1,
}

// maxVersions keep to the layouts with one group and with topic names.
var maxVersions = map[protocol.Key]int16{protocol.OffsetFetch: 7, protocol.ListOffsets: 7}

var errResponseSize = fmt.Errorf("the response exceeds %s", units.FormatSize(maxResponseBytes))

// A Conn is a connection to one Kafka broker. Its methods are safe for concurrent use,
// and all but Go and GoBuf block. After an error that wraps wire.ErrConnLost it is closed.
type Conn struct {
	raw, socket net.Conn // below and above TLS
	options     rpc.DialOptions
	topics      *Topics
	versions    map[protocol.Key]int16
	cluster     wire.UUID // zero until the connection is ready
	unbind      func() bool
	simulator   task.Simulator // nil in a real broker
	throttle    atomic.Int64   // for how long the broker last said it would not read, in ns

	// Requests are pipelined. The holder of the one value in turns may write.
	turns chan turn
	// A login must be the only request between its two messages, so it holds quiet, which
	// others share while they write. Only logins with tokens are repeated, never in the simulator.
	quiet       sync.RWMutex
	open        context.Context // ends with Close
	endRenewals context.CancelFunc
}

// A turn is the place of a request in the order of a connection.
type turn struct {
	id       int32
	previous chan struct{} // closed once the response before it has been read
}

// Dial connects and logs in within dialTimeout of the look-up. The connection ends with ctx. All
// connections to a cluster share topics. o.Pool and o.Silence must be set.
func Dial(ctx context.Context, d wire.Dialer, addr string, o rpc.DialOptions, topics *Topics) (*Conn, error) {
	d = resolve.Addr(ctx, d, addr)
	limited, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	raw, err := d.DialContext(limited, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", wire.ErrNotSent, err)
	}
	c := newConn(ctx, raw, o, topics)
	defer context.AfterFunc(limited, c.Close)()
	if err := c.handshake(addr); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// DialSimulated is Dial in a coroutine of s.
func DialSimulated(s task.Simulator, addr string, o rpc.DialOptions, topics *Topics) (*Conn, error) {
	raw, err := s.Dial(addr)
	if err != nil {
		return nil, err
	}
	c := newConn(context.Background(), raw, o, topics)
	c.simulator = s
	if err := c.handshake(addr); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func newConn(ctx context.Context, raw net.Conn, o rpc.DialOptions, topics *Topics) *Conn {
	c := &Conn{raw: raw, socket: raw, options: o, topics: topics, versions: map[protocol.Key]int16{protocol.APIVersions: 0}, turns: make(chan turn, 1)}
	first := turn{previous: make(chan struct{})}
	close(first.previous)
	c.turns <- first
	c.open, c.endRenewals = context.WithCancel(ctx)
	c.unbind = context.AfterFunc(ctx, func() { raw.Close() })
	return c
}

func (c *Conn) handshake(addr string) error {
	if config := c.options.TLS.Clone(); config != nil {
		host, _, _ := net.SplitHostPort(addr) // it has been dialled
		config.ServerName = cmp.Or(config.ServerName, host)
		secure := tls.Client(c.raw, config)
		if err := secure.Handshake(); err != nil {
			return fmt.Errorf("TLS handshake: %w", err)
		}
		c.socket = secure
	}
	if err := c.negotiate(); err != nil {
		return fmt.Errorf("%w; check that this is a Kafka listener, and whether it needs --source-tls or a client certificate", err)
	}
	who := c.options.Credentials
	if who != nil {
		if err := c.logIn(who); err != nil {
			return fmt.Errorf("log in as %.80q: %w", who.User, err)
		}
	}
	var resp protocol.MetadataResponse
	err := c.call(protocol.Metadata, &protocol.MetadataRequest{Topics: []protocol.MetadataQuery{}}, &resp)
	if errors.Is(err, wire.ErrConnLost) && who == nil {
		return fmt.Errorf("%w; if the listener requires a login, give --source-user", err)
	}
	c.cluster = digest(resp.ClusterID)
	return err
}

// negotiate picks the newest common version of each API. Every broker answers version 0.
func (c *Conn) negotiate() error {
	var resp protocol.APIVersionsResponse
	err := c.call(protocol.APIVersions, &protocol.APIVersionsRequest{}, &resp)
	for _, theirs := range resp.APIs {
		ours, known := protocol.APIs[theirs.Key]
		v := min(theirs.Max, cmp.Or(maxVersions[theirs.Key], ours.MaxVersion))
		if known && v >= max(theirs.Min, ours.MinVersion, minVersions[theirs.Key]) {
			c.versions[theirs.Key] = v
		}
	}
	return cmp.Or(err, errorOf(resp.Code))
}

func (c *Conn) chooseMechanism(mechanism wire.Mechanism) error {
	var offer protocol.SASLHandshakeResponse
	switch err := c.call(protocol.SASLHandshake, &protocol.SASLHandshakeRequest{Mechanism: string(mechanism)}, &offer); {
	case err != nil:
		return err
	case offer.Code == protocol.IllegalSASLState:
		return wire.Errorf(wire.CodeUnauthenticated, "the listener takes no logins; leave out --source-user")
	case offer.Code != protocol.OK:
		return wire.Errorf(wire.CodeUnauthenticated, "the listener offers %.40q, not %s; set --source-mechanism", offer.Mechanisms[:min(len(offer.Mechanisms), 8)], mechanism)
	}
	return nil
}

// sendToken logs in, for the first time or again (KIP-368), and returns the session's length.
func (c *Conn) sendToken(ctx context.Context) (millis int64, _ error) {
	token, err := c.options.Credentials.Tokens.Token(ctx)
	if err = cmp.Or(err, bearer.Check(token)); err != nil {
		return 0, err
	}
	c.quiet.Lock()
	defer c.quiet.Unlock()
	if err := c.chooseMechanism(wire.OAuthBearer); err != nil {
		return 0, err
	}
	var resp protocol.SASLAuthenticateResponse
	err = c.call(protocol.SASLAuthenticate, &protocol.SASLAuthenticateRequest{Token: []byte(bearer.Message(token))}, &resp)
	if err == nil && (resp.Code != protocol.OK || len(resp.Token) > 0) { // Kafka refuses with a challenge
		c.Close()
		why := strings.ReplaceAll(resp.Message+string(resp.Token), token, "***")
		err = wire.Errorf(wire.CodeUnauthenticated, "the source refuses the token: %.300q", why)
	}
	return resp.SessionMillis, err
}

func (c *Conn) logIn(who *wire.Credentials) error {
	if who.Tokens != nil {
		millis, err := c.sendToken(c.open)
		if err == nil && millis > 0 {
			go bearer.Renew(c.open, millis, c.sendToken)
		}
		return err
	}
	mechanism := cmp.Or(who.Mechanism, wire.SCRAMSHA256)
	if err := c.chooseMechanism(mechanism); err != nil {
		return err
	}
	exchange := func(message string) (string, error) {
		var resp protocol.SASLAuthenticateResponse
		err := c.call(protocol.SASLAuthenticate, &protocol.SASLAuthenticateRequest{Token: []byte(message)}, &resp)
		if err == nil && resp.Code != protocol.OK { // the broker's own message may quote the password
			err = wire.Errorf(wire.CodeUnauthenticated, "the user or the password is wrong, or needs another --source-mechanism than %s", mechanism)
		}
		return string(resp.Token), err
	}
	if mechanism != wire.SASLPlain {
		return who.SCRAM(exchange)
	}
	_, err := exchange("\x00" + who.User + "\x00" + who.Password)
	return err
}

// Hello returns a digest of the cluster's id.
func (c *Conn) Hello() wire.HelloResponse { return wire.HelloResponse{Cluster: c.cluster} }

// Go runs f, which may call the methods that block, concurrently.
func (c *Conn) Go(f func()) { task.Go(c.simulator, f) }

// Close fails the requests in flight. It does not block.
func (c *Conn) Close() {
	c.unbind()
	c.endRenewals()
	c.raw.Close()
}

func (c *Conn) call(key protocol.Key, req, resp any) error {
	v, ok := c.versions[key]
	if !ok {
		return errUnsupported(key)
	}
	return c.exchange(protocol.Header{Key: key, Version: v}, req, resp, maxResponseBytes,
		func(n int) []byte { return make([]byte, n) })
}

func errUnsupported(key protocol.Key) error {
	return wire.Errorf(wire.CodeUnsupportedVersion, "the broker has no usable version of %s; a mirror needs the protocol of Kafka 1.1 or later", key.Name())
}

// exchange sends a request, and reads its response into memory from allocate.
func (c *Conn) exchange(h protocol.Header, req, resp any, limit uint32, allocate func(int) []byte) error {
	shares := h.Key != protocol.SASLHandshake && h.Key != protocol.SASLAuthenticate
	if shares {
		c.quiet.RLock()
	}
	t, read := <-c.turns, make(chan struct{})
	defer close(read)
	var e protocol.Encoder
	h.CorrelationID, h.ClientID = t.id, "teralog-"+c.options.Client
	e.Request(h, req)
	c.socket.SetWriteDeadline(c.deadline())
	_, err := c.socket.Write(e.Bytes)
	c.turns <- turn{t.id + 1, read}
	if shares {
		c.quiet.RUnlock()
	}
	task.AwaitClose(c.simulator, t.previous)
	var frame []byte
	if err == nil {
		frame, err = c.readFrame(limit, allocate)
	}
	if err == nil {
		err = protocol.DecodeResponse(frame, h, resp)
	}
	if err == nil || err == errResponseSize {
		return err
	}
	c.Close()
	return fmt.Errorf("%s: %w: %w", h.Key.Name(), wire.ErrConnLost, err)
}

// readFrame skips a frame that is too large, so that the connection stays usable.
func (c *Conn) readFrame(limit uint32, allocate func(int) []byte) ([]byte, error) {
	var size uint32
	r := watchedReader{c}
	switch err := binary.Read(r, binary.BigEndian, &size); {
	case err != nil:
		return nil, err
	case size > maxHandshakeBytes && c.cluster == wire.UUID{}:
		return nil, errors.New("the response is not in Kafka's protocol")
	case size > limit:
		_, err := io.CopyN(io.Discard, r, int64(size))
		return nil, cmp.Or(err, errResponseSize)
	}
	frame := allocate(int(size))
	_, err := io.ReadFull(r, frame)
	return frame, err
}

func (c *Conn) deadline() time.Time {
	return time.Now().Add(c.options.Silence + time.Duration(c.throttle.Load()))
}

// A watchedReader fails when the broker falls silent, however long a response takes.
type watchedReader struct{ conn *Conn }

func (r watchedReader) Read(p []byte) (int, error) {
	r.conn.socket.SetReadDeadline(r.conn.deadline())
	return r.conn.socket.Read(p)
}
