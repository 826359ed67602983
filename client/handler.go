package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// A Handler processes one record. An error or a panic is a failed attempt. Its
// context ends when Handle stops or the partition is lost; an error returned after
// that does not count, and the record is delivered again.
type Handler func(ctx context.Context, d Delivery) error

// A Delivery is a record handed to a Handler. It shows the original record, also
// in a retry or after a redrive. The handler may keep its bytes but not change them.
type Delivery struct {
	Topic      string
	Partition  int32
	Offset     wire.Offset
	Time       int64 // milliseconds since the Unix epoch
	Key, Value []byte
	Headers    []wire.Header

	Attempt  int  // from 1
	Redrives int  // how often it came back from the dead-letter topic
	Edited   bool // a redrive has corrected Value; see RedriveOptions.Edit

	// For Emit: its place in a call of a handler.
	index  uint16
	call   uint32
	outbox *outbox
}

// A RetryMode says where a failed record waits.
type RetryMode uint8

const (
	// RetryInPlace holds up the record's partition, which keeps its order.
	RetryInPlace RetryMode = iota
	// RetryDelayed sends the record through the group's retry topic by delayed
	// delivery. Nothing waits for it, so later records of its key overtake it.
	RetryDelayed
	// RetryOrdered moves the record, and later ones with its key, to the retry
	// topic. They keep their order there while other keys flow.
	RetryOrdered
)

// A RetryPolicy says what follows a failed attempt. The zero value moves the
// record to the group's dead-letter topic at once.
type RetryPolicy struct {
	Mode RetryMode
	// Delays holds the wait before each retry. After the last one has failed the
	// record becomes a dead letter.
	Delays []time.Duration
	// Forever repeats the last delay instead. Permanent errors still make dead letters.
	Forever bool
}

// isLastRetry reports whether an attempt is the last of several.
func (p *RetryPolicy) isLastRetry(attempt int) bool {
	return attempt > 1 && attempt > len(p.Delays) && !p.Forever
}

// delay returns the wait after a failed attempt, or false if it was the last.
func (p *RetryPolicy) delay(attempt int, err error) (time.Duration, bool) {
	if _, permanent := errors.AsType[permanentError](err); permanent || attempt > len(p.Delays) && !p.Forever {
		return 0, false
	}
	return p.Delays[min(attempt, len(p.Delays))-1], true
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

// Permanent marks an error that no retry can fix, so that the record becomes a
// dead letter at once. Permanent(nil) is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

// A Failure describes a failed attempt and what follows it.
type Failure struct {
	Delivery
	Err        error
	DeadLetter bool          // it was the last attempt
	RetryAfter time.Duration // otherwise
}

// HandlerOptions configure Handle and HandleBatch.
type HandlerOptions struct {
	// GroupOptions select the records. Handle commits by itself. In a consumer group
	// it reads committed transactions only; on a queue, share.isolation.level decides.
	// The group cannot be Temporary.
	GroupOptions

	Retry RetryPolicy

	// Workers is how many calls of the handler run at once; 0 is 1. Records of one
	// partition with the same key are handled in order. Null keys have no order.
	Workers int

	// Timeout, if set, ends the context of each attempt.
	Timeout time.Duration

	// OnFailure reports every failed attempt, for logs and metrics. It must not block.
	OnFailure func(Failure)

	// MaxBatch is the most records in a call of a BatchHandler: up to 10,000, and 100 if it is 0.
	MaxBatch int
}

func (o *HandlerOptions) fill() error {
	orDefault(&o.Workers, 1)
	o.Retry.Delays = slices.Clone(o.Retry.Delays)
	switch {
	case o.Workers < 0 || o.Timeout < 0 || o.Retry.Mode > RetryOrdered:
		return errors.New("client: a handler's Workers, Timeout or retry mode is out of range")
	case o.MaxBatch < 1 || o.MaxBatch > maxMaxBatch:
		return fmt.Errorf("client: a handler's MaxBatch must be between 1 and %d", maxMaxBatch)
	case slices.ContainsFunc(o.Retry.Delays, func(d time.Duration) bool { return d < 0 || d > wire.MaxDelay }):
		return wire.Errorf(wire.CodeInvalidRequest, "retry delays must be between 0 and %s", units.FormatDuration(wire.MaxDelay))
	case o.Retry.Forever && len(o.Retry.Delays) == 0:
		return errors.New("client: retrying forever needs a delay")
	case o.Consumer.Filter != nil: // a changed filter would drop the pending retries
		return errors.New("client: a handler cannot use Consumer.Filter; return nil for the records to skip")
	case o.Temporary || o.ManualCommit:
		return errors.New("client: a handler cannot use Temporary or ManualCommit")
	case slices.ContainsFunc(o.Topics, func(t string) bool { return wire.IsRetryTopic(t) || t == wire.DeadLetterTopic(o.Group) }):
		return wire.Errorf(wire.CodeInvalidRequest, "a handler cannot subscribe to a retry topic or to its own dead letters")
	}
	return o.GroupOptions.fill()
}

// Handle joins a consumer group and calls h for each record, at least once. It
// creates the group's retry and dead-letter topics. A record moves to one of them
// in the same transaction that commits its offset, so it is neither lost nor moved
// twice, and no commit passes an unfinished record.
//
// Handle returns ctx's error after running handlers have returned and finished
// records are committed. With Range.To it returns nil once the range and all
// pending retries are done.
//
// If the group is a queue (see Operator.IsQueue), Handle is one of its workers. It accepts
// a record when h returns nil, rejects it after a Permanent error, and otherwise releases it.
// It renews the record's lock until Timeout, which defaults to ProcessTimeout, and ends h's
// context if the lock is lost. The queue's settings decide on the start, order, retries and
// isolation. So the only other options are Topics, Pattern, Workers, OnFailure, a Range.To
// of End, and Consumer.ReadCommitted or ReadUncommitted if the queue agrees; any other is an error.
func (c *Client) Handle(ctx context.Context, o HandlerOptions, h Handler) error {
	if h == nil {
		return errNilHandler
	}
	if o.MaxBatch > 1 {
		return errors.New("client: MaxBatch needs HandleBatch")
	}
	o.MaxBatch = 1
	return handling{c, o, c.tracing.handler(h).asBatch}.join(ctx)
}

// A handling is one call of Handle or HandleBatch.
type handling struct {
	c       *Client
	o       HandlerOptions
	handler BatchHandler // it returns an outcome for each record
}

// A group's retries are written in transactions, and its handlers read them with the same consumer.
var errUncommittedHandler error = wire.Errorf(wire.CodeInvalidRequest, "a handler in a consumer group reads only committed records")

// join works in the group as a consumer group, and else as a queue.
func (h handling) join(ctx context.Context) error {
	given := h.o
	if err := h.o.fill(); err != nil {
		return err
	}
	c, o := h.c, h.o
	refusal := errUncommittedHandler
	if !o.Consumer.ReadUncommitted {
		d, err := newDispatcher(ctx, h)
		if err != nil {
			return err
		}
		refusal = cmp.Or(d.run(), d.g.Close())
		if !errors.Is(refusal, wire.CodeInconsistentProtocol) {
			return refusal
		}
	}
	queue, err := c.describeQueue(ctx, o.Group) // only now, so that consumer groups never depend on it
	if !queue.IsQueue {
		return cmp.Or(err, refusal)
	}
	if err := given.checkForQueue(queue.Rules); err != nil {
		return err
	}
	member := &queueMember{c: c, o: o.GroupOptions}
	return member.work(ctx, o, queue.Rules, h.handler)
}

func (h Handler) asBatch(ctx context.Context, batch []Delivery) []error {
	return []error{h(ctx, batch[0])}
}

// attempt calls the handler and then done, however the handler ends. h must return an outcome for each
// record. emitted is nil or parallel to batch, and has records only for successes.
func (h BatchHandler) attempt(ctx context.Context, batch []Delivery, timeout time.Duration, done func(outcomes []error, emitted [][]Record)) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	var outcomes []error
	box := openOutbox(batch)
	defer func() {
		if p := recover(); p != nil {
			outcomes = failAll(batch, fmt.Errorf("panic: %v", p))
		} else if outcomes == nil {
			outcomes = failAll(batch, errHandlerExited)
		}
		done(outcomes, box.close(ctx, outcomes))
	}()
	outcomes = h(ctx, batch)
}

func failAll(batch []Delivery, err error) []error { return slices.Repeat([]error{err}, len(batch)) }

var (
	errNilHandler    = errors.New("client: the handler is nil")
	errHandlerExited = errors.New("the handler's goroutine exited")
)
