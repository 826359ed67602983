package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/sender"
	"github.com/teralog/teralog/client/internal/worker"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// No call of a handler starts while this much of what it has emitted is pending.
const (
	maxPendingRecords = 10_000
	maxPendingBytes   = 16 << 20
)

// An emitter stores what the handlers of one call of Handle emit, in a group or a queue. Its
// goroutine starts with the first write. The fields from shared on belong to that goroutine.
type emitter struct {
	c              *Client
	ctx            context.Context // ends with close, or with the client
	cancel         context.CancelFunc
	loop           sync.WaitGroup
	wake           chan struct{}
	records, bytes atomic.Int64 // pending

	mu        sync.Mutex
	running   bool
	inbox     emitterInbox
	interrupt context.CancelFunc // ends a wait for metadata; may be nil

	shared   emitProducer
	solo     emitProducer // for one emission at a time, to find out whose record was refused
	paused   []*emission  // they wait for retry
	retry    <-chan time.Time
	failures int   // retries since the last success
	cause    error // for Client.LastError
}

type emitterInbox struct {
	started, abandoned []*emission
	results            []emitResult
}

// An emitResult is that of e.records[from:to].
type emitResult struct {
	e        *emission
	from, to int
	err      error
}

// An emitProducer is a producer with the emissions that wait for it.
type emitProducer struct {
	*Producer // nil until it is needed
	waiting   []*emission
	sending   int
}

// An emission is the records of one delivery. It implements worker.Write.
//
// They are sent in rounds, with at most one record of a key in each. A producer goes on after a
// batch that it had to fail, so a record sent together with its predecessor could overtake that one's retry.
type emission struct {
	em           *emitter
	records      []Record // not stored yet
	count, bytes int64    // at the start
	done         func(error)
	abandoned    atomic.Bool

	via      *emitProducer // while a round is in flight
	round    int           // it has this many of the first records
	open     int           // of those, the ones without a result
	unstored []Record      // of those, the ones that failed
	err      error         // of one of those, and a refusal if there was one
	alone    bool          // it was in a batch that was refused
}

func newEmitter(c *Client) *emitter {
	em := &emitter{c: c, wake: make(chan struct{}, 1)}
	em.ctx, em.cancel = context.WithCancel(c.ctx)
	return em
}

// close gives up the pending writes. No write may start afterwards.
func (em *emitter) close() {
	em.cancel()
	em.loop.Wait()
}

func (em *emitter) full() bool {
	return em.records.Load() >= maxPendingRecords || em.bytes.Load() >= maxPendingBytes
}

func (em *emitter) prepare(records []Record) *emission {
	e := &emission{em: em, records: records, count: int64(len(records))}
	for i := range records {
		e.bytes += sender.Cost(records[i].internal())
	}
	return e
}

func (e *emission) Start(done func(error)) {
	em := e.em
	e.done = done
	em.records.Add(e.count)
	em.bytes.Add(e.bytes)
	em.mu.Lock()
	em.inbox.started = append(em.inbox.started, e)
	if !em.running {
		em.running = true
		em.loop.Go(em.run)
	}
	em.mu.Unlock()
	task.Signal(em.wake)
}

func (e *emission) Abandon() {
	if e.abandoned.Swap(true) {
		return
	}
	em := e.em
	em.mu.Lock()
	em.inbox.abandoned = append(em.inbox.abandoned, e)
	if em.interrupt != nil {
		em.interrupt()
	}
	em.mu.Unlock()
	task.Signal(em.wake)
}

// Done implements sender.RunCallback.
func (e *emission) Done(from, to int, _ sender.Ack, err error) {
	em := e.em
	em.mu.Lock()
	em.inbox.results = append(em.inbox.results, emitResult{e, from, to, err})
	em.mu.Unlock()
	task.Signal(em.wake)
}

func (em *emitter) run() {
	defer em.c.causes.set(&em.cause, nil)
	defer em.shared.discard()
	defer em.solo.discard()
	var in emitterInbox
	var sending context.Context
	for {
		select {
		case <-em.wake:
		case <-em.retry:
			em.resume()
		case <-em.ctx.Done():
			return
		}
		em.mu.Lock()
		in, em.inbox = em.inbox, emitterInbox{started: in.started[:0], results: in.results[:0]}
		if sending == nil || sending.Err() != nil {
			sending, em.interrupt = context.WithCancel(em.ctx)
		}
		em.mu.Unlock()
		for _, r := range in.results {
			em.takeResult(r)
		}
		em.shared.waiting = append(em.shared.waiting, in.started...)
		em.withdraw(in.abandoned)
		em.sendWaiting(sending)
		clear(in.started)
		clear(in.results)
	}
}

// withdraw keeps the records of abandoned emissions from being written later, when their keys may have
// moved on elsewhere. A producer cannot take records back, so it is replaced, and the others are sent again.
func (em *emitter) withdraw(abandoned []*emission) {
	if len(abandoned) == 0 {
		return
	}
	for _, e := range abandoned {
		if e.via != nil {
			e.via.discard()
		}
	}
	for _, list := range []*[]*emission{&em.paused, &em.shared.waiting, &em.solo.waiting} {
		*list = slices.DeleteFunc(*list, func(e *emission) bool {
			abandoned := e.abandoned.Load()
			if abandoned {
				em.finish(e, worker.ErrAbandoned)
			}
			return abandoned
		})
	}
}

func (p *emitProducer) discard() {
	if p.Producer != nil {
		p.Discard()
		p.Producer = nil
	}
}

func (em *emitter) sendWaiting(ctx context.Context) {
	unavailable := map[string]error{} // so that a topic's metadata fails once, and not for each emission
	for len(em.shared.waiting) > 0 {
		em.send(ctx, &em.shared, popFront(&em.shared.waiting), unavailable)
	}
	for len(em.solo.waiting) > 0 && em.solo.sending == 0 {
		em.send(ctx, &em.solo, popFront(&em.solo.waiting), unavailable)
	}
	if em.cause != nil && em.retry == nil {
		em.c.causes.set(&em.cause, nil)
	}
}

// send starts the next round of e.
func (em *emitter) send(ctx context.Context, p *emitProducer, e *emission, unavailable map[string]error) {
	p.sending++
	e.via, e.round, e.open = p, distinctKeys(e.records), 0
	err := unavailable[e.records[0].Topic]
	if err == nil && p.Producer == nil {
		// The producer retries for as long as it can, since only it does so without duplicates. The emitter bounds its buffer.
		p.Producer, err = em.c.NewProducer(ProducerOptions{DeliveryTimeout: 10 * 365 * 24 * time.Hour, BufferBytes: 1 << 40})
	}
	if err == nil {
		e.open, err = p.sender.EnqueueAll(ctx, internalRecords(e.records[:e.round]), e, false)
	}
	if err != nil {
		if errors.Is(err, wire.CodeUnknownPartition) { // by fresh metadata, so the record is wrong
			err = wire.Errorf(wire.CodeInvalidRequest, "%v", err)
		} else if !isRefusal(err) {
			unavailable[e.records[e.open].Topic] = err
		}
		e.noteFailure(e.open, e.round, err)
	}
	if e.open == 0 {
		em.endRound(e)
	}
}

// distinctKeys returns how many of the first records have different keys.
func distinctKeys(records []Record) int {
	if len(records) == 1 {
		return 1
	}
	type target struct {
		topic string
		key   keyHash
	}
	seen := map[target]bool{}
	for i := range records {
		r := &records[i]
		t := target{r.Topic, hashKey(r.Key)}
		if seen[t] && !r.internal().Keyless() {
			return i
		}
		seen[t] = true
	}
	return len(records)
}

func (e *emission) noteFailure(from, to int, err error) {
	e.unstored = append(e.unstored, e.records[from:to]...)
	if !isRefusal(e.err) {
		e.err = fmt.Errorf("emit to topic %.*q: %w", wire.MaxName, e.records[from].Topic, err)
	}
}

func (em *emitter) takeResult(r emitResult) {
	if r.err != nil {
		r.e.noteFailure(r.from, r.to, r.err)
	}
	if r.e.open -= r.to - r.from; r.e.open == 0 {
		em.endRound(r.e)
	}
}

func (em *emitter) endRound(e *emission) {
	err := e.err
	e.via.sending--
	if e.records = e.records[e.round:]; err != nil {
		e.records = append(e.unstored, e.records...)
	}
	e.via, e.unstored, e.err = nil, nil, nil
	switch {
	case len(e.records) == 0:
		em.failures = 0
		em.finish(e, nil)
	case e.abandoned.Load():
		em.finish(e, worker.ErrAbandoned)
	case err == nil:
		em.enqueue(e)
	case !isRefusal(err):
		em.pause(e, err)
	case !e.alone && mayBeOthers(err):
		e.alone = true
		em.enqueue(e)
	default:
		em.finish(e, err)
	}
}

// isRefusal reports whether a write has failed for a reason that waiting does not remove.
func isRefusal(err error) bool {
	code, ok := errors.AsType[wire.Code](err)
	if !ok || code.Retriable() || errors.Is(err, ErrIndefinite) {
		return false
	}
	switch code { // these concern the producer or its connection, and not the record
	case wire.CodeTopicRecreated, wire.CodeUnauthenticated, wire.CodeInternal,
		wire.CodeUnknownProducer, wire.CodeOutOfOrderSequence, wire.CodeSequenceReused, wire.CodeFencedProducer:
		return false
	}
	return true
}

// mayBeOthers reports whether another delivery's record in the same batch may have caused a refusal.
func mayBeOthers(err error) bool {
	_, batched := errors.AsType[*DeliveryError](err)
	code := wire.CodeOf(err)
	return batched && code != wire.CodeDenied && code != wire.CodeReadOnly && code != wire.CodeTooLarge
}

func (em *emitter) enqueue(e *emission) {
	p := &em.shared
	if e.alone {
		p = &em.solo
	}
	p.waiting = append(p.waiting, e)
}

func (em *emitter) pause(e *emission, err error) {
	em.paused = append(em.paused, e)
	if em.retry == nil {
		em.failures++
		em.retry = time.After(em.c.back.After(em.failures, 0, rand.Float64()))
		em.c.causes.set(&em.cause, err)
		em.c.observer.observe(Sample{Activity: ActivityRetry, Err: err})
	}
}

func (em *emitter) resume() {
	for _, e := range em.paused {
		em.enqueue(e)
	}
	em.paused, em.retry = nil, nil
}

func (em *emitter) finish(e *emission, err error) {
	em.records.Add(-e.count)
	em.bytes.Add(-e.bytes)
	e.done(err)
}
