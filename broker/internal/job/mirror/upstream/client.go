package upstream

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Client is the client of a source cluster. It belongs to the serial queue, on
// which its callbacks run.
type Client struct {
	*host.Host
	mirror        meta.Record      // has the credentials
	Silence       time.Duration    // 0: maxSilence
	tokens        wire.TokenSource // set with the first connection that needs it
	seeds         []string
	SourceCluster wire.UUID // zero: that of the first connection
	Brokers       []wire.NodeAddr
	NextBroker    int // among seeds and brokers: the one to ask
	conns         map[string]*connection
	kafka         *kafkasource.Topics // nil for a native source

	StaleDescriptions int // descriptions from a broker without a controller

	descriptions map[wire.TopicID]wire.TopicDescription // during EachDescribed

	recent      wire.TopicMeta // see RecentTopic
	recentUntil time.Duration
}

// A connection is being dialled while Conn is nil.
type connection struct {
	peernet.Conn
	waiting []func(error)
}

// NewClient connects at its first request. The caller must close it.
func NewClient(s *host.Host, rec meta.Record) *Client {
	m := &Client{Host: s, mirror: rec, seeds: meta.Addresses(rec.MirrorSpec), SourceCluster: rec.SourceCluster, conns: map[string]*connection{}}
	if rec.FromKafka() {
		m.kafka = new(kafkasource.Topics)
	}
	return m
}

// meta.DialOptions decrypts the secrets for each connection, so that it works once their key is there.
// All connections share their tokens.
func (m *Client) dialOptions() (rpc.DialOptions, error) {
	a, err := meta.Vault{Keys: m.Keys}.Access(m.mirror)
	if err != nil {
		return rpc.DialOptions{}, err
	}
	o, err := meta.DialOptions(a)
	if err != nil || a.Mechanism != wire.OAuthBearer {
		return o, err
	}
	if m.Tokens == nil {
		return o, host.Invalid("%s needs the setting mirror-token-url on every broker; node %d lacks it", wire.OAuthBearer, m.Node)
	}
	if m.tokens == nil {
		m.tokens = m.Tokens(a.User, a.Password)
	}
	o.Credentials = &wire.Credentials{User: a.User, Mechanism: wire.OAuthBearer, Tokens: m.tokens}
	return o, nil
}

// Close fails the requests under way, and all later ones.
func (m *Client) Close() {
	for _, key := range slices.Sorted(maps.Keys(m.conns)) {
		m.drop(key, m.conns[key])
	}
	m.conns = nil
}

func (m *Client) drop(key string, c *connection) {
	if m.conns[key] == c {
		delete(m.conns, key)
	}
	if c.Conn != nil {
		c.Close()
	}
}

// Disconnect fails the requests on an established connection.
func (m *Client) Disconnect(r Route) {
	if c := m.conns[r.key()]; c != nil && c.Conn != nil {
		m.drop(r.key(), c)
	}
}

// GoBuf sends req on a route. Unless there is an error,
// done must release the buffer that resp aliases.
func (m *Client) GoBuf(to Route, req, resp wire.Message, done func(*mem.Buf, error)) {
	m.use(to, func(c peernet.Conn, done func(*mem.Buf, error)) { c.GoBuf(req, resp, done) }, done)
}

// use starts a request once the route is connected.
func (m *Client) use(to Route, start func(peernet.Conn, func(*mem.Buf, error)), done func(*mem.Buf, error)) {
	if m.conns == nil {
		m.Post(func() { done(nil, net.ErrClosed) })
		return
	}
	key, addr := to.key(), to.Addr
	c := m.conns[key]
	if c == nil {
		c = m.connect(key, addr)
	}
	fail := func(err error) {
		if errors.Is(err, wire.ErrConnLost) || errors.Is(err, wire.ErrNotSent) {
			m.drop(key, c)
		}
		done(nil, fmt.Errorf("source %s: %w", addr, err))
	}
	send := host.OnSuccess(fail, func() {
		start(c.Conn, func(buf *mem.Buf, err error) { m.Then(host.OnSuccess(fail, func() { done(buf, nil) }))(err) })
	})
	if c.Conn == nil {
		c.waiting = append(c.waiting, send)
		return
	}
	send(nil)
}

func (m *Client) connect(key, addr string) *connection {
	c := new(connection)
	m.conns[key] = c
	dialled := func(conn peernet.Conn, err error) {
		m.Post(func() {
			if err == nil {
				c.Conn, err = conn, m.admit(conn.Hello())
			}
			if err != nil {
				m.drop(key, c)
			}
			for _, send := range c.waiting {
				send(err)
			}
			c.waiting = nil
		})
	}
	switch o, err := m.dialOptions(); {
	case err != nil:
		dialled(nil, err)
	case m.kafka == nil:
		o.Silence = cmp.Or(m.Silence, o.Silence)
		m.Dial(addr, o, dialled)
	case m.DialKafka == nil:
		dialled(nil, wire.Errorf(wire.CodeUnsupported, "this broker cannot connect to Kafka"))
	default:
		m.DialKafka(addr, o, m.kafka, dialled)
	}
	return c
}

// admit checks the greeting of a new connection. Its errors are retried, also with the source's other brokers.
func (m *Client) admit(hello wire.HelloResponse) error {
	switch {
	case m.conns == nil:
		return net.ErrClosed
	case m.SourceCluster != wire.UUID{} && hello.Cluster != m.SourceCluster:
		return fmt.Errorf("it belongs to cluster %v, but the mirror copies cluster %v", hello.Cluster, m.SourceCluster)
	case m.kafka == nil && build.IsOldPeer(hello.Software):
		return fmt.Errorf("it runs %.60q; upgrade the source to %s or later first", hello.Software, build.OldestPeer)
	}
	m.SourceCluster = hello.Cluster
	return nil
}

// CallBuf is GoBuf that waits.
func (m *Client) CallBuf(co *task.Coro, to Route, req, resp wire.Message) (*mem.Buf, error) {
	return task.Await(co, func(done func(*mem.Buf, error)) { m.GoBuf(to, req, resp, done) })
}

// Call is CallBuf for a response without byte slices.
func (m *Client) Call(co *task.Coro, addr string, req, resp wire.Message) error {
	buf, err := m.CallBuf(co, Route{addr, AdminRoute}, req, resp)
	if buf != nil {
		buf.Release()
	}
	return err
}

// Ask sends req to any broker, trying each once if others fail.
func (m *Client) Ask(co *task.Coro, req, resp wire.Message) error {
	return m.TryBrokers(func(addr string) error { return m.Call(co, addr, req, resp) })
}

// TryBrokers calls attempt for each known address until one succeeds or fails for good.
func (m *Client) TryBrokers(attempt func(addr string) error) (err error) {
	addrs := slices.Clone(m.seeds)
	for _, n := range m.Brokers {
		if !slices.Contains(addrs, n.Addr) {
			addrs = append(addrs, n.Addr)
		}
	}
	first := m.NextBroker // other coroutines change it
	for i := range addrs {
		m.NextBroker = (first + i) % len(addrs)
		err = attempt(addrs[m.NextBroker])
		if code := wire.CodeOf(err); err == nil || code.Definite() && !code.Retriable() {
			break
		}
	}
	return err
}

// GoKafka runs f, which blocks, on a goroutine of its own.
func (m *Client) GoKafka(to Route, f func(*kafkasource.Conn) error, done func(error)) {
	m.use(to, func(c peernet.Conn, done func(*mem.Buf, error)) {
		conn := c.(*kafkasource.Conn)
		conn.Go(func() { done(nil, f(conn)) })
	}, func(_ *mem.Buf, err error) { done(err) })
}

// CallKafka is GoKafka that waits.
func (m *Client) CallKafka(co *task.Coro, to Route, f func(*kafkasource.Conn) error) error {
	return co.Wait(func(done func(error)) { m.GoKafka(to, f, done) })
}

// AskKafka is CallKafka for any broker.
func (m *Client) AskKafka(co *task.Coro, f func(*kafkasource.Conn) error) error {
	return m.TryBrokers(func(addr string) error { return m.CallKafka(co, Route{addr, AdminRoute}, f) })
}

// Manage sends an action of package manageapi to any broker.
func (m *Client) Manage(co *task.Coro, action string, in, out any) error {
	var resp wire.ManageResponse
	if err := m.Ask(co, manageapi.Request(action, in), &resp); err != nil {
		return err
	}
	return manageapi.Decode(resp.Body, out)
}

// FetchWait is for how long a source holds a fetch that finds no records.
const FetchWait = 500 * time.Millisecond

// A Route is one connection to the source. It has one fetch at a time, which ends
// when its batches are committed here.
type Route struct {
	Addr   string
	Number int
}

// Compare orders routes by address and number.
func (r Route) Compare(other Route) int {
	return cmp.Or(cmp.Compare(r.Addr, other.Addr), cmp.Compare(r.Number, other.Number))
}

func (r Route) key() string { return fmt.Sprint(r.Addr, "#", r.Number) }

// The numbers of the routes that do not copy.
const (
	AdminRoute = -1
	CheckRoute = -2
)
