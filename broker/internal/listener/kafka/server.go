package kafka

import (
	"context"
	"encoding/base64"
	"errors"
	"log/slog"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/inject"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// Config connects a Server to its broker. Each callback runs once, on any goroutine.
type Config struct {
	Node      wire.NodeID
	Cluster   wire.UUID
	Ops       ops.Gate
	Data      *dataplane.Plane
	Admission *admission.Controller
	Logins    *auth.Logins
	Memory    *mem.Budget // shared with the other listeners
	Times     *rpc.Times  // likewise
	Log       *slog.Logger
	Faults    *inject.Service // nil in production
	Simulator task.Simulator  // likewise

	Image        func() *coord.Image
	Now          func() mem.Now
	Leaving      func() bool // the broker hands over its partitions in order to stop
	Replicas     *repl.Set
	CountRequest func(wire.API)
	NewID        func() wire.UUID

	HasStore          bool          // topics can be tiered
	AutoCreate        bool          // Metadata requests may create topics
	DefaultPartitions int32         // of topics created without a count
	MaxInFlightBytes  int64         // of one connection's unanswered produce requests
	TxnMaxTimeout     time.Duration // 0: txn.DefaultMaxTimeout
	GroupRetention    time.Duration
	IdleTimeout       time.Duration
}

// A Server serves a broker's Kafka listeners. It is safe for concurrent use.
type Server struct {
	Config
	lifetime
	clusterID string

	sequences  *mem.Budget // see firstSequences
	routes     map[protocol.Key]*route
	buffers    *mem.Pool
	sessions   *mem.Budget        // partitions in fetch sessions
	decoders   chan *wire.Decoder // bounds the batches being decompressed
	handshakes *transport.Slots
	stats      struct{ connections, rejected, violations, sequencesReused atomic.Int64 }
	unserved   notices
	accepted   atomic.Uint64 // connections, ever
	lastWarn   atomic.Int64  // Unix seconds
	listeners  []*Listener

	errors    errorCounts
	sendStats transport.Stats

	// largeFrames is the part of Memory that large requests may hold, since they may be slow to arrive.
	largeFrames *mem.Budget
	// pacedFrames is the part that requests may hold while they wait to be admitted.
	pacedFrames *mem.Budget

	mu           sync.Mutex // orders conns.Add before drain
	conns        sync.WaitGroup
	drain, close context.CancelFunc
}

// NewServer returns a server that listens nowhere yet.
func NewServer(c Config) *Server {
	decoders := runtime.GOMAXPROCS(0)
	if c.Memory != nil { // each may keep the records of a largest batch, outside the budget
		decoders = min(decoders, max(int(c.Memory.Max()/4/wire.DefaultMaxRecords), 1))
	}
	s := &Server{Config: c, routes: newRoutes(), buffers: mem.NewPool("kafka"), decoders: make(chan *wire.Decoder, decoders)}
	for range cap(s.decoders) {
		s.decoders <- &wire.Decoder{Pool: s.buffers}
	}
	if c.Faults != nil {
		routeFaults(s.routes)
	}
	for key, r := range s.routes {
		if r.op = ops.ForKafka(key); r.op == nil {
			delete(s.routes, key)
		}
	}
	s.sessions, s.sequences = mem.NewBudget(maxSessionPartitions), mem.NewBudget(maxBrokerSequences)
	if c.Memory != nil { // nil in a server that only lists its metrics
		s.largeFrames = mem.NewBudget(c.Memory.Max() / 4 * 3)
		s.pacedFrames = mem.NewBudget(c.Memory.Max() / 4)
	}
	s.handshakes = transport.NewSlots()
	s.simulator = c.Simulator
	s.clusterID = base64.RawURLEncoding.EncodeToString(c.Cluster[:])
	s.draining, s.drain = context.WithCancel(context.Background())
	s.closed, s.close = context.WithCancel(context.Background())
	return s
}

// Metrics writes the listener's counters.
func (s *Server) Metrics(w *metrics.Writer) {
	w.Gauge("teralog_kafka_connections", "Open connections of Kafka clients.", float64(s.stats.connections.Load()))
	w.Counter("teralog_kafka_connections_rejected_total", "Kafka connections closed because of max-connections or too many pending logins.", float64(s.stats.rejected.Load()))
	writeListenerMetrics(w, s.listeners)
	w.Counter("teralog_kafka_protocol_errors_total", "Kafka connections closed for a malformed or unsupported request.", float64(s.stats.violations.Load()))
	w.Gauge("teralog_kafka_sequences_held", "Places that connections hold for the sequences of unanswered and refused batches; at most 1,048,576.", float64(s.sequences.Used()))
	w.Counter("teralog_kafka_sequences_reused_total", "Batches refused because a producer sent other records under a sequence it had used.", float64(s.stats.sequencesReused.Load()))
	w.Gauge("teralog_kafka_fetch_session_partitions", "Partitions in the fetch sessions of Kafka clients.", float64(s.sessions.Used()))
	s.errors.Write(w, "teralog_kafka_errors_total", "Error codes for Kafka clients, by Kafka's names. Each failed partition or other part of a request counts.")
	w.Family("teralog_kafka_requests_total", metrics.Counter, "Requests of Kafka clients.", "api")
	for _, key := range slices.Sorted(maps.Keys(s.routes)) {
		w.Sample(float64(s.routes[key].requests.Load()), protocol.APIs[key].Name)
	}
}

// errProtocol is wrapped by the reasons for closing a connection that its
// client cannot be told.
var errProtocol = errors.New("protocol error")

// noteClose logs protocol errors, one a second at most.
func (s *Server) noteClose(listener string, remote net.Addr, err error) {
	if !errors.Is(err, errProtocol) {
		return
	}
	s.stats.violations.Add(1)
	if now := time.Now().Unix(); err != errUnserved && s.lastWarn.Swap(now) != now {
		s.Log.Warn("closed a Kafka connection", "remote", remote, "err", err, "listener", listener)
	}
}

// Listeners returns the results of AddListener.
func (s *Server) Listeners() []*Listener { return s.listeners }
