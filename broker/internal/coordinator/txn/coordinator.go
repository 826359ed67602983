package txn

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Limits, all inclusive.
const (
	MaxPartitions  = 1 << 14            // per transaction; the widest topic fits
	MaxIDsPerShard = 1 << 16            // transactional ids
	IDRetention    = 7 * 24 * time.Hour // an idle id is forgotten after this
)

// DefaultMaxTimeout admits the default time-out of Flink.
const DefaultMaxTimeout = time.Hour

// A Protocol is a version of the transaction protocol, numbered as in Kafka.
type Protocol uint8

// In V1 the client adds partitions and keeps its epoch from one transaction to
// the next. In V2, which native and current Kafka clients use, leaders add partitions
// and every transaction has its own epoch. A Kafka client may change between them, even
// inside a transaction, so the requests that open and end each one decide.
const (
	Undeclared Protocol = 0 // for Init, which keeps that of the last transaction
	V1         Protocol = 1
	V2         Protocol = 2
)

// A Producer is the sender of a request.
type Producer struct {
	TxnID    string
	ID       wire.ProducerID
	Epoch    int16
	Protocol Protocol
	Instance wire.UUID // optional, for Init: see wire.InitTxnRequest
}

// Native returns the sender of a native request.
func Native(p wire.TxnProducer) Producer {
	return Producer{TxnID: p.TxnID, ID: p.ID, Epoch: p.Epoch, Protocol: V2}
}

// Wire returns p as messages carry it.
func (p Producer) Wire() wire.TxnProducer {
	return wire.TxnProducer{TxnID: p.TxnID, ID: p.ID, Epoch: p.Epoch}
}

func (p Producer) identity() identity { return identity{p.ID, p.Epoch} }

// A transactional producer id holds its shard, which lets a leader find the
// coordinator of a batch.
//
//	| 0 | 1 | shard: 14 bits | random: 48 bits |
const shardShift = 48

// ShardOf returns the shard that coordinates a transactional producer.
func ShardOf(id wire.ProducerID) int32 { return int32((id - wire.FirstTxnProducer) >> shardShift) }

// A Config connects a Coordinator to its broker.
type Config struct {
	Shards shard.Config
	Net    peernet.Caller
	// MaxTimeout is the longest time-out that a producer may ask for; 0: DefaultMaxTimeout.
	MaxTimeout time.Duration
	// Leader looks a partition up in the local metadata.
	Leader func(wire.PartitionID) (node wire.NodeID, exists bool)
	// LossEpoch is that of Participant.
	LossEpoch func(wire.PartitionID) wire.Epoch
	// LeaderEpoch returns that of a partition in the local metadata.
	LeaderEpoch func(wire.PartitionID) wire.Epoch
	// Rewinds returns a number that rises with each failback, and Rewound whether
	// a failback since then has voided records in any of the partitions.
	Rewinds func() int64
	Rewound func(ids []wire.PartitionID, since int64) bool
	// DelayTarget returns the target of a delay topic, and any other topic itself.
	DelayTarget func(wire.TopicID) wire.TopicID
	// Barrier calls done once the local metadata is up to date.
	Barrier func(done func(error))
	// TimedOut reports a transaction that was aborted by its time-out.
	TimedOut func(txnID string, timeout time.Duration)
}

// A Coordinator serves the transactional ids of the shards that this broker
// leads. Its methods may be called from any goroutine and do not block. Each
// calls done once, after what it reports is replicated.
type Coordinator struct {
	config Config
	shards *shard.Runtime[*machine]

	ids, commits, aborts, timeouts atomic.Int64

	usage health.ShardUsage // as of each loaded shard's last expiry

	mu     sync.Mutex
	active map[*entry]activity
}

// An activity is what other goroutines may know of an active transaction.
type activity struct {
	began     time.Duration // on the monotonic clock
	timeout   time.Duration
	preparing time.Duration // since when its commit has waited for flushes, or notPreparing
}

// NewCoordinator returns a coordinator that loads nothing before Refresh.
func NewCoordinator(config Config) *Coordinator {
	config.MaxTimeout = cmp.Or(config.MaxTimeout, DefaultMaxTimeout)
	c := &Coordinator{config: config, active: map[*entry]activity{}}
	c.shards = shard.New(config.Shards, func(s *shard.Shard) *machine { return newMachine(c, s) })
	return c
}

// Refresh follows a change of the metadata.
func (c *Coordinator) Refresh() { c.shards.Refresh() }

// Close refuses further requests.
func (c *Coordinator) Close() { c.shards.Close() }

func (c *Coordinator) do(txnID string, f func(*machine), fail func(error)) {
	if err := wire.CheckTxnID(txnID); err != nil {
		fail(err)
		return
	}
	c.shards.Do(txnID, f, fail)
}

// Init claims p.TxnID, once the previous holder's transaction has ended
// everywhere. p.ID is wire.NoProducer, or else the caller's last identity.
func (c *Coordinator) Init(p Producer, timeout time.Duration, done func(Producer, error)) {
	if timeout <= 0 || timeout > c.config.MaxTimeout {
		const format = "transaction timeout %v: want 1ms to %v (the broker setting txn-max-timeout)"
		done(p, wire.Errorf(wire.CodeInvalidTxnTimeout, format, timeout, c.config.MaxTimeout))
		return
	}
	c.do(p.TxnID, func(m *machine) { m.init(p, timeout, done) }, func(err error) { done(p, err) })
}

// Add includes partitions in p's transaction, which it opens if necessary, and
// returns the transaction's number. ids must not change until then.
func (c *Coordinator) Add(p Producer, ids []wire.PartitionID, done func(number int64, err error)) {
	c.do(p.TxnID, func(m *machine) { m.add(p, ids, AnyTopic, done) }, func(err error) { done(0, err) })
}

// Join serves a Participant.
func (c *Coordinator) Join(q peer.JoinTxnRequest, done func(peer.JoinTxnResponse, error)) {
	c.do(q.Producer.TxnID, func(m *machine) { m.join(q, done) }, func(err error) { done(peer.JoinTxnResponse{}, err) })
}

// End decides p's transaction and returns the identity for the next one.
func (c *Coordinator) End(p Producer, commit bool, done func(next Producer, err error)) {
	c.do(p.TxnID, func(m *machine) { m.prepareAndEnd(p, commit, done) }, func(err error) { done(p, err) })
}

// Abort aborts p's open transaction on an operator's behalf.
func (c *Coordinator) Abort(p wire.TxnProducer, done func(error)) {
	c.do(p.TxnID, func(m *machine) { m.abort(Native(p), done) }, done)
}

// Resolve serves a Participant.
func (c *Coordinator) Resolve(q peer.ResolveTxnRequest, done func(peer.ResolveTxnResponse, error)) {
	c.shards.DoAt(ShardOf(q.Producer), func(m *machine) { m.resolve(q, done) }, func(err error) { done(peer.ResolveTxnResponse{}, err) })
}

// List describes the transactional ids of one shard.
func (c *Coordinator) List(q wire.ListTxnsRequest, done func(*wire.ListTxnsResponse, error)) {
	c.shards.DoAt(q.Shard, func(m *machine) {
		page := m.list(q)
		m.shard.Commit(func(err error) { done(page, err) })
	}, func(err error) { done(nil, err) })
}

// Stats covers the shards that this broker leads; the totals count since its start.
type Stats struct {
	IDs, Active               int64
	Oldest                    time.Duration // age of the oldest active transaction
	Commits, Aborts, Timeouts int64         // Aborts includes Timeouts
}

// Stats returns the current figures.
func (c *Coordinator) Stats(now mem.Now) Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := Stats{IDs: c.ids.Load(), Active: int64(len(c.active)), Commits: c.commits.Load(), Aborts: c.aborts.Load(), Timeouts: c.timeouts.Load()}
	for _, a := range c.active {
		s.Oldest = max(s.Oldest, now.Mono-a.began)
	}
	return s
}

func (c *Coordinator) setActive(e *entry, active bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if active {
		c.active[e] = activity{e.began, e.timeout, notPreparing}
	} else {
		delete(c.active, e)
	}
}
