package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"time"

	"github.com/teralog/teralog/client/internal/sender"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// One transaction of a redrive covers at most this much.
const (
	redriveBatchRecords = 1000
	redriveBatchBytes   = 8 << 20
	redriveBatchTime    = 100 * time.Millisecond // at RedriveOptions.Rate
)

// A DeadLetter is a record that a Handler gave up on. Attempt is the number of
// attempts made.
type DeadLetter struct {
	Delivery
	Reason   string      // the last error, cut to 1 KiB
	Position wire.Offset // in the dead-letter topic
	StoredAt int64       // when it was written there, in milliseconds since the Unix epoch

	stored Delivery // as it is in the topic
	sealed bool     // a Handler wrote it
	target int32    // the retry partition of a redrive; -1: its topic is gone
}

// A deadLetterQueue is the part of a dead-letter topic that still waits. Redrives
// commit their progress as a group with the topic's name.
type deadLetterQueue struct {
	c *Client
	TopicPartition
	id        wire.PartitionID
	from, end wire.Offset
	discards  handlertopic.Discards // the metadata of that progress
}

func (c *Client) openDeadLetters(ctx context.Context, group string) (*deadLetterQueue, error) {
	if err := wire.CheckGroupName(group); err != nil {
		return nil, err
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	q := &deadLetterQueue{c: c, Topic: wire.DeadLetterTopic(group)}
	ids, err := c.partitionIDs(ctx, q.Topic)
	if errors.Is(err, wire.CodeDenied) { // no handler of this version may have run here yet
		if err = prepareHandler(ctx, c, group, ""); err == nil {
			ids, err = c.partitionIDs(ctx, q.Topic)
		}
	}
	if errors.Is(err, wire.CodeUnknownTopic) {
		_, err = c.DescribeGroup(ctx, group) // without a handler it has no such topic
		return q, err
	}
	if err != nil {
		return nil, err
	}
	offsets, err := c.stableOffsets(ctx, q.Topic, ids[:1])
	if err == nil {
		q.id = ids[0]
		q.from, q.end, err = c.remaining(ctx, q.TopicPartition, offsets[0].Offset)
		q.loadDiscards(offsets[0].GroupOffset)
	}
	return q, err
}

// loadDiscards also notes if letters have left without a trace, through an older client or a trim.
func (q *deadLetterQueue) loadDiscards(progress wire.GroupOffset) {
	var recorded bool
	q.discards, recorded = handlertopic.DecodeDiscards(progress.Metadata)
	if q.from > 0 && (!recorded || q.from > progress.Offset) {
		q.discards.UnknownUntil = time.Now().UnixMilli()
	}
}

func (q *deadLetterQueue) letters(ctx context.Context) iter.Seq2[*DeadLetter, error] {
	return func(yield func(*DeadLetter, error) bool) {
		for m, err := range q.c.scan(ctx, q.TopicPartition, q.from, q.end) {
			var l *DeadLetter
			if err == nil {
				stored, _ := copyDelivery(m)
				e, sealed := openEnvelope(stored)
				l = &DeadLetter{e.Delivery, e.reason, m.Offset, m.AppendTime, stored, sealed, e.Partition}
			}
			if !yield(l, err) {
				return
			}
		}
	}
}

// DeadLetters yields the dead letters of a group that were not redriven or
// discarded. An error ends the sequence.
func (c *Client) DeadLetters(ctx context.Context, group string) iter.Seq2[*DeadLetter, error] {
	return func(yield func(*DeadLetter, error) bool) {
		if q, err := c.openDeadLetters(ctx, group); err != nil {
			yield(nil, err)
		} else {
			q.letters(ctx)(yield)
		}
	}
}

// RedriveOptions configure Redrive. The zero value redrives every dead letter.
type RedriveOptions struct {
	// Filter selects letters; nil selects all. It may see a letter twice.
	Filter func(*DeadLetter) bool
	// Rate limits the letters redriven per second; 0 is no limit.
	Rate float64
	// MaxRedrives holds back letters that were redriven this often; 0 is 3.
	MaxRedrives int
	// Discard deletes the selected letters instead.
	Discard bool
	// DryRun only counts.
	DryRun bool
}

// A RedriveResult counts dead letters.
type RedriveResult struct {
	Moved     int64 // redriven or discarded
	Held      int64 // selected, but at MaxRedrives, not written by a Handler, or of a deleted topic
	Unmatched int64
}

// count reports whether the letter leaves the queue.
func (r *RedriveResult) count(l *DeadLetter, o *RedriveOptions) bool {
	switch {
	case o.Filter != nil && !o.Filter(l):
		r.Unmatched++
	case !o.Discard && (!l.sealed || l.target < 0 || l.Redrives >= o.MaxRedrives):
		r.Held++
	default:
		r.Moved++
		return true
	}
	return false
}

// Redrive hands dead letters back to the group's handlers, with a fresh count of
// attempts. They travel through its retry topics, so no other group sees them.
//
// It covers the letters present at the call, in transactions, so after an error or
// a crash another call continues without losing or repeating one. Letters that stay
// are rewritten at the end of the queue. A second Redrive of the group fences the
// first. The result counts what was committed, also with an error.
func (c *Client) Redrive(ctx context.Context, group string, o RedriveOptions) (RedriveResult, error) {
	if orDefault(&o.MaxRedrives, 3); o.MaxRedrives < 0 || !(o.Rate >= 0) {
		return RedriveResult{}, wire.Errorf(wire.CodeInvalidRequest, "the rate and the redrive limit cannot be negative")
	}
	var preview RedriveResult
	r := redrive{o: o, group: group, ready: map[string]int32{}, sources: map[string]int32{}}
	for l, err := range c.DeadLetters(ctx, group) {
		if err == nil {
			err = r.place(ctx, c, l)
		}
		if err != nil {
			return RedriveResult{}, err
		}
		if preview.count(l, &o) && !o.DryRun {
			break
		}
	}
	if o.DryRun || preview.Moved == 0 && !o.Discard {
		return preview, nil
	}
	if preview.Moved == 0 { // a crash between commit and trim leaves discarded letters in the log
		var err error
		if r.deadLetterQueue, err = c.openDeadLetters(ctx, group); err == nil && r.from > 0 {
			err = r.trim(ctx)
		}
		return preview, err
	}
	txn, err := c.NewTxnProducer(ctx, wire.DeadLetterTopic(group), TxnOptions{Timeout: 10 * time.Second})
	if err != nil {
		return RedriveResult{}, err
	}
	defer txn.Close()
	r.txn = txn
	if r.deadLetterQueue, err = c.openDeadLetters(ctx, group); err == nil { // now that earlier redrives are fenced
		err = r.runAudited(ctx)
	}
	return r.done, err
}

type redrive struct {
	*deadLetterQueue
	o       RedriveOptions
	group   string
	txn     *TxnProducer
	ready   map[string]int32 // partitions known to exist, by retry topic
	sources map[string]int32 // partition counts of the letters' topics

	batch      []DelayedRecord
	batchBytes int64
	seen, done RedriveResult
	notBefore  time.Time
}

// runAudited reports the redrive to the audit trail, which would otherwise show only its trim.
func (r *redrive) runAudited(ctx context.Context) error {
	action, report := manageapi.Redrive, manageapi.LettersReport{Group: r.group, From: r.from, End: r.end}
	if r.o.Discard {
		action = manageapi.Discard
	}
	if err := r.c.manage(ctx, 0, action, report, new(struct{})); err != nil {
		return err
	}
	err := cmp.Or(r.run(ctx), r.trim(ctx))
	report.Ended, report.Moved = true, r.done.Moved
	if err != nil {
		report.Code, report.Error = wire.CodeOf(err), fmt.Sprintf("%.500v", err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
	defer cancel()
	// The letters have moved whether or not this arrives. Without it the request stays open in the trail.
	_ = r.c.manage(ctx, 0, action, report, new(struct{}))
	return err
}

func (r *redrive) run(ctx context.Context) error {
	for l, err := range r.letters(ctx) {
		if err == nil && r.batchFull() {
			err = r.commit(ctx, l.Position)
		}
		if err == nil {
			err = r.add(ctx, l)
		}
		if err != nil {
			return err
		}
	}
	return r.commit(ctx, r.end)
}

func (r *redrive) batchFull() bool {
	return len(r.batch) >= redriveBatchRecords || r.batchBytes >= redriveBatchBytes || r.batchTime() >= redriveBatchTime
}

// batchTime returns the time that the rate allots to the batch.
func (r *redrive) batchTime() time.Duration {
	if r.o.Rate == 0 {
		return 0
	}
	return time.Duration(min(float64(r.seen.Moved-r.done.Moved)/r.o.Rate, 1e6) * float64(time.Second))
}

// place sets the target of l. Handlers read only the retry partitions that its topic
// has now, which are fewer if that was recreated smaller.
func (r *redrive) place(ctx context.Context, c *Client, l *DeadLetter) error {
	if r.o.Discard || !l.sealed {
		return nil
	}
	n, known := r.sources[l.Topic]
	if !known {
		ctx, cancel := c.bounded(ctx)
		defer cancel()
		ids, err := c.partitionIDs(ctx, l.Topic)
		if n = int32(len(ids)); errors.Is(err, wire.CodeDenied) {
			n = math.MaxInt32 // a redrive needs no right on the topic
		} else if err != nil && !errors.Is(err, wire.CodeUnknownTopic) {
			return err
		}
		r.sources[l.Topic] = n
	}
	if l.target = -1; n > 0 {
		l.target = l.Partition % n
	}
	return nil
}

func (r *redrive) add(ctx context.Context, l *DeadLetter) error {
	if err := r.place(ctx, r.c, l); err != nil {
		return err
	}
	record := l.stored.recordFor(r.TopicPartition)
	if r.seen.count(l, &r.o) {
		if r.o.Discard {
			if l.sealed {
				r.discards.Add(l.Topic, l.Partition, l.Offset, l.StoredAt)
			}
			return nil
		}
		to := TopicPartition{wire.RetryTopic(r.group, l.Topic), l.target}
		if to.Partition >= r.ready[to.Topic] {
			if err := prepareHandler(ctx, r.c, r.group, l.Topic); err != nil {
				return err
			}
			if _, err := r.c.ensureHandlerTopic(ctx, to.Topic, to.Partition+1); err != nil {
				return err
			}
			r.ready[to.Topic] = to.Partition + 1
		}
		e := envelope{Delivery: l.Delivery}
		e.Attempt, e.Redrives = 0, l.Redrives+1
		record = e.seal(to)
	}
	r.batch, r.batchBytes = append(r.batch, DelayedRecord{Record: record}), r.batchBytes+sender.Cost(record.internal())
	return nil
}

func (r *redrive) commit(ctx context.Context, next wire.Offset) error {
	if !task.Sleep(ctx, time.Until(r.notBefore)) {
		return ctx.Err()
	}
	r.notBefore = time.Now().Add(r.batchTime())
	progress := []wire.GroupOffset{{ID: r.id, Offset: next, Epoch: wire.NoEpoch, Metadata: r.discards.Encode()}}
	if err := r.txn.move(ctx, wire.GroupMember{Group: r.Topic}, progress, r.batch); err != nil {
		return err
	}
	r.from, r.done, r.batch, r.batchBytes = next, r.seen, nil, 0
	return nil
}

// trim deletes the letters that have left the queue, also after an interrupt.
func (r *redrive) trim(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	if _, err := r.c.Trim(ctx, r.Topic, r.Partition, r.from); err != nil {
		return fmt.Errorf("the letters were moved, but their old copies remain: %w", err)
	}
	return nil
}
