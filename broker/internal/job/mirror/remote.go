package mirror

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/internal/build"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Dialer connects to a client listener without blocking, and calls done once.
type Dialer func(addr string, o wire.DialOptions, done func(peer.Conn, error))

// maxSilence is how long a source broker may send nothing while a request waits.
const maxSilence = 15 * time.Second

// A remote is the client of a source cluster. It belongs to the serial queue, on
// which its callbacks run.
type remote struct {
	*host
	mirror  record           // has the credentials
	silence time.Duration    // 0: maxSilence
	tokens  wire.TokenSource // set with the first connection that needs it
	seeds   []string
	cluster wire.UUID // zero: that of the first connection
	brokers []wire.NodeAddr
	next    int // among seeds and brokers: the one to ask
	conns   map[string]*connection
	kafka   *kafkasource.Topics // nil for a native source

	oldUntil time.Duration // see ifSupported
	stale    int           // descriptions from a broker without a controller

	descriptions map[wire.TopicID]wire.TopicDescription // during eachDescribed
}

// A connection is being dialled while Conn is nil.
type connection struct {
	peer.Conn
	waiting []func(error)
}

func newRemote(s *host, rec record) *remote {
	m := &remote{host: s, mirror: rec, seeds: addresses(rec.MirrorSpec), cluster: rec.cluster, conns: map[string]*connection{}}
	if rec.FromKafka() {
		m.kafka = new(kafkasource.Topics)
	}
	return m
}

func dialOptions(a wire.MirrorAccess) (o wire.DialOptions, err error) {
	o = wire.DialOptions{Client: "mirror", Software: "teralog " + build.Version(), Silence: maxSilence}
	if a.User != "" {
		o.Credentials = &wire.Credentials{User: a.User, Password: a.Password, Mechanism: a.Mechanism}
	}
	if !a.TLS {
		return o, nil
	}
	o.TLS = &tls.Config{ServerName: a.ServerName, MinVersion: tls.VersionTLS12}
	if a.CA != "" {
		if o.TLS.RootCAs = x509.NewCertPool(); !o.TLS.RootCAs.AppendCertsFromPEM([]byte(a.CA)) {
			return o, errors.New("the source's CA holds no PEM certificate")
		}
	}
	if a.Cert != "" || a.Key != "" {
		o.TLS.Certificates = make([]tls.Certificate, 1)
		o.TLS.Certificates[0], err = tls.X509KeyPair([]byte(a.Cert), []byte(a.Key))
	}
	return o, err
}

// dialOptions decrypts the secrets for each connection, so that it works once their key is there.
// All connections share their tokens.
func (m *remote) dialOptions() (wire.DialOptions, error) {
	a, err := vault{m.Keys}.access(m.mirror)
	if err != nil {
		return wire.DialOptions{}, err
	}
	o, err := dialOptions(a)
	if err != nil || a.Mechanism != wire.OAuthBearer {
		return o, err
	}
	if m.Tokens == nil {
		return o, invalid("%s needs the setting mirror-token-url on every broker; node %d lacks it", wire.OAuthBearer, m.Node)
	}
	if m.tokens == nil {
		m.tokens = m.Tokens(a.User, a.Password)
	}
	o.Credentials = &wire.Credentials{User: a.User, Mechanism: wire.OAuthBearer, Tokens: m.tokens}
	return o, nil
}

func (m *remote) close() {
	for _, key := range slices.Sorted(maps.Keys(m.conns)) {
		m.drop(key, m.conns[key])
	}
	m.conns = nil
}

func (m *remote) drop(key string, c *connection) {
	if m.conns[key] == c {
		delete(m.conns, key)
	}
	if c.Conn != nil {
		c.Close()
	}
}

func (r route) key() string { return fmt.Sprint(r.addr, "#", r.number) }

// disconnect fails the requests on an established connection.
func (m *remote) disconnect(r route) {
	if c := m.conns[r.key()]; c != nil && c.Conn != nil {
		m.drop(r.key(), c)
	}
}

// goBuf sends req on a route. Unless there is an error,
// done must release the buffer that resp aliases.
func (m *remote) goBuf(to route, req, resp wire.Message, done func(*mem.Buf, error)) {
	m.use(to, func(c peer.Conn, done func(*mem.Buf, error)) { c.GoBuf(req, resp, done) }, done)
}

// use starts a request once the route is connected.
func (m *remote) use(to route, start func(peer.Conn, func(*mem.Buf, error)), done func(*mem.Buf, error)) {
	if m.conns == nil {
		m.post(func() { done(nil, net.ErrClosed) })
		return
	}
	key, addr := to.key(), to.addr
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
	send := onSuccess(fail, func() {
		start(c.Conn, func(buf *mem.Buf, err error) { m.then(onSuccess(fail, func() { done(buf, nil) }))(err) })
	})
	if c.Conn == nil {
		c.waiting = append(c.waiting, send)
		return
	}
	send(nil)
}

func (m *remote) connect(key, addr string) *connection {
	c := new(connection)
	m.conns[key] = c
	dialled := func(conn peer.Conn, err error) {
		m.post(func() {
			if err == nil {
				c.Conn, err = conn, m.admit(conn.Hello().Cluster)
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
		o.Silence = cmp.Or(m.silence, o.Silence)
		m.Dial(addr, o, dialled)
	case m.DialKafka == nil:
		dialled(nil, wire.Errorf(wire.CodeUnsupported, "this broker cannot connect to Kafka"))
	default:
		m.DialKafka(addr, o, m.kafka, dialled)
	}
	return c
}

func (m *remote) admit(cluster wire.UUID) error {
	switch {
	case m.conns == nil:
		return net.ErrClosed
	case m.cluster != wire.UUID{} && cluster != m.cluster:
		return fmt.Errorf("it belongs to cluster %v, but the mirror copies cluster %v", cluster, m.cluster)
	}
	m.cluster = cluster
	return nil
}

// callBuf is goBuf that waits.
func (m *remote) callBuf(co *task.Coro, to route, req, resp wire.Message) (*mem.Buf, error) {
	return task.Await(co, func(done func(*mem.Buf, error)) { m.goBuf(to, req, resp, done) })
}

// call is callBuf for a response without byte slices.
func (m *remote) call(co *task.Coro, addr string, req, resp wire.Message) error {
	buf, err := m.callBuf(co, route{addr, adminRoute}, req, resp)
	if buf != nil {
		buf.Release()
	}
	return err
}

// ask sends req to any broker, trying each once if others fail.
func (m *remote) ask(co *task.Coro, req, resp wire.Message) error {
	return m.tryBrokers(func(addr string) error { return m.call(co, addr, req, resp) })
}

func (m *remote) tryBrokers(attempt func(addr string) error) (err error) {
	addrs := slices.Clone(m.seeds)
	for _, n := range m.brokers {
		if !slices.Contains(addrs, n.Addr) {
			addrs = append(addrs, n.Addr)
		}
	}
	first := m.next // other coroutines change it
	for i := range addrs {
		m.next = (first + i) % len(addrs)
		err = attempt(addrs[m.next])
		if code := wire.CodeOf(err); err == nil || code.Definite() && !code.Retriable() {
			break
		}
	}
	return err
}

// metadata returns the named topics, or all.
func (m *remote) metadata(co *task.Coro, names []string) (topics []wire.TopicMeta, err error) {
	m.next++ // a broker that is cut off from its cluster has stale metadata
	err = m.tryBrokers(func(addr string) error {
		topics, err = m.metadataAt(co, addr, names)
		return err
	})
	return topics, err
}

func (m *remote) metadataAt(co *task.Coro, addr string, names []string) ([]wire.TopicMeta, error) {
	var resp wire.MetadataResponse
	err := m.call(co, addr, &wire.MetadataRequest{All: names == nil, Topics: names}, &resp)
	if err == nil {
		m.brokers = resp.Nodes
	}
	return resp.Topics, err
}

// currentMetadata is metadata from a broker that has just caught up with its
// controller. Of the requests that need only describe on some topic, a listing of
// its moves is the one that fails otherwise. Kafka has no such request, so
// there it is only the view of another broker.
func (m *remote) currentMetadata(co *task.Coro, someTopic string, names []string) ([]wire.TopicMeta, error) {
	if m.kafka != nil {
		return m.metadata(co, names)
	}
	var resp wire.MetadataResponse
	err := m.tryBrokers(func(addr string) error {
		moves := &wire.ListPartitionsRequest{Topic: someTopic, Filter: wire.MovingPartition}
		err := m.call(co, addr, moves, new(wire.ListPartitionsResponse))
		if err != nil && !errors.Is(err, wire.CodeUnknownTopic) {
			return err
		}
		return m.call(co, addr, &wire.MetadataRequest{All: names == nil, Topics: names}, &resp)
	})
	if err == nil {
		m.brokers = resp.Nodes
	}
	return resp.Topics, err
}

// offsetsByTopic holds an offset for each partition of some source topics.
type offsetsByTopic map[wire.TopicID][]wire.Offset

func (m *remote) offsets(
	co *task.Coro, topics []wire.TopicMeta, kind wire.OffsetKind, readCommitted bool,
) (offsetsByTopic, error) {
	all, names, queries := offsetsByTopic{}, map[wire.TopicID]string{}, map[string][]wire.OffsetQuery{}
	for _, t := range topics {
		all[t.ID], names[t.ID] = make([]wire.Offset, len(t.Partitions)), t.Name
		for n, p := range t.Partitions {
			addr := m.addr(p.Leader)
			if addr == "" {
				return nil, fmt.Errorf("%s/%d of the source has no leader", t.Name, n)
			}
			queries[addr] = append(queries[addr], wire.OffsetQuery{Topic: t.ID, Partition: int32(n), Epoch: p.Epoch, Kind: kind})
		}
	}
	return all, each(co, slices.Sorted(maps.Keys(queries)), func(co *task.Coro, addr string) error {
		var resp wire.ListOffsetsResponse
		err := m.call(co, addr, &wire.ListOffsetsRequest{Queries: queries[addr], ReadCommitted: readCommitted}, &resp)
		if err != nil || len(resp.Results) != len(queries[addr]) {
			return cmp.Or(err, errOtherPartitions)
		}
		for i, q := range queries[addr] {
			if all[q.Topic][q.Partition] = resp.Results[i].Offset; resp.Results[i].Code != wire.CodeOK {
				err = fmt.Errorf("%s/%d of the source: %w", names[q.Topic], q.Partition, resp.Results[i].Code)
			}
		}
		return err
	})
}

// deniesReading finds out by a fetch that returns no records.
func (m *remote) deniesReading(co *task.Coro, t wire.TopicMeta) (bool, error) {
	if len(t.Partitions) == 0 || m.addr(t.Partitions[0].Leader) == "" {
		return false, errors.New("partition 0 of the source has no leader")
	}
	p, resp := t.Partitions[0], new(wire.MirrorFetchResponse)
	req := &wire.MirrorFetchRequest{MaxBytes: 1, Partitions: []wire.FetchPartition{{Topic: t.ID, Offset: -1, Epoch: p.Epoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}}}
	frame, err := m.callBuf(co, route{m.addr(p.Leader), adminRoute}, req, resp)
	if err != nil {
		return false, err
	}
	defer frame.Release()
	results, buf, err := resp.Unpack()
	if err != nil {
		return false, err
	}
	defer buf.Release()
	switch {
	case len(results) != 1:
		return false, errOtherPartitions
	case results[0].Code == wire.CodeUnknownTopic: // its rules were not checked
		return false, results[0].Code
	}
	return results[0].Code == wire.CodeDenied, nil
}

var errOtherPartitions = errors.New("the source answered for other partitions")

// addr returns "" if the broker is not known to be up.
func (m *remote) addr(node wire.NodeID) string {
	if i := slices.IndexFunc(m.brokers, func(n wire.NodeAddr) bool { return n.ID == node }); i >= 0 {
		return m.brokers[i].Addr
	}
	return ""
}
