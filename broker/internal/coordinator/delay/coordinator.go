package delay

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Config connects a Coordinator to its broker. No function may block.
type Config struct {
	Shards shard.Config
	Net    peernet.Caller
	Topics Topics // nil: there are no delay topics
	// EraseAfter is how long a cancelled record may stay in its page; 0: defaultEraseAfter.
	EraseAfter time.Duration
	// Clock converts a real time to the one by which records fall due, in milliseconds. It is
	// nil except in test clusters.
	Clock func(wall int64) int64
	// DelayStart, unless nil, returns the real time from which a delay counts that was accepted at another.
	// That is not known for some seconds after a clock has stepped ahead.
	DelayStart func(accepted int64) (start int64, known bool)
	// Leader looks a partition up in the local metadata.
	Leader func(wire.PartitionID) (node wire.NodeID, exists bool)
	// Mirroring looks a partition's part in mirrors up in the local metadata.
	Mirroring func(wire.PartitionID) Mirroring
	// Authorize returns why a writer's records may not be appended to a topic now.
	Authorize func(Writer, wire.TopicID) error
	// Barrier calls done once the local metadata is up to date.
	Barrier func(done func(error))
	// Verify adds a shard to p's transaction, for the records of target, and returns that transaction's number.
	Verify func(p wire.TxnProducer, shard int32, target wire.TopicID, done func(number int64, err error))
	// Dropped reports records that are discarded because their topic was deleted.
	Dropped func(target wire.PartitionID, records int64)
	// Lost reports that a target no longer holds all that was released into it.
	// acknowledged is the leader epoch of the last release.
	Lost func(target wire.PartitionID, acknowledged wire.Epoch)
	// Delivered, unless nil, reports a release that its target has stored at base, or at an unknown
	// offset if that is -1. The release ends with done(nil). An error or a failover repeats the report.
	Delivered func(target wire.PartitionID, base wire.Offset, runs []Run, done func(error))
	// CheckDelivery, unless nil, returns why Delivered would fail now. No release begins meanwhile.
	CheckDelivery func(wire.TopicID) error
	// Erased, unless nil, returns nil or a test for the records of a topic that must be dropped when they are due.
	Erased func(wire.TopicID) func(*wire.Record) bool
	// Quarantine durably stores batches beside a shard's log. Unlike the others, it waits for the disk.
	Quarantine func(shard int32, target wire.PartitionID, name string, batches []byte, records int) error
	// Resized, unless nil, follows each change of a topic in Sizes.
	Resized func(wire.TopicID)
	// Rewound reports that a delay topic has lost records that were taken.
	Rewound func(source wire.PartitionID, from, to wire.Offset)
}

// A Coordinator serves the delay shards that this broker leads. Its methods may
// be called from any goroutine and do not block. Each calls done once, after what
// it reports is replicated.
type Coordinator struct {
	// Lateness is the time from a record's due time to its acknowledged release.
	Lateness mem.Latency

	config Config
	shards *shard.Runtime[*machine]

	pending, scheduled, released, cancelled, missed, invalid atomic.Int64

	deletions atomic.Int64 // calls of TopicsDeleted
	cached    atomic.Int64 // bytes of pages
	overdue   syncmap.Map  // *machine to its backlogAge
	intakes   syncmap.Map  // *machine to its intakeStatus
	denied    syncmap.Map  // *machine to its []DeniedTarget
	sizes     syncmap.Map  // *topicSizes to the number of its shard
	usage     health.ShardUsage
}

// NewCoordinator returns a coordinator that loads nothing before Refresh.
func NewCoordinator(config Config) *Coordinator {
	c := &Coordinator{config: config}
	config.Shards.Standby = true // the log holds the records themselves, so it can be large
	c.shards = shard.New(config.Shards, func(s *shard.Shard) *machine { return newMachine(c, s) })
	return c
}

// Now returns the time by which records fall due.
func (c *Coordinator) Now() mem.Now { return c.At(c.config.Shards.Now()) }

// At returns what Now returns when the broker's time is now.
func (c *Coordinator) At(now mem.Now) mem.Now {
	if c.config.Clock != nil {
		now.Wall = c.config.Clock(now.Wall)
	}
	return now
}

var errClockStep = &wire.Error{Code: wire.CodeBusy, Message: "a broker's clock has stepped, and the others may follow", RetryAfter: maxRetryPause}

// delayLead returns the milliseconds to add to a relative delay that was accepted at a real time.
func (c *Coordinator) delayLead(accepted int64) (int64, error) {
	if c.config.DelayStart == nil {
		return 0, nil
	}
	accepted = min(accepted, c.config.Shards.Now().Wall) // another broker may have taken the step already
	start, known := c.config.DelayStart(accepted)
	if !known {
		return 0, errClockStep
	}
	return start - accepted, nil
}

// batchLead is delayLead for a batch of a delay topic. This cluster's clocks say nothing about a restored one.
func (c *Coordinator) batchLead(b wire.Batch) (int64, error) {
	if restored := c.config.Mirroring(wire.PartitionID{Topic: b.Topic(), Partition: b.Partition()}).Restored; restored > 0 && b.LeaderEpoch() < restored {
		return 0, nil
	}
	return c.delayLead(b.AppendTime())
}

// Refresh follows a change of the metadata.
func (c *Coordinator) Refresh() { c.shards.Refresh() }

// Close refuses further requests.
func (c *Coordinator) Close() { c.shards.Close() }

// Shard returns the shard of a target, or -1 before the delay topic exists.
func (c *Coordinator) Shard(target wire.PartitionID) int32 {
	shard, _ := c.shards.Partition(target.String())
	return shard
}

// A Schedule is a request and its topic's size limit. The batch has passed
// VerifyProduce and stays valid until the response.
type Schedule struct {
	*wire.ScheduleRequest
	MaxBatchBytes int
	User          string // empty without logins
	Refusal       error  // the response, unless the request repeats one that was stored
}

func (s Schedule) target() wire.PartitionID {
	return wire.PartitionID{Topic: s.Batch.Topic(), Partition: s.Batch.Partition()}
}

// Schedule stores records until they are due.
func (c *Coordinator) Schedule(s Schedule, done func(wire.ScheduleResponse, error)) {
	fail := func(err error) { done(wire.ScheduleResponse{}, err) }
	switch n := s.Batch.Count(); {
	case n != len(s.Times) || n > wire.MaxScheduleRecords:
		fail(wire.Errorf(wire.CodeInvalidRequest, "%d records with %d due times; want one each, for at most %d", n, len(s.Times), wire.MaxScheduleRecords))
	case s.Txn.TxnID != "":
		c.shards.DoAt(c.Shard(s.target()), func(m *machine) {
			m.verify(s.Txn, s.Batch.Topic(), fail, func(txn transaction) { m.schedule(s, txn, done) })
		}, fail)
	default:
		c.shards.DoAt(c.Shard(s.target()), func(m *machine) { m.schedule(s, transaction{}, done) }, fail)
	}
}

// Cancel removes a record whose release has not begun.
func (c *Coordinator) Cancel(req wire.CancelDelayRequest, done func(error)) {
	c.doCaughtUp(c.Shard(req.ID.Target), req.ID.Target.Topic, func(m *machine) { m.cancel(req, done) }, done)
}

// doCaughtUp runs f in a shard that has taken the records which batching has left in the delay topics of a target.
func (c *Coordinator) doCaughtUp(shard int32, target wire.TopicID, f func(*machine), fail func(error)) {
	c.shards.DoAt(shard, func(m *machine) { m.intakes.catchUp(catchUp{topic: target, fail: fail, then: func(outage) { f(m) }}) }, fail)
}

// EndTxn applies a transaction's outcome to what it scheduled in one shard. It
// may be repeated.
func (c *Coordinator) EndTxn(shard int32, producer wire.ProducerID, number int64, commit bool, done func(error)) {
	c.shards.DoAt(shard, func(m *machine) { m.endTxn(transaction{producer, number}, commit, done) }, done)
}

// List describes what is pending in one shard. Only records of the topics that readable accepts count
// for req.Limit; nil accepts all. It runs on the shard's goroutine.
func (c *Coordinator) List(req wire.ListDelaysRequest, readable func(wire.TopicID) bool, done func(*wire.ListDelaysResponse, error)) {
	c.doCaughtUp(req.Shard, req.Topic, func(m *machine) {
		resp := m.list(req, readable)
		m.shard.Commit(func(err error) { done(resp, err) })
	}, func(err error) { done(nil, err) })
}

// Stats counts records in the shards that this broker leads; the totals count
// since its start.
type Stats struct {
	Pending, Scheduled, Released, Cancelled int64
	Missed                                  int64         // cancellations that found no record
	Invalid                                 int64         // undeliverable records of delay topics
	Overdue                                 time.Duration // of the latest record not released yet
}

// Stats returns the current figures.
func (c *Coordinator) Stats() Stats {
	s := Stats{Pending: c.pending.Load(), Scheduled: c.scheduled.Load(), Released: c.released.Load(), Cancelled: c.cancelled.Load(), Invalid: c.invalid.Load()}
	s.Missed = c.missed.Load()
	late := c.backlogAge()
	s.Overdue = max(late.behindTxn, late.other)
	return s
}
