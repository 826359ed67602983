package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A handledPartition is a source partition together with the partition of the same
// number in the retry topic. The coordinator assigns only the source. Every commit
// includes its offset, which fences a stale member from both.
type handledPartition struct {
	source, retry window
	id            wire.PartitionID // of the source
	ctx           context.Context  // of its handlers
	cancel        context.CancelFunc
	running       int
	writing       int  // jobs whose emitted records are being stored
	inCommit      bool // the commit in flight includes it
	draining      bool // no further job starts
	dropped       bool

	// diverted counts the records of each key that are in the retry partition, or on
	// their way there, and not committed. While there are any, the key's records
	// follow them.
	diverted map[keyHash]int

	trimmed   wire.Offset // of the retry partition
	trimAfter time.Duration
}

func (p *handledPartition) opened() bool { return p.retry.cursor != nil }

func (j *job) fromSource() bool { return j.window == &j.window.owner.source }

func (j *job) deadLetter(group string) {
	e := envelope{Delivery: j.Delivery, reason: j.reason}
	j.move = &DelayedRecord{Record: e.seal(TopicPartition{wire.DeadLetterTopic(group), 0})}
}

func (j *job) schedule(delay time.Duration) {
	e := envelope{Delivery: j.Delivery, reason: j.reason}
	if j.size > wire.MaxScheduleBytes-wire.MaxHeaderBytes { // too large for delayed delivery
		e.due, delay = dueAfter(delay), 0
	}
	j.move = &DelayedRecord{Record: e.seal(j.window.owner.retry.TopicPartition), After: delay}
}

func (j *job) divert(delay time.Duration) {
	p := j.window.owner
	e := envelope{Delivery: j.Delivery, reason: j.reason, due: dueAfter(delay), diverted: j.key != 0}
	if j.move = (&DelayedRecord{Record: e.seal(p.retry.TopicPartition)}); e.diverted {
		j.diverts = true
		p.diverted[j.key]++
	}
}

func dueAfter(delay time.Duration) int64 {
	if delay == 0 {
		return 0
	}
	return time.Now().Add(delay + time.Millisecond - 1).UnixMilli()
}

// assigned keeps new partitions paused until their diverted keys are known.
func (d *dispatcher) assigned(names []TopicPartition) {
	byTopic := map[string][]*handledPartition{}
	for _, name := range names {
		p, k := new(handledPartition), d.g.claims[name]
		p.id = k.cursor.id
		p.ctx, p.cancel = context.WithCancel(d.ctx)
		p.source = window{TopicPartition: name, owner: p, paused: true}
		p.retry = window{TopicPartition: TopicPartition{wire.RetryTopic(d.o.Group, name.Topic), name.Partition}, owner: p}
		p.source.start(k.cursor, k.start.from, k.start.epoch)
		d.g.Pause(name.Topic, name.Partition)
		d.partitions[name], d.windows[name], d.windows[p.retry.TopicPartition] = p, &p.source, &p.retry
		byTopic[name.Topic] = append(byTopic[name.Topic], p)
	}
	for _, partitions := range byTopic {
		d.tasks.Go(func() {
			if err := d.c.retry(d.ctx, func(context.Context) error { return d.openAll(partitions) }); err != nil {
				d.stop(err)
			}
		})
	}
	notify(d.o.OnAssigned, names)
}

// openAll prepares the retry partitions of one source topic, in the background.
func (d *dispatcher) openAll(partitions []*handledPartition) error {
	if !slices.ContainsFunc(partitions, func(p *handledPartition) bool { return p.ctx.Err() == nil }) {
		return nil
	}
	last := partitions[len(partitions)-1]
	count := last.source.Partition + 1
	if t := d.c.meta.cached(last.source.Topic); t != nil {
		count = max(count, int32(len(t.parts)))
	}
	if err := prepareHandler(d.ctx, d.c, d.o.Group, last.source.Topic); err != nil && !errors.Is(err, wire.CodeUnknownTopic) {
		return err
	}
	if _, err := d.c.ensureHandlerTopic(d.ctx, wire.DeadLetterTopic(d.o.Group), 1); err != nil {
		return err
	}
	id, err := d.c.ensureHandlerTopic(d.ctx, last.retry.Topic, count)
	if err != nil {
		return err
	}
	ids := make([]wire.PartitionID, len(partitions))
	for i, p := range partitions {
		ids[i] = wire.PartitionID{Topic: id, Partition: p.retry.Partition}
	}
	offsets, err := d.c.stableOffsets(d.ctx, d.o.Group, ids)
	if err != nil {
		return err
	}
	task.Limited(len(partitions), maxLookups, func(i int) error {
		p := partitions[i]
		if err := d.c.retry(p.ctx, func(context.Context) error { return d.open(p, offsets[i].GroupOffset) }); err != nil && p.ctx.Err() == nil {
			d.stop(err)
		}
		return nil
	})
	return nil
}

// open rebuilds the diverted keys from the uncommitted part of the retry partition.
func (d *dispatcher) open(p *handledPartition, committed wire.GroupOffset) error {
	from, end, err := d.c.remaining(p.ctx, p.retry.TopicPartition, committed.Offset)
	if err != nil {
		return err
	}
	diverted := map[keyHash]int{}
	for m, err := range d.c.scan(p.ctx, p.retry.TopicPartition, from, end) {
		if err != nil {
			return err
		}
		if e, _ := openEnvelope(deliveryOf(m)); e.diverted {
			diverted[hashKey(e.Key)]++
		}
	}
	d.post(func() {
		if p.draining {
			return
		}
		cursor, err := d.g.x.add(p.retry.Topic, committed.ID, unbounded(from))
		if err != nil {
			d.stop(err)
			return
		}
		p.diverted = diverted
		p.retry.start(cursor, from, wire.NoEpoch)
		d.charge(&p.source, 0)
	})
	return nil
}

func (d *dispatcher) revoked(names []TopicPartition) {
	d.drain(names)
	notify(d.o.OnRevoked, names)
}

func (d *dispatcher) lost(names []TopicPartition) {
	d.drop(names)
	notify(d.o.OnLost, names)
}

// drain waits for the running handlers and the writes of some partitions, commits and drops them.
// Other partitions go on with the records they have.
func (d *dispatcher) drain(names []TopicPartition) {
	var partitions []*handledPartition
	for _, name := range names {
		if p := d.partitions[name]; p != nil {
			p.draining, partitions = true, append(partitions, p)
		}
	}
	running := func(p *handledPartition) bool { return p.running > 0 }
	busy := func(p *handledPartition) bool { return p.running > 0 || p.writing > 0 || p.inCommit }
	var limit *time.Timer
	for len(partitions) > 0 && d.g.session.ctx.Err() == nil && d.commitErr == nil {
		d.advance()
		if limit == nil && !slices.ContainsFunc(partitions, running) {
			limit = d.limitWrites(partitions)
			defer limit.Stop()
		}
		if !slices.ContainsFunc(partitions, busy) {
			d.commit()
			if !slices.ContainsFunc(partitions, func(p *handledPartition) bool { return p.inCommit || p.uncommitted() }) {
				break
			}
		}
		if d.commitErr == nil {
			d.g.await(d.g.session.ctx)
		}
	}
	d.drop(names)
	d.g.wake() // await may have taken a wake-up that was meant for step
}

func (p *handledPartition) uncommitted() bool {
	return p.source.passed.Offset != p.source.committed || p.retry.passed.Offset != p.retry.committed
}

func (d *dispatcher) drop(names []TopicPartition) {
	for _, name := range names {
		p := d.partitions[name]
		if p == nil {
			continue
		}
		p.draining, p.dropped = true, true
		p.cancel()
		p.abandonWrites()
		delete(d.partitions, name)
		d.g.x.Unassign(p.retry.Topic, p.retry.Partition)
		for _, w := range []*window{&p.source, &p.retry} {
			delete(d.windows, w.TopicPartition)
			d.bytes -= w.bytes
			for _, j := range w.jobs {
				if j.timer != nil {
					j.timer.Stop()
				}
			}
		}
	}
	d.passed = slices.DeleteFunc(d.passed, func(j *job) bool { return j.window.owner.dropped })
}

// checkEnd returns ErrEnd once the range is handled and no retry is pending.
func (d *dispatcher) checkEnd() error {
	if d.bytes > 0 || d.g.session == nil || d.c.now() < d.nextCheck || !d.g.rangesRead() {
		return nil
	}
	retryTopics := map[string]bool{}
	for _, p := range d.partitions {
		if retryTopics[p.retry.Topic] = true; !p.opened() {
			return nil
		}
	}
	d.nextCheck = d.c.now() + endCheckInterval/2
	for topic := range retryTopics {
		if pending, err := d.retriesPending(topic); err != nil && !retry.Judge(err).Again {
			return fmt.Errorf("look for pending retries: %w", err)
		} else if err != nil || pending {
			return nil
		}
	}
	return d.g.checkEnd(d.ctx)
}

// retriesPending asks in the order in which a retry travels, so that it misses none.
func (d *dispatcher) retriesPending(topic string) (bool, error) {
	delays, err := d.c.ListDelays(d.ctx, topic, 0)
	if err != nil || slices.ContainsFunc(delays.Targets, func(t wire.DelayTarget) bool { return d.windows[TopicPartition{topic, t.ID.Partition}] != nil }) {
		return true, err
	}
	ends, err := d.c.Offsets(d.ctx, topic, End())
	return slices.ContainsFunc(ends, func(end Found) bool {
		next, _, err := d.g.Position(topic, end.Partition)
		return err == nil && next < end.Offset
	}), err
}
