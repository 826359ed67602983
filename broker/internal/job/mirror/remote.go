package mirror

import (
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
	*Service
	access  wire.MirrorAccess
	seeds   []string
	cluster wire.UUID // zero: that of the first connection
	brokers []wire.NodeAddr
	next    int // among seeds and brokers: the one to ask
	conns   map[string]*connection
	kafka   *kafkasource.Topics // nil for a native source
}

// A connection is being dialled while Conn is nil.
type connection struct {
	peer.Conn
	waiting []func(error)
}

func newRemote(s *Service, rec record) *remote {
	m := &remote{Service: s, access: rec.Access, seeds: addresses(rec.MirrorSpec), cluster: rec.cluster, conns: map[string]*connection{}}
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

// callBuf sends req on one of the connections to addr. Unless there is an error,
// done must release the buffer that resp aliases.
func (m *remote) callBuf(addr string, number int, req, resp wire.Message, done func(*mem.Buf, error)) {
	m.use(route{addr, number}, func(c peer.Conn, done func(*mem.Buf, error)) { c.GoBuf(req, resp, done) }, done)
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
	switch o, err := dialOptions(m.access); {
	case err != nil:
		dialled(nil, err)
	case m.kafka == nil:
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

// call is callBuf for a response without byte slices.
func (m *remote) call(addr string, req, resp wire.Message, done func(error)) {
	m.callBuf(addr, adminRoute, req, resp, func(buf *mem.Buf, err error) {
		if buf != nil {
			buf.Release()
		}
		done(err)
	})
}

// ask sends req to any broker, trying each once if others fail.
func (m *remote) ask(req, resp wire.Message, done func(error)) {
	m.tryBrokers(func(addr string, done func(error)) { m.call(addr, req, resp, done) }, done)
}

func (m *remote) tryBrokers(attempt func(addr string, done func(error)), done func(error)) {
	addrs := slices.Clone(m.seeds)
	for _, n := range m.brokers {
		if !slices.Contains(addrs, n.Addr) {
			addrs = append(addrs, n.Addr)
		}
	}
	var try func(i, left int)
	try = func(i, left int) {
		m.next = i % len(addrs)
		attempt(addrs[m.next], func(err error) {
			if code := wire.CodeOf(err); err == nil || left == 1 || code.Definite() && !code.Retriable() {
				done(err)
				return
			}
			try(i+1, left-1)
		})
	}
	try(m.next, len(addrs))
}

// metadata returns the named topics, or all.
func (m *remote) metadata(names []string, done func([]wire.TopicMeta, error)) {
	var resp wire.MetadataResponse
	m.next++ // a broker that is cut off from its cluster has stale metadata
	m.ask(&wire.MetadataRequest{All: names == nil, Topics: names}, &resp, func(err error) {
		if err == nil {
			m.brokers = resp.Nodes
		}
		done(resp.Topics, err)
	})
}

// currentMetadata is metadata from a broker that has just caught up with its
// controller. Of the requests that need only describe on some topic, a listing of
// its moves is the one that fails otherwise. Kafka has no such request, so
// there it is only the view of another broker.
func (m *remote) currentMetadata(someTopic string, names []string, done func([]wire.TopicMeta, error)) {
	if m.kafka != nil {
		m.metadata(names, done)
		return
	}
	var resp wire.MetadataResponse
	m.tryBrokers(func(addr string, done func(error)) {
		m.call(addr, &wire.ListPartitionsRequest{Topic: someTopic, Filter: wire.MovingPartition}, new(wire.ListPartitionsResponse), func(err error) {
			if err != nil && !errors.Is(err, wire.CodeUnknownTopic) {
				done(err)
				return
			}
			m.call(addr, &wire.MetadataRequest{All: names == nil, Topics: names}, &resp, done)
		})
	}, func(err error) {
		if err == nil {
			m.brokers = resp.Nodes
		}
		done(resp.Topics, err)
	})
}

// starts asks the leaders of a topic for the first offset of each partition.
func (m *remote) starts(t wire.TopicMeta, fail func(error), use func([]wire.Offset)) {
	m.offsets([]wire.TopicMeta{t}, wire.Earliest, false, fail, func(all offsetsByTopic) { use(all[t.ID]) })
}

// offsetsByTopic holds an offset for each partition of some source topics.
type offsetsByTopic map[wire.TopicID][]wire.Offset

func (m *remote) offsets(topics []wire.TopicMeta, kind wire.OffsetKind, readCommitted bool, fail func(error), use func(offsetsByTopic)) {
	all, names, queries := offsetsByTopic{}, map[wire.TopicID]string{}, map[string][]wire.OffsetQuery{}
	for _, t := range topics {
		all[t.ID], names[t.ID] = make([]wire.Offset, len(t.Partitions)), t.Name
		for n, p := range t.Partitions {
			addr := m.addr(p.Leader)
			if addr == "" {
				fail(fmt.Errorf("%s/%d of the source has no leader", t.Name, n))
				return
			}
			queries[addr] = append(queries[addr], wire.OffsetQuery{Topic: t.ID, Partition: int32(n), Epoch: p.Epoch, Kind: kind})
		}
	}
	each(m.Service, slices.Sorted(maps.Keys(queries)), func(addr string, done func(error)) {
		var resp wire.ListOffsetsResponse
		m.call(addr, &wire.ListOffsetsRequest{Queries: queries[addr], ReadCommitted: readCommitted}, &resp, onSuccess(done, func() {
			if len(resp.Results) != len(queries[addr]) {
				done(errOtherPartitions)
				return
			}
			var err error
			for i, q := range queries[addr] {
				if all[q.Topic][q.Partition] = resp.Results[i].Offset; resp.Results[i].Code != wire.CodeOK {
					err = fmt.Errorf("%s/%d of the source: %w", names[q.Topic], q.Partition, resp.Results[i].Code)
				}
			}
			done(err)
		}))
	}, onSuccess(fail, func() { use(all) }))
}

// deniesReading finds out by a fetch that returns no records.
func (m *remote) deniesReading(t wire.TopicMeta, fail func(error), use func(denied bool)) {
	if len(t.Partitions) == 0 || m.addr(t.Partitions[0].Leader) == "" {
		fail(errors.New("partition 0 of the source has no leader"))
		return
	}
	p, resp := t.Partitions[0], new(wire.MirrorFetchResponse)
	req := &wire.MirrorFetchRequest{MaxBytes: 1, Partitions: []wire.FetchPartition{{Topic: t.ID, Offset: -1, Epoch: p.Epoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}}}
	m.callBuf(m.addr(p.Leader), adminRoute, req, resp, func(frame *mem.Buf, err error) {
		if err != nil {
			fail(err)
			return
		}
		defer frame.Release()
		results, buf, err := resp.Unpack()
		if err != nil {
			fail(err)
			return
		}
		defer buf.Release()
		switch {
		case len(results) != 1:
			fail(errOtherPartitions)
		case results[0].Code == wire.CodeUnknownTopic: // its rules were not checked
			fail(results[0].Code)
		default:
			use(results[0].Code == wire.CodeDenied)
		}
	})
}

var errOtherPartitions = errors.New("the source answered for other partitions")

// addr returns "" if the broker is not known to be up.
func (m *remote) addr(node wire.NodeID) string {
	if i := slices.IndexFunc(m.brokers, func(n wire.NodeAddr) bool { return n.ID == node }); i >= 0 {
		return m.brokers[i].Addr
	}
	return ""
}
