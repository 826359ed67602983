package dataplane

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/trace"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/dedup"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Config connects a Plane to the rest of the broker.
type Config struct {
	Rights Rights

	Node     wire.NodeID
	Replicas *repl.Set // for reads from followers
	Image    func() *coord.Image
	// Resolve is image.Resolve, but its error is retriable while image may be stale.
	Resolve func(image *coord.Image, id wire.PartitionID) (*coord.Topic, error)
	// Partition returns a partition that this broker leads, or why it does not.
	Partition func(wire.PartitionID) (*repl.Partition, error)
	Dirs      []*storage.Dir
	Admission *admission.Controller
	Memory    *mem.Budget // for requests; shared with the listeners
	Work      *work.Set
	Now       func() mem.Now
	// LatestTime returns the latest time that may be the true one, in Unix milliseconds. It may be nil.
	LatestTime func() int64
	Sleep      func(time.Duration) // pauses an I/O worker; nil disables CatchUpRate

	Parallelism int   // CPU workers and shards; 1 is deterministic
	IOWorkers   int   // per directory
	MaxDelayed  int   // fetches waiting for records
	MaxFiles    int   // descriptors that the process may have; 0: no limit
	CatchUpRate int64 // cold bytes per second and directory while clients produce; 0: unlimited
}

// A Plane is a broker's data path. Its methods are safe for concurrent use.
// The exported fields must not change once it serves requests.
type Plane struct {
	Config
	Fetched FetchMeter
	Dedup   *dedup.Service
	// Responses is the memory for fetched records. Clients decide how long it stays in use,
	// so it is separate from Memory.
	Responses *mem.Budget
	// Trimmed, if set before the broker serves, is told of a client's trim before the response.
	Trimmed func(id wire.PartitionID, before wire.Offset, done func())
	// CheckTrim, likewise, returns why a partition cannot be trimmed now.
	CheckTrim func(*coord.Topic, wire.PartitionID) error

	// CheckBacklog, likewise, returns why a client's batch must wait for the groups of a topic with
	// backlog.bytes. retries says that the client will learn of a refusal.
	// bytes includes the batches that are to be admitted with b.
	CheckBacklog func(t *coord.Topic, p *repl.Partition, b wire.Batch, bytes int64, retries bool, now mem.Now) error

	// Tenants, likewise, applies the quotas of stored bytes.
	Tenants Tenants

	// Transactional may take over a request's writes to one partition if any of
	// them is transactional. It passes them on with Submit. Calls for one Stream come in order.
	Transactional func(request *Produce, p *repl.Partition, writes []repl.Write) (taken bool)
	// Audit receives the reads and writes of audited topics.
	Audit Auditor
	// InheritedAudit, if set, returns the audit settings and the names of the topics whose records a topic holds.
	InheritedAudit func(wire.TopicID) (_ AuditRules, origins string)

	Tracer *trace.Exporter
	// Remote serves offsets that are no longer on the local disk. It may be nil.
	Remote Remote

	cpu          *work.Queue
	validators   *work.Queue
	reservations reservations
	watches      *mem.Budget // of all fetch sessions
	disks        work.PerDir[*disk]
	catchUpRate  atomic.Int64 // the CatchUpRate in force
	backoff      backoff
	searchTurn   atomic.Uint64 // rotates the disk that a search reads
	shards       []shard
	count        struct {
		batches, bytes, records, fetched, fetchedRecords mem.Counter
		referred, sentBack, followerBytes, searched      mem.Counter
	}
	verify   mem.Latency
	delivery perTopic[mem.Latency] // the age of records when consumers receive them
	traffic  perTopic[traffic]
	outlines outlineCache
}

type disk struct {
	io       *work.Queue
	searches *work.Queue // apart from io, so that scans delay no consumer
	throttle *throttle
}

// A shard holds a share of the waiting fetches. Fetches pick one at
// random, so that cores rarely contend.
type shard struct {
	delayed delayedFetches
	_       [64]byte // keeps shards on separate cache lines
}

// maxJobs bounds the CPU queue and each I/O queue.
const maxJobs = 1 << 10

// ErrPanic completes a request that panicked. Its Fetch must not be reused.
var ErrPanic = wire.Errorf(wire.CodeInternal, "internal error; see the broker's log")

var (
	errMemory  error = &wire.Error{Code: wire.CodeBusy, Message: "no memory for the request", RetryAfter: 100 * time.Millisecond, Limit: wire.LimitMemory}
	errBusy    error = &wire.Error{Code: wire.CodeBusy, Message: "too many requests are waiting for a worker", RetryAfter: 100 * time.Millisecond, Limit: wire.LimitWork}
	errDelayed error = &wire.Error{Code: wire.CodeBusy, Message: "too many fetches are waiting for records", RetryAfter: time.Second, Limit: wire.LimitParked}
)

// New returns a plane and adds its queues to c.Work.
func New(c Config) *Plane {
	d := &Plane{Config: c, shards: make([]shard, c.Parallelism)}
	d.delivery.max, d.traffic.max = maxTimedTopics, maxCountedTopics
	for i := range d.shards {
		s := &d.shards[i].delayed
		s.woken, s.wheel = c.Work.NewQueue("a fetch", 1, c.MaxDelayed), c.Work.NewWheel()
	}
	d.cpu = c.Work.NewQueue("a worker", c.Parallelism, maxJobs)
	d.validators = c.Work.NewQueue("a validator", c.Parallelism, maxValidations)
	d.SetCatchUpRate(c.CatchUpRate)
	d.Responses = mem.NewBudget(max(c.Memory.Max()/2, 2*maxBufferedBytes))
	d.reservations.budget = c.Memory
	d.Dedup = dedup.New(dedup.Config{Replicas: c.Replicas, Log: bothTiers{d}, Image: c.Image, Memory: c.Memory, Work: c.Work, Workers: c.Parallelism, Now: c.Now})
	d.watches = mem.NewBudget(maxWatches)
	for _, dir := range c.Dirs {
		d.AddDir(dir)
	}
	return d
}

// AddDir adds a data directory to those of the Config. Calls must not overlap.
func (d *Plane) AddDir(dir *storage.Dir) {
	d.disks.Add(dir, &disk{
		io:       d.Work.NewDetachedQueue("a disk read", d.IOWorkers, maxJobs),
		searches: d.Work.NewDetachedQueue("a search", min(d.IOWorkers, (d.Parallelism+1)/2), maxJobs),
		throttle: newThrottle(d.catchUpRate.Load()),
	})
}

// CPU returns the queue for work such as decompression.
func (d *Plane) CPU() *work.Queue { return d.cpu }

// IO returns the queue for reads that may wait for the disk of dir.
func (d *Plane) IO(dir *storage.Dir) *work.Queue { return d.disks.Get(dir).io }

// Leader returns a partition that this broker leads and that is online.
func (d *Plane) Leader(id wire.PartitionID) (*repl.Partition, error) {
	p, err := d.Partition(id)
	if err != nil {
		return nil, err
	}
	if err := p.View().Err; err != nil {
		return nil, err
	}
	return p, nil
}

// Reader is like Leader, but also returns an offline partition that can still
// be read up to the view's Bound.
func (d *Plane) Reader(id wire.PartitionID) (*repl.View, *repl.Partition, error) {
	p, err := d.Partition(id)
	if err != nil {
		return nil, nil, err
	}
	v := d.View(p)
	switch {
	case v.Err != nil && v.Bound() <= v.Start:
		return nil, nil, v.Err
	case v.Err == nil && !v.Leading: // elected, but its log is still a follower's
		return nil, nil, wire.CodeNotLeader
	}
	return v, p, nil
}

// Forget drops the state kept for a deleted topic.
func (d *Plane) Forget(id wire.TopicID) {
	d.delivery.drop(id)
	d.traffic.drop(id)
	d.Admission.Forget(id)
}

// readBound returns the offset below which a consumer may read.
func readBound(v *repl.View, readCommitted bool) wire.Offset {
	if readCommitted {
		return min(v.Bound(), v.Stable)
	}
	return v.Bound()
}

// checkEpoch compares a client's leader epoch with the current one.
func checkEpoch(client, current wire.Epoch) error {
	switch {
	case client == wire.NoEpoch || client == current:
		return nil
	case client < current:
		return wire.CodeFencedEpoch
	}
	return wire.CodeUnknownEpoch
}
