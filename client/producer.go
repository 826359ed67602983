package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/sender"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/wire"
)

// Acks selects when a record counts as acknowledged.
type Acks uint8

const (
	AcksAll    Acks = iota // every in-sync replica has the record, under the topic's flush mode
	AcksLeader             // the leader has it, under the topic's flush mode
	AcksNone               // there is no acknowledgement, and records may be lost unnoticed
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

	// Partitioner maps keys to partitions; nil is PartitionOf.
	Partitioner Partitioner

	// BatchBytes is the uncompressed size at which a batch is full. A larger record
	// gets its own batch. A batch above the topic's max.batch.bytes is split and
	// resent, and later batches stay smaller; only a single oversized record fails,
	// with TOO_LARGE. 0 is 128 KiB.
	BatchBytes int

	// Linger is how long a batch waits for more records, in whole milliseconds. At
	// 0, records are sent at once if no request to their broker is in flight, and
	// otherwise wait up to 2 ms for its response, so batches grow with the load.
	Linger time.Duration

	// BufferBytes bounds the records not yet acknowledged. 0 is 64 MiB. Only while backlog.bytes or
	// a quota of stored bytes holds a topic up may other topics exceed it, by up to half, so that they go on.
	BufferBytes int64

	// InFlight bounds the batches in flight of one partition, 1 to 5, and
	// the requests in flight to one broker. 0 is 5.
	InFlight int

	// DeliveryTimeout bounds the time from the produce call to the record's result.
	// 0 is 2 minutes.
	DeliveryTimeout time.Duration

	txnID string // set in the producer of a TxnProducer
}

func (o *ProducerOptions) fill() error {
	orDefault(&o.BatchBytes, 128<<10)
	orDefault(&o.BufferBytes, 64<<20)
	orDefault(&o.InFlight, sender.MaxInFlight)
	orDefault(&o.DeliveryTimeout, 2*time.Minute)
	o.NotIdempotent = o.NotIdempotent || o.Acks == AcksNone
	switch {
	case o.Acks > AcksNone:
		return fmt.Errorf("client: acks %d", o.Acks)
	case !o.Codec.Known():
		return fmt.Errorf("client: %v is not known", o.Codec)
	case o.InFlight < 1 || o.InFlight > sender.MaxInFlight:
		return fmt.Errorf("client: %d batches in flight, want 1 to %d", o.InFlight, sender.MaxInFlight)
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
	Epoch     wire.Epoch  // the leader epoch of the acknowledgement; 0 with Offset -1
	Offset    wire.Offset // -1 with AcksNone, on failure, or if the broker no longer knows
	Time      int64       // append time, ms since the epoch; 0 with Offset -1
	Repeat    bool        // the topic's dedup.header has found the record stored already, and Offset stays empty
}

// A Producer sends records to any number of topics. Records of one partition are
// stored in the order they were produced, through all retries; only one that
// failed with ErrIndefinite may appear later. It is safe for concurrent use.
type Producer struct {
	c      *Client
	o      ProducerOptions
	sender *sender.Sender

	// ProduceAt and Schedule bypass the sender.
	ctx         context.Context // ends with Close
	cancel      context.CancelFunc
	appenders   appenders
	delayTopics syncmap.Map  // topic name to when Schedule last fetched its metadata
	delayPeriod atomic.Int64 // the evictInterval in which that was last cleared
}

// NewProducer returns a producer with its own connections. Call Close when done, and check
// its error.
func (c *Client) NewProducer(o ProducerOptions) (*Producer, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	p := &Producer{c: c, o: o, sender: newSender(c, o)}
	p.ctx, p.cancel = context.WithCancel(c.ctx)
	if err := c.adopt(p); err != nil {
		p.Close()
		return nil, err
	}
	return p, nil
}

// Produce sends one record and waits for its result.
//
// If ctx ends first, the record may still be sent, and the error wraps
// ErrIndefinite unless the record was never buffered.
func (p *Producer) Produce(ctx context.Context, r Record) (Ack, error) {
	r.Headers = withTrace(r.Headers, p.c.tracing.headers(ctx))
	ack, pending, err := p.sender.Produce(ctx, r.internal())
	if pending {
		err = fmt.Errorf("%w: %w", ErrIndefinite, err)
	}
	return Ack(ack), err
}

// ProduceAsync buffers a record, waiting while the buffer is full. An error
// means that it was not accepted. Otherwise done, if not nil, is called exactly
// once with the result, in order for the records of one partition. If done is nil,
// the next Flush or Close reports a failure.
//
// Callbacks run one at a time, never inside ProduceAsync, and must not block.
// They may call TryProduce, but not Produce, Flush or Close of the same producer.
func (p *Producer) ProduceAsync(ctx context.Context, r Record, done func(Ack, error)) error {
	r.Headers = withTrace(r.Headers, p.c.tracing.headers(ctx))
	return p.sender.Enqueue(ctx, r.internal(), callback(done).internal(), true)
}

// TryProduce is like ProduceAsync, but returns ErrBufferFull instead of waiting
// for buffer space. The first record of a topic still waits for its metadata.
func (p *Producer) TryProduce(ctx context.Context, r Record, done func(Ack, error)) error {
	r.Headers = withTrace(r.Headers, p.c.tracing.headers(ctx))
	return p.sender.Enqueue(ctx, r.internal(), callback(done).internal(), false)
}

// An Outcome receives the result of rs[from:to] of a ProduceAll call, which
// share a batch. ack belongs to the first of them; the others have consecutive
// offsets, unless ack.Offset is -1. ack.Repeat holds for all of them.
type Outcome func(from, to int, ack Ack, err error)

// ProduceAll is a cheaper equivalent of calling ProduceAsync for each record.
// done, if not nil, is called once for each run of records that share a batch.
// It returns how many records were accepted, which is all unless there is an
// error. Up to about 512 KiB are encoded before any is sent, so that they share
// a request.
func (p *Producer) ProduceAll(ctx context.Context, rs []Record, done Outcome) (accepted int, err error) {
	return p.sender.EnqueueAll(ctx, internalRecords(p.c.tracing.records(ctx, rs)), runCallback(done).internal(), true)
}

// TryProduceAll is like ProduceAll, but returns ErrBufferFull instead of waiting
// for buffer space.
func (p *Producer) TryProduceAll(ctx context.Context, rs []Record, done Outcome) (accepted int, err error) {
	return p.sender.EnqueueAll(ctx, internalRecords(p.c.tracing.records(ctx, rs)), runCallback(done).internal(), false)
}

// Flush waits until every buffered record has a result, or ctx ends. Linger is
// suspended meanwhile. It also fails if records without a callback have failed since the last Flush.
func (p *Producer) Flush(ctx context.Context) error {
	if err := p.sender.Flush(ctx); err != nil || p.transactional() {
		return err
	}
	return p.takeFailures()
}

// transactional reports whether p belongs to a TxnProducer, which reports its failures itself.
func (p *Producer) transactional() bool { return p.o.txnID != "" }

func (p *Producer) takeFailures() error {
	n, err := p.sender.TakeFailures()
	if n == 0 {
		return nil
	}
	return fmt.Errorf("%d accepted records were not acknowledged: %w", n, err)
}

// Buffered returns the bytes of records that have no result yet.
func (p *Producer) Buffered() int64 {
	return p.sender.Buffered()
}

// LastError returns why buffered records are not being delivered, or nil if
// nothing delays them. The producer keeps retrying until DeliveryTimeout.
func (p *Producer) LastError() error {
	return p.sender.LastError()
}

// Close refuses further records, sends the buffered ones for up to Options.RequestTimeout,
// and then is like Discard. To wait longer, call Flush first.
//
// It returns an error if a record failed meanwhile or was given up, or one without a callback
// has failed since the last Flush. That wraps ErrIndefinite if any of them may be in the log.
func (p *Producer) Close() error {
	if p.transactional() { // only a commit makes its records count
		p.Discard()
		return nil
	}
	ctx, cancel := p.c.bounded(context.Background())
	defer cancel()
	unfinished := p.sender.Drain(ctx)
	p.Discard()
	err := p.takeFailures()
	if err != nil && unfinished != nil {
		return fmt.Errorf("%w; Close gave up: %w", err, unfinished)
	}
	return err
}

// Discard stops the producer at once. Pending records fail with ErrClosed, and also
// ErrIndefinite if they may have been sent. When it returns, all callbacks have run and
// no goroutine remains.
func (p *Producer) Discard() {
	p.cancel()
	p.sender.Close()
	p.c.disown(p)
}
