package audit

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	retryInterval = 100 * time.Millisecond
	maxBatchBytes = 256 << 10 // exceeded by at most one metadata item
	maxDeletes    = 1024
)

// An appender moves records from the metadata to the audit topic. It keeps no
// position: each round reads the committed end of the topic.
type appender struct {
	task     *work.Task
	busy     atomic.Bool
	appended atomic.Int64
	nextLog  atomic.Int64 // monotonic time
}

// Changed must be called with each new image.
func (t *Trail) Changed(image *coord.Image) {
	if backlog(image, 1) > 0 {
		t.appender.task.Wake()
	}
	if t.copies.bytes.Load() > 0 {
		t.copies.task.Wake()
	}
	t.sender.changed(image, t.Node)
}

// drain starts the next step: create the topic, delete what it holds from the
// metadata, or append more.
func (t *Trail) drain() {
	image := t.Image()
	if backlog(image, 1) == 0 || t.appender.busy.Load() {
		return
	}
	if image.TopicByID(coord.AuditTopic) == nil {
		t.submitStep(coord.CreateInternalTopic{ID: coord.AuditTopic})
		return
	}
	state := t.Topic.State(0)
	if !state.Leader {
		return
	}
	if !state.Ready {
		t.stepDone(wire.CodeBusy)
		return
	}
	head, err := t.head(state, image)
	if saved := savedHead(image); saved.Seq >= head.Seq {
		head = saved
	}
	if err != nil {
		t.stepDone(err)
	} else if stored := storedItems(image, head.Entry); len(stored) > 0 {
		t.submitStep(coord.Put{Ops: append(stored, saveHead(head)), Fence: partition, FenceEpoch: state.Epoch})
	} else {
		t.appendAfter(head, image, state.Epoch)
	}
}

func (t *Trail) submitStep(cmd coord.Command) {
	t.appender.busy.Store(true)
	t.Submit(cmd, func(_ coord.Result, err error) { t.stepDone(err) })
}

func (t *Trail) stepDone(err error) {
	a, now := &t.appender, t.Now().Mono
	a.busy.Store(false)
	if err == nil {
		a.task.Wake()
		return
	}
	if !wire.CodeOf(err).Retriable() && int64(now) >= a.nextLog.Load() {
		a.nextLog.Store(int64(now + time.Minute))
		t.Log.Error("cannot extend the audit trail; its records wait in the metadata", "err", err)
	}
	a.task.WakeAt(now + retryInterval)
}

// head returns the last record of the topic.
func (t *Trail) head(state internaltopic.State, image *coord.Image) (r wire.AuditRecord, _ error) {
	if state.Start == state.End {
		return replayHead(image, int64(state.End))
	}
	batches, _, err := t.Topic.Read(0, state.End-1, state.End, 1)
	if err != nil {
		return r, err
	}
	line, err := linesOf(batches, state.End-1)
	if err == nil {
		err = json.Unmarshal(line, &r)
	}
	return r, err
}

// replayHead returns record seq, which retention or the tier has taken off the disk.
// If it follows the saved head, the items that it was made from are still waiting.
func replayHead(image *coord.Image, seq int64) (wire.AuditRecord, error) {
	head := savedHead(image)
	for item := range image.Items(coord.AuditTable, "") {
		if head.Seq >= seq {
			break
		}
		for line := range bytes.Lines(item.Value) {
			if _, err := link(&head, item.Key, line); err != nil {
				return head, err
			}
		}
	}
	if head.Seq != seq {
		return wire.AuditRecord{Seq: seq}, nil
	}
	return head, nil
}

// headTable holds the end of the chain as of the last deletion from the metadata.
// The chain continues from it when the topic lacks that record: after retention
// the next record still links to it, and after an unclean election the loss shows
// as a gap.
const headTable = "audit.head"

func saveHead(r wire.AuditRecord) coord.Op {
	return coord.Op{Table: headTable, Value: wire.AppendString(wire.AppendString(wire.Append64(nil, r.Seq), r.Hash), r.Entry)}
}

func savedHead(image *coord.Image) wire.AuditRecord {
	item, _ := image.Get(headTable, "")
	r := wire.NewReader(item.Value)
	return wire.AuditRecord{Seq: r.I64(), Hash: r.String(), Entry: r.String()}
}

// linesOf returns the values of the records from an offset on, one per line.
func linesOf(batches []byte, from wire.Offset) (lines []byte, _ error) {
	var d wire.Decoder
	defer d.Release()
	for b, err := range wire.Batches(batches) {
		if err == nil {
			err = b.Verify()
		}
		if err == nil {
			err = b.Records(&d, func(r *wire.Record) error {
				if r.Offset >= from {
					lines = append(append(lines, r.Value...), '\n')
				}
				return nil
			})
		}
		if err != nil {
			return nil, err
		}
	}
	return lines, nil
}

// storedItems returns deletions for the metadata items up to last.
func storedItems(image *coord.Image, last string) (ops []coord.Op) {
	for item := range image.Items(coord.AuditTable, "") {
		if item.Key > last || len(ops) == maxDeletes {
			break
		}
		ops = append(ops, coord.Op{Table: coord.AuditTable, Key: item.Key, Delete: true})
	}
	return ops
}

func (t *Trail) appendAfter(head wire.AuditRecord, image *coord.Image, epoch wire.Epoch) {
	batch, err := chain(head, image)
	if err != nil {
		t.stepDone(err)
		return
	}
	t.appender.busy.Store(true)
	t.Topic.Append(0, epoch, internaltopic.AnyOffset, batch, func(err error) {
		if err == nil {
			t.appender.appended.Add(int64(batch.Count()))
		}
		t.stepDone(err)
	})
}

// chain returns a batch of the oldest waiting items, linked to head. An item's
// records always share a batch, so they are stored together or not at all.
func chain(head wire.AuditRecord, image *coord.Image) (wire.Batch, error) {
	b, size := wire.NewBuilder(wire.BuilderOptions{Topic: coord.AuditTopic, MaxBytes: 4 * maxBatchBytes}), 0
	for item := range image.Items(coord.AuditTable, "") {
		for line := range bytes.Lines(item.Value) {
			sealed, err := link(&head, item.Key, line)
			if err != nil {
				return nil, err
			}
			if ok, err := b.Add(max(head.Time.UnixMilli(), 0), nil, sealed, nil); !ok {
				return nil, cmp.Or(err, error(wire.CodeTooLarge))
			}
			size += len(sealed)
		}
		if size >= maxBatchBytes {
			break
		}
	}
	built, err := b.Build()
	if err != nil {
		return nil, err
	}
	defer built.Release()
	return slices.Clone(built.B), nil
}

// link replaces head by the record that follows it, made from a line of a metadata item.
func link(head *wire.AuditRecord, entry string, line []byte) (sealed []byte, _ error) {
	var r wire.AuditRecord
	if json.Unmarshal(line, &r) != nil {
		r = wire.AuditRecord{Time: head.Time, Action: "unreadable", Detail: string(line)}
	}
	r.Seq, r.Prev, r.Entry = head.Seq+1, head.Hash, entry
	*head = r
	return head.Seal()
}
