package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/wire"
)

// Acks selects when a record counts as acknowledged.
type Acks uint8

const (
	AcksAll    Acks = iota // every in-sync replica has the record, under the topic's flush mode
	AcksLeader             // the leader has it, under the topic's flush mode
	AcksNone               // nothing: there is no acknowledgement, and records may be lost unnoticed
)

func (a Acks) wire() int8 { return [...]int8{-1, 1, 0}[a] }

// ProducerOptions configure a Producer. The zero value is idempotent, waits for
// all in-sync replicas, and batches adaptively.
type ProducerOptions struct {
	Acks Acks

	// NotIdempotent disables sequence numbers. A retry may then duplicate a record,
	// and only one batch per partition is in flight, to preserve order. AcksNone
	// implies it.
	NotIdempotent bool

	Codec wire.Codec // of the batches

	// BatchBytes is the uncompressed size at which a batch is full. A larger record
	// gets its own batch. A batch above the topic's max.batch.bytes is split and
	// resent, and later batches stay smaller; only a single oversized record fails,
	// with TOO_LARGE. 0 is 128 KiB.
	BatchBytes int

	// Linger is how long a batch waits for more records, in whole milliseconds. At
	// 0, records are sent at once if no request to their broker is in flight, and
	// otherwise wait up to 2 ms for its response, so batches grow with the load.
	Linger time.Duration

	// BufferBytes bounds the records not yet acknowledged. 0 is 64 MiB.
	BufferBytes int64

	// InFlight bounds the batches in flight of one partition, 1 to 5, and
	// the requests in flight to one broker. 0 is 5.
	InFlight int

	// DeliveryTimeout bounds the time from the produce call to the record's result.
	// 0 is 2 minutes.
	DeliveryTimeout time.Duration

	txnID string // set in the producer of a TxnProducer
}

// maxInFlight batches of one producer and partition are all a broker
// remembers; a repetition older than that it could not answer with its offset.
const maxInFlight = 5

func (o *ProducerOptions) fill() error {
	orDefault(&o.BatchBytes, 128<<10)
	orDefault(&o.BufferBytes, 64<<20)
	orDefault(&o.InFlight, maxInFlight)
	orDefault(&o.DeliveryTimeout, 2*time.Minute)
	o.NotIdempotent = o.NotIdempotent || o.Acks == AcksNone
	switch {
	case o.Acks > AcksNone:
		return fmt.Errorf("client: acks %d", o.Acks)
	case !o.Codec.Known():
		return fmt.Errorf("client: %v is not known", o.Codec)
	case o.InFlight < 1 || o.InFlight > maxInFlight:
		return fmt.Errorf("client: %d batches in flight, want 1 to %d", o.InFlight, maxInFlight)
	case o.Linger < 0 || o.Linger%time.Millisecond != 0:
		return fmt.Errorf("client: linger %v is not a number of whole milliseconds", o.Linger)
	case o.BatchBytes < 1024 || o.BatchBytes > wire.MaxBatchBytes:
		return fmt.Errorf("client: batches of %d bytes, want 1024 to %d", o.BatchBytes, wire.MaxBatchBytes)
	case o.BufferBytes < 0 || o.DeliveryTimeout < 0:
		return errors.New("client: BufferBytes and DeliveryTimeout must not be negative")
	}
	return nil
}

// A Record is the input of a producer. Its bytes are copied before the produce
// call returns.
type Record struct {
	Topic string

	// Partition is the destination if Pinned is set. Otherwise the key's hash
	// decides (see PartitionOf). Records with a nil key fill one partition's batch
	// after another, and avoid partitions that are offline or failing.
	Partition int32
	Pinned    bool

	Key, Value []byte // nil is null, which is not the same as empty
	Headers    []wire.Header
	Time       time.Time // event time, to the millisecond; zero is now
}

// An Ack gives the position of a stored record.
type Ack struct {
	Topic     string
	Partition int32
	Epoch     wire.Epoch  // the leader's when it acknowledged; 0 with Offset -1
	Offset    wire.Offset // -1 with AcksNone, on failure, or if the broker no longer knows
	Time      int64       // append time, ms since the epoch; 0 with Offset -1
}

// A Producer sends records to any number of topics. Records of one partition are
// stored in the order they were produced, through all retries; only one that
// failed with ErrIndefinite may appear later. It is safe for concurrent use.
type Producer struct {
	c     *Client
	o     ProducerOptions
	conns *conns

	ctx    context.Context
	cancel context.CancelFunc
	loops  sync.WaitGroup
	wake   chan struct{} // for tend

	failure     atomic.Pointer[error] // within a TxnProducer: why the transaction cannot commit
	appenders   appenders
	delayTopics sync.Map // topic name to when Schedule last fetched its metadata

	// giving is held by whoever gives records, and taken before mu. Who gives
	// many encodes them without mu, so that an answer need not wait for that: the
	// batch they go into is marked as written, and nobody else touches it.
	giving sync.Mutex
	news   []*link // that have something new from its holder, and were not told yet

	mu      sync.Mutex
	closed  bool
	bursts  bool // what is being given looks like a burst
	topics  map[string]*outTopic
	recent  *outTopic // of the last record
	links   map[wire.NodeID]*link
	lanes   []*lane       // with something buffered, for tend; others are dropped as it passes
	tendsAt time.Duration // when it does so next, 0 if that is not settled
	used    int64         // bytes of records without outcome
	freed   chan struct{} // not nil while somebody waits for room

	flushing int           // calls of Flush that wait: nothing lingers meanwhile
	emptied  chan struct{} // not nil while somebody waits for used == 0, all callbacks called

	producer   wire.ProducerID // the id fetched last
	epoch      int16
	doubtful   bool // the metadata is to be refreshed
	refreshing bool
	futile     int           // refreshes in a row that helped nothing
	supplying  bool          // a producer id is being fetched
	supplyErr  error         // why the last attempt to fetch one failed
	refreshAt  time.Duration // a batch begun after this triggers a refresh

	direct     bool // a lone Produce may carry its request to the answer, which comes within DeliveryTimeout or is given up
	enough     int  // bytes; see the constant
	waiters    sync.Pool
	finished   []*batch // with outcome, callbacks not yet called
	delivering bool     // somebody is calling them
	spare      spare
}

// An outTopic is a topic as this producer knows it.
type outTopic struct {
	name       string
	id         wire.TopicID
	batchBytes int     // bound of batches of more than one record; falls when one was too large
	lanes      []*lane // by partition
	routing    int32   // lanes over which keys are hashed; see maybeReroute
	sticky     sticky
}

// NewProducer returns a producer.
func (c *Client) NewProducer(o ProducerOptions) (*Producer, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	p := &Producer{c: c, o: o, conns: newConns(c), wake: make(chan struct{}, 1), producer: wire.NoProducer,
		topics: map[string]*outTopic{}, links: map[wire.NodeID]*link{}}
	p.enough = int(min(enough, o.BufferBytes/4))
	p.direct = o.Linger == 0 && o.DeliveryTimeout >= c.o.RequestTimeout
	p.refreshAt = c.now() + c.o.MetadataMaxAge
	p.waiters.New = newWaiter
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	if err := c.adopt(p); err != nil {
		return nil, err
	}
	p.loops.Add(1)
	go p.tend()
	return p, nil
}

// Produce sends one record and waits for its result.
//
// If ctx ends first, the record may still be sent, and the error wraps
// ErrIndefinite unless the record was never buffered.
func (p *Producer) Produce(ctx context.Context, r Record) (Ack, error) {
	w := p.waiters.Get().(*waiter)
	f, alone, err := p.accept(ctx, &r, w.done, acceptDirect)
	if err != nil {
		p.waiters.Put(w)
		return Ack{Topic: r.Topic, Partition: r.Partition, Offset: -1}, err
	}
	if alone {
		f.direct(ctx)
	} else {
		f.carry()
	}
	select {
	case <-w.called:
	default:
		select {
		case <-w.called:
		case <-ctx.Done(): // w is left to its callback
			return Ack{Topic: r.Topic, Partition: r.Partition, Offset: -1}, fmt.Errorf("%w: %w", ErrIndefinite, withCause(ctx.Err(), p.LastError()))
		}
	}
	ack, err := w.ack, w.err
	p.waiters.Put(w)
	return ack, err
}

// A waiter carries an outcome to a Produce that waits.
type waiter struct {
	called chan struct{} // capacity 1
	done   func(Ack, error)
	ack    Ack
	err    error
}

func newWaiter() any {
	w := &waiter{called: make(chan struct{}, 1)}
	w.done = func(a Ack, err error) {
		w.ack, w.err = a, err
		w.called <- struct{}{}
	}
	return w
}

// ProduceAsync buffers a record, waiting while the buffer is full. An error
// means that it was not accepted. Otherwise done, if not nil, is called exactly
// once with the result, in order for the records of one partition.
//
// Callbacks run one at a time, never inside ProduceAsync, and must not block.
// They may call TryProduce, but not Produce, Flush or Close of the same producer.
func (p *Producer) ProduceAsync(ctx context.Context, r Record, done func(Ack, error)) error {
	return p.give(ctx, &r, done, acceptWait)
}

// TryProduce is like ProduceAsync, but returns ErrBufferFull instead of waiting
// for buffer space. The first record of a topic still waits for its metadata.
func (p *Producer) TryProduce(ctx context.Context, r Record, done func(Ack, error)) error {
	return p.give(ctx, &r, done, acceptTry)
}

// give gives one record and carries what it is told to.
func (p *Producer) give(ctx context.Context, r *Record, done func(Ack, error), mode acceptMode) error {
	f, _, err := p.accept(ctx, r, done, mode)
	f.carry()
	return err
}

// An Outcome receives the result of rs[from:to] of a ProduceAll call, which
// share a batch. ack belongs to the first of them; the others have consecutive
// offsets, unless ack.Offset is -1.
type Outcome func(from, to int, ack Ack, err error)

// ProduceAll is a cheaper equivalent of calling ProduceAsync for each record.
// done, if not nil, is called once for each run of records that share a batch.
// It returns how many records were accepted, which is all unless there is an
// error. Up to about 512 KiB are encoded before any is sent, so that they share
// a request.
func (p *Producer) ProduceAll(ctx context.Context, rs []Record, done Outcome) (accepted int, err error) {
	return p.acceptAll(ctx, rs, done, acceptWait)
}

// TryProduceAll is like ProduceAll, but returns ErrBufferFull instead of waiting
// for buffer space.
func (p *Producer) TryProduceAll(ctx context.Context, rs []Record, done Outcome) (accepted int, err error) {
	return p.acceptAll(ctx, rs, done, acceptTry)
}

// Flush waits until every buffered record has a result, or ctx ends. Linger is
// suspended meanwhile.
func (p *Producer) Flush(ctx context.Context) error {
	p.mu.Lock()
	if p.used == 0 {
		p.mu.Unlock()
		return nil
	}
	if p.emptied == nil {
		p.emptied = make(chan struct{})
	}
	emptied := p.emptied
	p.flushing++
	for _, k := range p.links {
		k.nudge()
	}
	p.mu.Unlock()

	defer func() {
		p.mu.Lock()
		p.flushing--
		p.mu.Unlock()
	}()
	select {
	case <-emptied:
		return nil
	case <-ctx.Done():
		return withCause(ctx.Err(), p.LastError())
	}
}

// Buffered returns the bytes of records that have no result yet.
func (p *Producer) Buffered() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// Close stops the producer without flushing. Pending records fail with
// ErrClosed, and also ErrIndefinite if they may have been sent. When it returns,
// all callbacks have run and no goroutine remains. It always returns nil.
func (p *Producer) Close() error {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	p.cancel()
	p.conns.close() // what is in flight is answered now
	p.loops.Wait()
	p.bury()
	p.c.disown(p)
	return nil
}
