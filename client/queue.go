package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/client/worker"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// IsQueue reports whether a group is a queue: a share group, or one with share settings that has
// never had members. Client.Handle works on a queue, but a GroupConsumer cannot join it.
// IsQueue needs the right to read the group, and waits for its coordinator until ctx ends.
func (o Operator) IsQueue(ctx context.Context, group string) (bool, error) {
	d, err := o.describeQueue(ctx, group)
	return d.IsQueue, err
}

func (c *Client) describeQueue(ctx context.Context, group string) (d wire.DescribeQueueResponse, err error) {
	if err := wire.CheckGroupName(group); err != nil {
		return d, err
	}
	err = c.coordinators.ask(ctx, wire.GroupCoordinator, group, &wire.DescribeQueueRequest{Group: group}, &d)
	return d, err
}

// checkForQueue refuses the options that a queue would ignore. It needs them without their defaults.
func (o *HandlerOptions) checkForQueue(rules wire.QueueRules) error {
	var why string
	switch {
	case o.Retry.Mode != RetryInPlace || len(o.Retry.Delays) > 0:
		why = "set its share.backoff.ms, share.delivery.count.limit and share.order instead of Retry"
	case o.Range.From != Start() || o.RangeOf != nil:
		why = "set its share.auto.offset.reset instead of Range.From or RangeOf"
	case !o.Range.endless() && o.Range.To != End():
		why = "Range.To can only be End"
	case o.SessionTimeout != 0:
		why = "set its share.record.lock.duration.ms instead of SessionTimeout"
	case o.Consumer.ReadCommitted && !rules.ReadCommitted:
		why = "set its share.isolation.level=read_committed to skip aborted transactions"
	case o.Consumer.ReadUncommitted && rules.ReadCommitted:
		why = "set its share.isolation.level=read_uncommitted to get open and aborted transactions"
	case o.Consumer != ConsumerOptions{ReadCommitted: o.Consumer.ReadCommitted, ReadUncommitted: o.Consumer.ReadUncommitted}:
		why = "of the Consumer options only ReadCommitted and ReadUncommitted apply"
	case o.Strategy != 0 || o.Instance != "" || o.UnorderedGrowth || o.CommitInterval != 0:
		why = "Strategy, Instance, UnorderedGrowth and CommitInterval do not apply"
	case o.OnAssigned != nil || o.OnRevoked != nil || o.OnLost != nil || o.OnReset != nil:
		why = "its workers own no partitions, so OnAssigned, OnRevoked, OnLost and OnReset do not apply"
	default:
		return nil
	}
	return wire.Errorf(wire.CodeInvalidRequest, "group %q is a queue: %s", o.Group, why)
}

// A queueHost is one call of Handle on a queue. It implements worker.BlockingHost.
type queueHost struct {
	c       *Client
	o       HandlerOptions
	handler BatchHandler
	conns   *conns // to the leaders
	member  *queueMember
	emitter *emitter
	stop    context.CancelCauseFunc
	cause   error // see Trouble
}

// work runs h as the member's handler.
func (m *queueMember) work(ctx context.Context, o HandlerOptions, rules wire.QueueRules, h BatchHandler) error {
	c := m.c
	m.id, m.stale, m.views = randomName(), make(chan struct{}, 1), make(chan worker.View)
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	o.Timeout = cmp.Or(o.Timeout, o.ProcessTimeout)
	host := &queueHost{c: c, o: o, handler: h, conns: newConns(c), member: m, stop: stop}
	if err := c.adopt(host); err != nil {
		return err
	}
	defer c.disown(host)
	defer host.Close()
	host.emitter = newEmitter(c)
	defer host.emitter.close()

	var loops sync.WaitGroup
	defer loops.Wait()
	membership, leave := context.WithCancel(c.ctx) // it outlasts ctx, since the last acknowledgements may need new leaders
	defer leave()
	loops.Go(func() { stop(fmt.Errorf("queue %q: %w", o.Group, m.run(membership))) })
	loops.Go(func() { stop(fmt.Errorf("queue %q: %w", o.Group, m.followLeaders(membership))) })
	drain := make(chan struct{})
	if !o.Range.endless() {
		loops.Go(func() {
			if err := m.awaitEnd(membership, rules); err != nil {
				stop(err)
			}
			close(drain)
		})
	}
	config := worker.Config{Group: o.Group, Member: m.id, Workers: o.Workers, MaxBatch: o.MaxBatch, Timeout: o.Timeout, RequestTimeout: c.o.RequestTimeout}
	return worker.Run(ctx, config, host, m.views, drain)
}

func (h *queueHost) Close() error {
	h.stop(ErrClosed)
	h.conns.close()
	return nil
}

func (h *queueHost) Connect(ctx context.Context, node wire.NodeID) (*rpc.Conn, error) {
	addr, ok := h.c.meta.addr(node)
	if !ok {
		return nil, wire.Errorf(wire.CodeNotLeader, "the broker is fenced")
	}
	conn, err := h.conns.get(ctx, addr)
	if errors.Is(err, ErrClosed) {
		err = retry.Final(err)
	}
	return conn, err
}

func (h *queueHost) Suspect() { h.member.suspect() }

func (h *queueHost) Trouble(err error) { h.c.causes.set(&h.cause, err) }

func (h *queueHost) Full() bool { return h.emitter.Full() }

func (h *queueHost) Handle(ctx context.Context, records []worker.Record, done func([]error, []worker.Write)) {
	if records[0].Omitted {
		done([]error{wire.Errorf(wire.CodeTooLarge, "the uncompressed record exceeds %s", units.FormatSize(wire.MaxBatchBytes))}, nil)
		return
	}
	batch := make([]Delivery, len(records))
	for i := range records {
		batch[i] = queueDelivery(&records[i])
	}
	h.handler.attempt(ctx, batch, 0, func(outcomes []error, emitted [][]Record) { // ctx has the time-out
		done(outcomes, h.emitter.writes(emitted))
	})
}

func (h *queueHost) Failed(r *worker.Record, rules wire.QueueRules, err error) (ackType uint8, reason string) {
	_, permanent := errors.AsType[permanentError](err)
	if h.o.OnFailure != nil {
		f := Failure{Delivery: queueDelivery(r), Err: err}
		f.DeadLetter = permanent || rules.MaxDeliveries > 0 && r.Deliveries >= rules.MaxDeliveries
		if n := min(f.Attempt, len(rules.BackoffMillis)); n > 0 && !f.DeadLetter {
			f.RetryAfter = time.Duration(rules.BackoffMillis[n-1]) * time.Millisecond
		}
		h.o.OnFailure(f)
	}
	if permanent {
		return wire.AckReject, reasonOf(err)
	}
	return wire.AckRelease, reasonOf(err)
}

func queueDelivery(r *worker.Record) Delivery {
	d := Delivery{Time: r.Time, Key: r.Key.Get(), Value: r.Value.Get()}
	for _, h := range r.Headers {
		d.Headers = append(d.Headers, wire.Header{Key: h.Key.Get(), Value: h.Value.Get()})
	}
	if r.Redriven {
		e, _ := openEnvelope(d)
		d = e.Delivery
	}
	d.Topic, d.Partition, d.Offset, d.Attempt = r.Topic, r.ID.Partition, r.Offset, int(r.Deliveries)
	return d
}
