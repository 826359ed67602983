package sender

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A batch holds records of one partition until their callbacks have run. It is built
// once: a retry sends the same bytes, so the broker recognizes a duplicate.
type batch struct {
	queue     *queue
	state     batchState
	callbacks callbacks
	count     int32
	cost      int64         // charged to the buffer
	created   time.Duration // when its first record was accepted

	builder   *wire.Builder
	buf       *mem.Buf // nil until it is built
	oversized bool     // it has one record above BatchBytes, and a builder that is not reused
	encoding  bool     // a run is adding records while mu is unlocked; it must not be sent or freed
	skipped   bool     // a link passed over it meanwhile, so endRun must dispatch it

	routing int32 // partitions over which its keys were hashed; 0: none were
	fenced  bool  // refused with STALE_ROUTING as the oldest of its queue

	numbered  bool  // seq is assigned, and later batches depend on it
	seq       int32 // of the first record
	attempts  int
	inDoubt   bool  // an attempt may have been appended
	abandoned bool  // it timed out in flight, and its callbacks were detached
	err       error // of the last failed attempt

	// From the acknowledgement.
	base       wire.Offset // -1: unknown
	appendTime int64
	epoch      wire.Epoch
	repeats    []int32
}

type batchState uint8

const (
	filling  batchState = iota // open for records; only the last of a queue
	ready                      // to be sent, or sent again
	inFlight                   // part of a request
	acked                      // final
	failed                     // final
)

// fits reports whether a record of cost n can join a batch that is not empty.
func (b *batch) fits(n int64) bool {
	return int64(b.builder.Len())+n <= int64(b.queue.topic.batchBytes)
}

// bytes returns the size of the batch, uncompressed until it is built.
func (b *batch) bytes() int {
	if b.buf != nil {
		return len(b.buf.B)
	}
	return b.builder.Len()
}

// unshare must precede a change of the built bytes, which a failed connection may still be
// sending.
func (b *batch) unshare(pool *mem.Pool) {
	if !b.buf.Shared() {
		return
	}
	c := pool.Get(len(b.buf.B))
	copy(c.B, b.buf.B)
	b.buf.Release()
	b.buf = c
}

// ResultError returns the error of a produce result, or nil.
func ResultError(r *wire.ProduceResult) error {
	if r.Code == wire.CodeOK {
		return nil
	}
	return &wire.Error{Code: r.Code, Message: r.Message, RetryAfter: time.Duration(r.RetryAfterMillis) * time.Millisecond}
}

func (b *batch) setResult(r *wire.ProduceResult) error {
	if r.Code == wire.CodeOK && r.Base >= 0 {
		b.base, b.appendTime, b.epoch = r.Base, r.AppendTime, r.Epoch
		b.repeats = slices.Clone(r.Repeats)
	}
	return ResultError(r)
}

// outcome returns what the callbacks of a finished batch get.
func (b *batch) outcome(newError func(Failure) error) (ack Ack, err error) {
	ack = Ack{Topic: b.queue.topic.name, Partition: b.queue.id.Partition, Offset: -1}
	if b.state == failed {
		err = newError(Failure{Topic: ack.Topic, Partition: ack.Partition, Attempts: b.attempts, Indefinite: b.inDoubt, Err: b.err})
	} else {
		ack.Offset, ack.Time, ack.Epoch = b.base, b.appendTime, b.epoch
	}
	return ack, err
}
