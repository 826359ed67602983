package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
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
	redriveEditTime     = time.Second
)

// RedriveOptions configure Redrive. The zero value redrives every dead letter.
type RedriveOptions struct {
	// Filter selects letters; nil selects all. It may see a letter twice.
	Filter func(*DeadLetter) bool
	// Edit, unless nil, returns the new value of each letter that would be redriven, also in a dry run.
	// With an error the letter stays. A changed record keeps its key, headers and place in its key's order,
	// and is delivered with Delivery.Edited. Edit must not change the letter itself.
	Edit func(context.Context, *DeadLetter) (value []byte, err error)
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
	Held      int64 // selected, but left for one of the causes below
	Unmatched int64

	Edited int64 // of Moved, those whose value has changed

	AtLimit    int64 // redriven MaxRedrives times
	Foreign    int64 // not written by a Handler or a queue, or only the notice of a deleted record
	Orphaned   int64 // their topic is gone
	EditFailed int64
}

// Causes names those of Held, as a part of a sentence. It is empty if none is held.
func (r RedriveResult) Causes() string {
	var causes []string
	add := func(n int64, cause string) {
		if n > 0 {
			causes = append(causes, fmt.Sprint(n, " ", cause))
		}
	}
	add(r.AtLimit, "at the limit of redrives")
	add(r.Foreign, "without a record to deliver")
	add(r.Orphaned, "of a deleted topic")
	add(r.EditFailed, "whose edit has failed")
	return strings.Join(causes, ", ")
}

// count reports whether the letter is selected and can leave the queue. It then counts as moved.
func (r *RedriveResult) count(l *DeadLetter, o *RedriveOptions) bool {
	switch {
	case o.Filter != nil && !o.Filter(l):
		r.Unmatched++
		return false
	case o.Discard || l.sealed && l.target >= 0 && l.Redrives < o.MaxRedrives:
		r.Moved++
		return true
	case !l.sealed:
		r.Foreign++
	case l.target < 0:
		r.Orphaned++
	default:
		r.AtLimit++
	}
	r.Held++
	return false
}

// maxEditedBytes bounds a value that grows in an edit, so that the record fits its retry topic with any headers.
const maxEditedBytes = 8 << 20

// countEdited is count, followed by o.Edit. It returns the record to deliver.
func (r *RedriveResult) countEdited(ctx context.Context, l *DeadLetter, o *RedriveOptions) (d Delivery, leaves bool, _ error) {
	if leaves = r.count(l, o); !leaves || o.Edit == nil {
		return l.Delivery, leaves, nil
	}
	d = l.Delivery
	value, err := o.Edit(ctx, l)
	switch {
	case err != nil || len(value) > max(maxEditedBytes, len(d.Value)):
		r.Moved--
		r.Held++
		r.EditFailed++
		return d, false, ctx.Err()
	case !bytes.Equal(value, d.Value) || (value == nil) != (d.Value == nil):
		d.Value, d.Edited = bytes.Clone(value), true
		r.Edited++
	}
	return d, true, nil
}

// Redrive hands dead letters back to the group's handlers, with a fresh count of
// attempts. They travel through its retry topics, so no other group sees them.
//
// It covers the letters present at the call, in transactions, so after an error or
// a crash another call continues without losing or repeating one. Letters that stay
// are rewritten at the end of the topic, and keep their Position. A second Redrive of the group fences the
// first. The result counts what was committed, also with an error.
func (c *Client) Redrive(ctx context.Context, group string, o RedriveOptions) (RedriveResult, error) {
	if orDefault(&o.MaxRedrives, 3); o.MaxRedrives < 0 || !(o.Rate >= 0) {
		return RedriveResult{}, wire.Errorf(wire.CodeInvalidRequest, "the rate and the redrive limit cannot be negative")
	}
	if o.Discard && o.Edit != nil {
		return RedriveResult{}, wire.Errorf(wire.CodeInvalidRequest, "a discard cannot edit letters")
	}
	q, err := c.openDeadLetters(ctx, group)
	if err != nil {
		return RedriveResult{}, err
	}
	r := redrive{deadLetterQueue: q, o: o, group: group, ready: map[string]int32{}, sources: map[string]int32{}}
	preview, err := r.preview(ctx)
	switch {
	case err != nil:
		return RedriveResult{}, err
	case !o.DryRun && preview.Moved == 0 && o.Discard && r.from > 0: // a crash between commit and trim leaves discarded letters in the log
		return preview, r.trim(ctx)
	case o.DryRun || preview.Moved == 0:
		return preview, nil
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
	batchBegan time.Time
	seen, done RedriveResult
	notBefore  time.Time
}

// preview counts the letters. Unless this is a dry run, it edits none, and ends at the first that would move.
func (r *redrive) preview(ctx context.Context) (counts RedriveResult, _ error) {
	for l, err := range r.letters(ctx) {
		if err == nil {
			err = r.place(ctx, r.c, l)
		}
		if err == nil && r.o.DryRun {
			_, _, err = counts.countEdited(ctx, l, &r.o)
		}
		if err != nil || !r.o.DryRun && counts.count(l, &r.o) {
			return counts, err
		}
	}
	return counts, nil
}

// runAudited reports the redrive to the audit trail, which would otherwise show only its trim.
func (r *redrive) runAudited(ctx context.Context) error {
	action, report := manageapi.Redrive, manageapi.LettersReport{Group: r.group, From: r.from, End: r.end, Edits: r.o.Edit != nil}
	if r.o.Discard {
		action = manageapi.Discard
	}
	if err := r.c.manage(ctx, 0, action, report, new(struct{})); err != nil {
		return err
	}
	err := cmp.Or(r.run(ctx), r.trim(ctx))
	report.Ended, report.Moved, report.Edited = true, r.done.Moved, r.done.Edited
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
			err = r.commit(ctx, l.stored.Offset)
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
	slowEdits := r.o.Edit != nil && len(r.batch) > 0 && time.Since(r.batchBegan) >= redriveEditTime
	return slowEdits || len(r.batch) >= redriveBatchRecords || r.batchBytes >= redriveBatchBytes || r.batchTime() >= redriveBatchTime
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
	d, leaves, err := r.seen.countEdited(ctx, l, &r.o)
	var record Record
	switch {
	case err != nil:
		return err
	case !leaves:
		again := handlertopic.Rewritten(l.stored, l.appended)
		record = (&Delivery{Time: again.Time, Key: again.Key, Value: again.Value, Headers: again.Headers}).recordFor(r.TopicPartition)
	case r.o.Discard:
		if l.sealed {
			r.discards.Add(l.Topic, l.Partition, l.Offset, l.StoredAt)
		}
		return nil
	default:
		to := TopicPartition{wire.RetryTopic(r.group, l.Topic), l.target}
		if err := r.prepare(ctx, l.Topic, to); err != nil {
			return err
		}
		e := envelope{Delivery: d}
		e.Attempt, e.Redrives = 0, l.Redrives+1
		record = e.seal(to)
	}
	if len(r.batch) == 0 {
		r.batchBegan = time.Now()
	}
	r.batch, r.batchBytes = append(r.batch, DelayedRecord{Record: record}), r.batchBytes+sender.Cost(record.internal())
	return nil
}

// prepare makes sure that a retry partition of a source topic exists.
func (r *redrive) prepare(ctx context.Context, source string, to TopicPartition) error {
	if to.Partition < r.ready[to.Topic] {
		return nil
	}
	if err := prepareHandler(ctx, r.c, r.group, source); err != nil {
		return err
	}
	if _, err := r.c.ensureHandlerTopic(ctx, to.Topic, to.Partition+1); err != nil {
		return err
	}
	r.ready[to.Topic] = to.Partition + 1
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
