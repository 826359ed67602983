package client

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/client/internal/sender"
	"github.com/teralog/teralog/wire"
)

// A DelayID identifies a delayed record, for CancelDelay. wire.ParseDelayID reads
// its String form.
type DelayID = wire.DelayID

// A DelayedRecord is a record and when to deliver it, up to wire.MaxDelay ahead.
type DelayedRecord struct {
	Record
	At    time.Time     // a time in the past means at once
	After time.Duration // if At is zero: measured by the broker, from the arrival of the record
}

// dueTime rounds up to the millisecond, so that no record is early.
func (r *DelayedRecord) dueTime() (wire.DelayTime, error) {
	switch {
	case !r.At.IsZero() && r.After != 0:
		return wire.DelayTime{}, wire.Errorf(wire.CodeInvalidDelay, "a record has both a delivery time and a delay")
	case r.After > wire.MaxDelay || !r.At.IsZero() && time.Until(r.At) > wire.MaxDelay:
		return wire.DelayTime{}, wire.Errorf(wire.CodeInvalidDelay, "the delay must be at most %d days", wire.MaxDelay/(24*time.Hour))
	case r.At.IsZero():
		return wire.DelayTime{Millis: (max(r.After, 0) + time.Millisecond - 1).Milliseconds(), Relative: true}, nil
	}
	return wire.DelayTime{Millis: max(r.At.Add(time.Millisecond-1).UnixMilli(), 0)}, nil
}

// Schedule stores r in the cluster, which appends it to its partition exactly
// once, at the time at or soon after. It returns when the record is replicated.
// The partition is chosen now. An error that wraps ErrIndefinite means that the
// record may have been scheduled.
func (p *Producer) Schedule(ctx context.Context, r Record, at time.Time) (DelayID, error) {
	ids, err := p.ScheduleAll(ctx, []DelayedRecord{{Record: r, At: at}})
	return ids[0], err
}

// ScheduleAll is Schedule for many records, and much faster. It returns one id per
// record, even with an error: the zero DelayID marks those not acknowledged. Records
// with the same partition and due time are delivered in the order given.
func (p *Producer) ScheduleAll(ctx context.Context, rs []DelayedRecord) ([]DelayID, error) {
	ids := make([]DelayID, len(rs))
	return ids, p.schedule(ctx, wire.TxnProducer{}, rs, ids)
}

// Schedule is Producer.Schedule within the open transaction: the record is
// delivered only if that commits.
func (t *TxnProducer) Schedule(ctx context.Context, r Record, at time.Time) (DelayID, error) {
	ids, err := t.ScheduleAll(ctx, []DelayedRecord{{Record: r, At: at}})
	return ids[0], err
}

// ScheduleAll is Producer.ScheduleAll within the open transaction.
func (t *TxnProducer) ScheduleAll(ctx context.Context, rs []DelayedRecord) ([]DelayID, error) {
	if len(rs) == 0 {
		return nil, nil
	}
	ids := make([]DelayID, len(rs))
	return ids, t.write(func() error { return t.p.schedule(ctx, t.identity, rs, ids) })
}

// maxScheduling is for how many partitions of one delay shard a call has requests in flight.
// Those that arrive together share an append, and the step that adds the shard to a transaction.
const maxScheduling = 32

// A delayPlan is the records of one call that go to one partition.
type delayPlan struct {
	target  wire.PartitionID
	shard   int32 // of the delay coordinator
	indexes []int
	times   []wire.DelayTime
	inDoubt bool // an attempt at its next batch may have been carried out
}

func (p *Producer) schedule(ctx context.Context, txn wire.TxnProducer, rs []DelayedRecord, ids []DelayID) error {
	if p.ctx.Err() != nil {
		return ErrClosed
	}
	ctx, cancel := p.c.boundedBy(ctx, min(p.o.DeliveryTimeout, wire.DelaySessionRetention/2))
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	rs = p.c.tracing.delayedRecords(ctx, rs)
	plans, err := p.planDelays(ctx, rs)
	if err != nil {
		return err
	}
	if len(plans) == 0 {
		return nil
	}
	shards, err := p.c.coordinators.shardCount(ctx, wire.DelayCoordinator, true)
	if err != nil {
		return err
	}
	var senders sync.WaitGroup
	slots, errs := map[int32]chan struct{}{}, make([]error, len(plans))
	for i, plan := range plans {
		plan.shard = wire.ShardOf(plan.target.String(), shards)
		if slots[plan.shard] == nil {
			slots[plan.shard] = make(chan struct{}, maxScheduling)
		}
		inFlight := slots[plan.shard]
		senders.Go(func() {
			inFlight <- struct{}{}
			for len(plan.indexes) > 0 && errs[i] == nil {
				errs[i] = p.scheduleBatch(ctx, txn, plan, rs, ids)
			}
			<-inFlight
		})
	}
	senders.Wait()
	for i, err := range errs {
		if err != nil && (plans[i].inDoubt || retry.Judge(err).Again) {
			return fmt.Errorf("%w; %w", err, ErrIndefinite)
		}
	}
	return cmp.Or(errs...)
}

// planDelays checks every record and chooses its partition.
func (p *Producer) planDelays(ctx context.Context, rs []DelayedRecord) (plans []*delayPlan, err error) {
	byTarget := map[wire.PartitionID]*delayPlan{}
	var t *topic
	anywhere := int64(rand.Int32()) * int64(p.o.BatchBytes) // records without a key move on once per batch
	for i := range rs {
		r := &rs[i]
		due, err := r.dueTime()
		if err == nil && (t == nil || t.name != r.Topic) {
			t, err = p.delayTopic(ctx, r.Topic)
		}
		if err != nil {
			return nil, err
		}
		id, n := wire.PartitionID{Topic: t.id, Partition: r.Partition}, int32(len(t.parts))
		if r.internal().Keyless() {
			id.Partition = int32(anywhere / int64(p.o.BatchBytes) % int64(n))
			anywhere += sender.Cost(r.internal())
		} else if !r.Pinned {
			var err error
			if id.Partition, err = sender.Partition(p.o.Partitioner, t.name, r.Key, n); err != nil {
				return nil, err
			}
		} else if id.Partition < 0 || id.Partition >= n {
			return nil, wire.Errorf(wire.CodeUnknownPartition, "topic %q has partitions 0 to %d, not %d", t.name, n-1, id.Partition)
		}
		plan := byTarget[id]
		if plan == nil {
			plan = &delayPlan{target: id}
			byTarget[id], plans = plan, append(plans, plan)
		}
		plan.indexes, plan.times = append(plan.indexes, i), append(plan.times, due)
	}
	return plans, nil
}

// delayTopic returns metadata no older than MetadataMaxAge.
func (p *Producer) delayTopic(ctx context.Context, name string) (*topic, error) {
	now := p.c.now()
	checked, ok := p.delayTopics.Load(name)
	stale := !ok || now-checked.(time.Duration) > p.c.o.MetadataMaxAge
	t, err := p.c.meta.topic(ctx, name, stale)
	if stale && err == nil {
		if period := int64(now / evictInterval); p.delayPeriod.Swap(period) != period {
			p.delayTopics.Clear()
		}
		p.delayTopics.Store(name, now)
	}
	return t, err
}

// scheduleBatch sends the first records of the plan and removes them from it.
func (p *Producer) scheduleBatch(ctx context.Context, txn wire.TxnProducer, plan *delayPlan, rs []DelayedRecord, ids []DelayID) error {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: plan.target.Topic, Partition: plan.target.Partition, Codec: p.o.Codec, MaxBytes: wire.MaxScheduleBytes, Pool: frames})
	defer builder.Reset()
	for _, i := range plan.indexes[:min(len(plan.indexes), wire.MaxScheduleRecords)] {
		r := &rs[i].Record
		if builder.Count() > 0 && builder.Len()+int(sender.Cost(r.internal())) > min(p.o.BatchBytes, wire.DefaultMaxBatch) {
			break
		}
		if _, err := builder.Add(r.internal().Millis(), r.Key, r.Value, r.Headers); err != nil {
			return err
		}
	}
	n, name := builder.Count(), rs[plan.indexes[0]].Topic
	buf, err := builder.Build()
	if err != nil {
		return retry.Final(err)
	}
	defer buf.Release()
	req := wire.ScheduleRequest{Session: p.c.delaySessions.take(plan.shard), Txn: txn, Times: plan.times[:n], Batch: buf.B}
	defer p.c.delaySessions.put(plan.shard, req.Session)
	var resp wire.ScheduleResponse
	call := shardCall{c: p.c, conns: p.c.conns, kind: wire.DelayCoordinator, shard: plan.shard, inDoubt: &plan.inDoubt}
	if err := call.do(ctx, &req, &resp); err != nil {
		p.delayTopics.Delete(name)
		return fmt.Errorf("schedule for %s/%d: %w", name, plan.target.Partition, err)
	}
	for k, i := range plan.indexes[:n] {
		ids[i] = DelayID{Target: plan.target, Due: plan.times[k].Due(resp.Now), Serial: resp.First + int64(k)}
	}
	plan.indexes, plan.times, plan.inDoubt = plan.indexes[n:], plan.times[n:], false
	return nil
}

// delaySessions holds the sessions that have no request in flight. A shard remembers a limited
// number of them, so those that schedule stay with one shard.
type delaySessions struct {
	mu   sync.Mutex
	idle map[int32][]wire.DelaySession // by shard, or anyShard
}

const anyShard = -1

func (d *delaySessions) take(shard int32) (s wire.DelaySession) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if idle := d.idle[shard]; len(idle) > 0 {
		s, d.idle[shard] = idle[len(idle)-1], idle[:len(idle)-1]
	} else {
		s.ID = newRequest()
	}
	s.Sequence++
	return s
}

func (d *delaySessions) put(shard int32, s wire.DelaySession) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.idle == nil {
		d.idle = map[int32][]wire.DelaySession{}
	}
	d.idle[shard] = append(d.idle[shard], s)
}

// CancelDelay removes a delayed record, which is then never delivered. It fails
// with UNKNOWN_DELAY if the release has begun, the record was cancelled before,
// or its transaction has not committed.
func (c *Client) CancelDelay(ctx context.Context, id DelayID) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	req := wire.CancelDelayRequest{Session: c.delaySessions.take(anyShard), ID: id}
	defer c.delaySessions.put(anyShard, req.Session)
	ctx, change := beginChange(ctx, req.API())
	err := c.coordinators.ask(ctx, wire.DelayCoordinator, id.Target.String(), &req, new(wire.CancelDelayResponse))
	switch {
	case err == nil:
		return nil
	case retry.Judge(err).Again:
		return fmt.Errorf("cancel %s: %w; %w", id, err, ErrUnanswered)
	}
	return fmt.Errorf("cancel %s: %w", id, change.outcome(err))
}

// ListDelays returns the pending counts by partition, and up to limit records in
// the order they are due. An empty topic means all topics.
// If some shards fail, it returns the rest with an *IncompleteError.
func (c *Client) ListDelays(ctx context.Context, topic string, limit int) (all wire.ListDelaysResponse, err error) {
	if limit < 0 || limit > wire.MaxListedDelays {
		return all, wire.Errorf(wire.CodeInvalidRequest, "a list of %d delayed records; want 0 to %d", limit, wire.MaxListedDelays)
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	req := wire.ListDelaysRequest{Limit: uint32(limit)}
	if topic != "" {
		t, err := c.meta.topic(ctx, topic, true)
		if err != nil {
			return all, err
		}
		req.Topic = t.id
	}
	shards, err := listShards(ctx, c, wire.DelayCoordinator, func(shard int32) (resp wire.ListDelaysResponse, err error) {
		err = c.coordinators.askShard(ctx, wire.DelayCoordinator, shard, &wire.ListDelaysRequest{Shard: shard, Topic: req.Topic, Limit: req.Limit}, &resp)
		return resp, err
	})
	if err != nil {
		err = fmt.Errorf("list delayed records: %w", err)
	}
	for _, resp := range shards {
		all.Targets, all.Records = append(all.Targets, resp.Targets...), append(all.Records, resp.Records...)
	}
	slices.SortFunc(all.Targets, func(a, b wire.DelayTarget) int {
		return cmp.Or(cmp.Compare(a.ID.Topic, b.ID.Topic), cmp.Compare(a.ID.Partition, b.ID.Partition))
	})
	slices.SortStableFunc(all.Records, func(a, b wire.PendingRecord) int { return cmp.Compare(a.ID.Due, b.ID.Due) })
	all.Records = all.Records[:min(len(all.Records), limit)]
	return all, err
}
