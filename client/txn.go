package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

// Every error of a TxnProducer's methods wraps exactly one of these, which says
// what to do next, and its cause.
var (
	// ErrTxnRetry says that a Commit, Abort or Flush has not finished. Call it again.
	ErrTxnRetry = errors.New("retry the call")
	// ErrTxnAbort says that the transaction cannot commit. Call Abort; the
	// producer can then begin another.
	ErrTxnAbort = errors.New("only an abort is possible")
	// ErrTxnFatal says that the producer is fenced, closed or denied. Stop and Close it.
	ErrTxnFatal = errors.New("stop the producer")
	// ErrTxnMisuse says that the call was out of order, such as Commit without
	// Begin. It changed nothing.
	ErrTxnMisuse = errors.New("the call changed nothing")
)

// TxnOptions configure a TxnProducer. The zero value selects the defaults.
type TxnOptions struct {
	// Timeout is how long after its first write the coordinator aborts a
	// transaction. It is also how long a crashed producer can hold
	// consumers back. 0 is 1 minute; the limit is the brokers' txn-max-timeout.
	Timeout time.Duration

	// Producer configures batching. It must be idempotent, with AcksAll.
	Producer ProducerOptions
}

type txnPhase uint8

const (
	txnIdle txnPhase = iota
	txnOpen
	txnCommitting // the request may have reached the coordinator
	txnAborting
)

func (p txnPhase) String() string {
	return [...]string{"no transaction is open", "a transaction is open", "a Commit is unfinished", "an Abort is unfinished"}[p]
}

// A TxnProducer writes records and group offsets in transactions, one at a time:
// consumers see all of a transaction or nothing of it. Its methods
// may be called from any goroutine, but not from its callbacks.
type TxnProducer struct {
	c *Client
	o TxnOptions

	ctx     context.Context // ends, with the cause, when the producer must stop
	stop    context.CancelCauseFunc
	written atomic.Bool  // the open transaction may have reached a broker
	effects atomic.Int64 // its writes, less the cancellations that found nothing

	mu       sync.RWMutex // writes to a transaction share it; Begin, Commit and Abort hold it
	phase    txnPhase
	identity wire.TxnProducer
	p        *Producer
	hooks    []func(committed bool) // for the end of the open transaction
	hooksMu  sync.Mutex             // guards hooks while mu is shared
}

// NewTxnProducer claims the transactional id: it fences the previous producer
// with that id and aborts the transaction it left open. Give each instance of a
// program its own id, and keep it across restarts.
func (c *Client) NewTxnProducer(ctx context.Context, id string, o TxnOptions) (*TxnProducer, error) {
	orDefault(&o.Timeout, time.Minute)
	if err := cmp.Or(wire.CheckTxnID(id), o.Producer.fill()); err != nil {
		return nil, err
	}
	if o.Producer.Acks != AcksAll || o.Producer.NotIdempotent {
		return nil, wire.Errorf(wire.CodeInvalidRequest, "transactions need an idempotent producer with acks from all replicas")
	}
	if o.Timeout < time.Millisecond || o.Timeout.Milliseconds() > math.MaxUint32 {
		return nil, wire.Errorf(wire.CodeInvalidTxnTimeout, "transaction timeout %v is out of range", o.Timeout)
	}
	o.Producer.txnID = id
	t := &TxnProducer{c: c, o: o, identity: wire.TxnProducer{TxnID: id, ID: wire.NoProducer, Epoch: -1}}
	t.ctx, t.stop = context.WithCancelCause(c.ctx)
	err := t.init(ctx)
	if err == nil {
		err = t.newProducer()
	}
	if err == nil {
		err = c.adopt(t)
		context.AfterFunc(t.ctx, func() { c.disown(t) })
	}
	if err != nil {
		t.stop(err)
		return nil, fmt.Errorf("claim transactional id %q: %w", id, err)
	}
	return t, nil
}

// newProducer replaces t.p. Stopping t closes it, which ends the calls that wait in it.
func (t *TxnProducer) newProducer() error {
	p, err := t.c.NewProducer(t.o.Producer)
	if err == nil {
		unwatch := context.AfterFunc(t.ctx, p.Discard)
		context.AfterFunc(p.ctx, func() { unwatch() })
		t.p = p
	}
	return err
}

func (t *TxnProducer) init(ctx context.Context) error {
	req := wire.InitTxnRequest{Producer: t.identity, Instance: newRequest(), TimeoutMillis: uint32(t.o.Timeout.Milliseconds())}
	var resp wire.InitTxnResponse
	err := t.ask(ctx, wire.TxnCoordinator, t.identity.TxnID, &req, &resp)
	if err == nil {
		t.identity = resp.Producer
	}
	return err
}

func (t *TxnProducer) ask(ctx context.Context, kind wire.CoordinatorKind, key string, req, resp wire.Message) error {
	ctx, cancel := t.c.bounded(ctx)
	defer cancel()
	defer context.AfterFunc(t.ctx, cancel)()
	return t.c.coordinators.ask(ctx, kind, key, req, resp)
}

// advise wraps cause with the action to take, unless the producer must stop.
func (t *TxnProducer) advise(action, cause error) error {
	if action == ErrTxnFatal || errors.Is(cause, ErrClosed) {
		t.stop(cause)
	}
	if t.ctx.Err() != nil {
		if action, cause = ErrTxnFatal, context.Cause(t.ctx); cause == context.Canceled {
			cause = ErrClosed
		}
	}
	return fmt.Errorf("transaction %q: %w; %w", t.o.Producer.txnID, cause, action)
}

// expect returns an error unless the producer is usable and in one of the phases.
func (t *TxnProducer) expect(phases ...txnPhase) error {
	for _, p := range phases {
		if t.phase == p && t.ctx.Err() == nil {
			return nil
		}
	}
	return t.advise(ErrTxnMisuse, wire.Errorf(wire.CodeInvalidTxnState, "%v", t.phase))
}

// Begin starts a transaction. It sends nothing.
func (t *TxnProducer) Begin() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.expect(txnIdle); err != nil {
		return err
	}
	t.phase = txnOpen
	t.written.Store(false)
	t.effects.Store(0)
	t.p.sender.BeginTxn(t.identity)
	return nil
}

// onEnd has f called when the open transaction ends.
func (t *TxnProducer) onEnd(f func(committed bool)) error {
	t.mu.RLock() // it must not wait for a slow write
	defer t.mu.RUnlock()
	err := t.expect(txnOpen)
	if err == nil {
		t.hooksMu.Lock()
		defer t.hooksMu.Unlock()
		t.hooks = append(t.hooks, f)
	}
	return err
}

// write runs f as part of the open transaction, which cannot commit if f fails.
func (t *TxnProducer) write(f func() error) error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if err := t.expect(txnOpen); err != nil {
		return err
	}
	if t.p.sender.TxnError() == nil {
		t.written.Store(true)
		t.effects.Add(1)
		err := f()
		if err == nil {
			return nil
		}
		t.p.sender.FailTxn(err)
	}
	return t.failure()
}

// failure returns why the open transaction cannot commit. A partition also says
// FENCED_PRODUCER after a time-out; only the coordinator, asked by Abort, knows.
func (t *TxnProducer) failure() error {
	if err := t.p.sender.TxnError(); err != nil {
		return t.advise(ErrTxnAbort, err)
	}
	return nil
}

// Produce is Producer.Produce within the open transaction.
func (t *TxnProducer) Produce(ctx context.Context, r Record) (Ack, error) {
	ack := Ack{Topic: r.Topic, Partition: r.Partition, Offset: -1}
	err := t.write(func() (err error) {
		ack, err = t.p.Produce(ctx, r)
		return err
	})
	return ack, err
}

// ProduceAsync is Producer.ProduceAsync within the open transaction. done may be
// nil, since Commit fails if any record does.
func (t *TxnProducer) ProduceAsync(ctx context.Context, r Record, done func(Ack, error)) error {
	return t.write(func() error { return t.p.ProduceAsync(ctx, r, done) })
}

// ProduceAll is Producer.ProduceAll within the open transaction.
func (t *TxnProducer) ProduceAll(ctx context.Context, rs []Record, done Outcome) (accepted int, err error) {
	if len(rs) == 0 {
		return 0, nil
	}
	err = t.write(func() (err error) {
		accepted, err = t.p.ProduceAll(ctx, rs, done)
		return err
	})
	return accepted, err
}

// sendOffsets makes a group's offsets part of the open transaction.
func (t *TxnProducer) sendOffsets(ctx context.Context, m wire.GroupMember, offsets []wire.GroupOffset) error {
	return t.write(func() error {
		req := wire.TxnOffsetCommitRequest{Producer: t.identity, Member: m, Offsets: offsets, Order: t.c.coordinators.nextCommit()}
		return t.ask(ctx, wire.GroupCoordinator, m.Group, &req, new(wire.TxnOffsetCommitResponse))
	})
}

// Flush waits until the brokers have every record of the open transaction.
func (t *TxnProducer) Flush(ctx context.Context) error {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if err := t.expect(txnOpen); err != nil {
		return err
	}
	return t.flush(ctx)
}

func (t *TxnProducer) flush(ctx context.Context) error {
	if t.p.sender.TxnError() == nil {
		if err := t.p.Flush(ctx); err != nil {
			return t.advise(ErrTxnRetry, err)
		}
	}
	return t.failure()
}

// Commit flushes the open transaction and commits it. When it returns nil the
// decision is replicated, and the records become visible moments later.
func (t *TxnProducer) Commit(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.expect(txnOpen, txnCommitting); err != nil {
		return err
	}
	if err := t.flush(ctx); err != nil {
		return err
	}
	t.phase = txnCommitting
	// A cancellation that finds nothing may or may not open the transaction at its coordinator.
	// Only an abort is valid in both cases, and without effects it equals a commit.
	err := t.end(ctx, t.effects.Load() > 0)
	if code := wire.CodeOf(err); code == wire.CodeTxnAborted || code == wire.CodeInvalidTxnState {
		t.phase = txnOpen
		t.p.sender.FailTxn(err)
		return t.failure()
	}
	return t.ended(true, err)
}

// Abort discards the open transaction. Records that are not acknowledged yet
// fail with ErrClosed.
func (t *TxnProducer) Abort(ctx context.Context) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err := t.expect(txnOpen, txnAborting); err != nil {
		return err
	}
	t.phase = txnAborting
	if t.p.Buffered() > 0 || t.p.sender.TxnError() != nil {
		t.p.Discard()
		if err := t.newProducer(); err != nil {
			return t.advise(ErrTxnFatal, err)
		}
	}
	return t.ended(false, t.end(ctx, false))
}

func (t *TxnProducer) end(ctx context.Context, commit bool) error {
	if !t.written.Load() {
		return nil
	}
	var resp wire.EndTxnResponse
	err := t.ask(ctx, wire.TxnCoordinator, t.identity.TxnID, &wire.EndTxnRequest{Producer: t.identity, Commit: commit}, &resp)
	if !commit && wire.CodeOf(err) == wire.CodeUnknownTxn { // the id expired while it was idle
		return t.init(ctx)
	}
	if err != nil {
		return err
	}
	if resp.Next == t.identity {
		t.stop(wire.Errorf(wire.CodeFencedProducer, "another producer has taken over the transactional id"))
	}
	t.identity = resp.Next
	return nil
}

// ended takes the result of a request to end the transaction.
func (t *TxnProducer) ended(committed bool, err error) error {
	switch {
	case err == nil:
	case retry.Judge(err).Again:
		return t.advise(ErrTxnRetry, err)
	default:
		return t.advise(ErrTxnFatal, err)
	}
	t.phase = txnIdle
	for _, f := range t.hooks {
		f(committed)
	}
	t.hooks = nil
	return nil
}

// Transact runs f in a transaction. It commits if f returns nil, retrying until
// ctx ends. If f or the commit fails it aborts and returns that error, after which
// the producer is ready for another transaction. The exceptions are ErrTxnFatal,
// and ErrTxnRetry when ctx ended with the outcome unknown.
func (t *TxnProducer) Transact(ctx context.Context, f func() error) error {
	if err := t.Begin(); err != nil {
		return err
	}
	err := f()
	if err == nil {
		if err = retryTxn(ctx, t.Commit); err == nil {
			return nil
		}
	}
	ended := ctx.Err()
	if ended != nil { // an abort still spares consumers the wait for the time-out
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
	}
	switch abortErr := retryTxn(ctx, t.Abort); {
	case errors.Is(abortErr, ErrTxnMisuse): // the commit is under way, or f has ended the transaction
	case abortErr != nil:
		return abortErr
	case errors.Is(err, ErrTxnRetry):
		return t.advise(ErrTxnAbort, cmp.Or(ended, context.Canceled))
	}
	return err
}

func retryTxn(ctx context.Context, call func(context.Context) error) error {
	for {
		if err := call(ctx); !errors.Is(err, ErrTxnRetry) || ctx.Err() != nil {
			return err
		}
	}
}

// Close ends the producer without contacting the cluster. An open transaction
// stays open until its time-out or the next NewTxnProducer with its id; call
// Abort first to avoid that. Close returns an error if it leaves a transaction that has
// writes, and is neither committed nor aborted.
func (t *TxnProducer) Close() error {
	t.stop(ErrClosed)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.p.Discard()
	switch {
	case t.phase == txnCommitting:
		return fmt.Errorf("transaction %q: closed during its Commit: %w", t.o.Producer.txnID, ErrIndefinite)
	case t.phase == txnOpen && t.written.Load():
		return fmt.Errorf("transaction %q: %w without a Commit, so its writes are discarded", t.o.Producer.txnID, ErrClosed)
	}
	return nil
}
