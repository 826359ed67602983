package actions

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const maxAppendRecords = 10_000 // in one request

// A position is where a record has gone or would go; -1 is unknown.
type position struct {
	Partition int32       `json:"partition"`
	Offset    wire.Offset `json:"offset"`
	Repeat    bool        `json:"repeat,omitempty"`
	DelayID   string      `json:"delay_id,omitempty"`
	Due       int64       `json:"due,omitempty"` // Unix milliseconds
}

// An appendPlan is the records of one request.
type appendPlan struct {
	topic     *coord.Topic
	records   []client.Record
	positions []position            // parallel to records
	delay     *client.DelayedRecord // the time for all of them; nil: now
	expected  wire.Offset           // -1: unconditional
}

func planAppend(r *request) (*plan, error) {
	a := &appendPlan{expected: wire.Offset(r.Number("expected_offset", 0, math.MaxInt64, -1))}
	partition := int32(r.Number("partition", 0, math.MaxInt32, -1))
	var err error
	if a.topic, err = r.topic(r.Text("topic")); err != nil {
		return nil, err
	}
	if r.dryRun && a.topic.Config.Mirror != coord.MirrorNone {
		return nil, wire.Errorf(wire.CodeReadOnly, "the topic takes no writes while it has a mirror.role")
	}
	if a.delay, err = parseDelay(r.Text("delay"), r.Text("at"), time.UnixMilli(r.service.now().Wall)); err != nil {
		return nil, err
	}
	body, err := r.Body()
	if err == nil {
		err = a.parse(body, partition)
	}
	if err == nil && a.expected >= 0 {
		err = a.checkConditional(r)
	}
	if err != nil {
		return nil, err
	}
	return &plan{
		summary: a.summary(), warnings: a.warnings(), result: result{"topic": a.topic.Name, "records": a.positions},
		apply: func() error { return a.apply(r) },
	}, nil
}

func parseDelay(after, at string, now time.Time) (_ *client.DelayedRecord, err error) {
	var d client.DelayedRecord
	switch {
	case after == "" && at == "":
		return nil, nil
	case after != "" && at != "":
		return nil, invalid("delay and at exclude each other")
	case after != "":
		if d.After, err = units.ParseDelay(after); err != nil {
			return nil, invalid("delay: %v", err)
		}
	default:
		millis, err := units.ParseTime(at, now)
		if err != nil {
			return nil, invalid("at: %v (in a URL, write + as %%2B)", err)
		}
		d.At = time.UnixMilli(millis)
	}
	if d.After > wire.MaxDelay || d.At.Sub(now) > wire.MaxDelay {
		return nil, wire.Errorf(wire.CodeInvalidDelay, "a delay is at most %s", units.FormatDuration(wire.MaxDelay))
	}
	return &d, nil
}

// parse checks every record, so that a bad one keeps all from being sent. A partition
// of -1 leaves the choice to each record.
func (a *appendPlan) parse(body []byte, partition int32) error {
	for in := recordjson.NewSplitter(bytes.NewReader(body)); ; {
		text, err := in.Next()
		switch {
		case err == io.EOF && len(a.records) > 0:
			return nil
		case err == io.EOF:
			return invalid(`the body has no record; send one such as {"key":"k","value":"v"}`)
		case err != nil:
			return invalid("%v", err)
		case len(a.records) == maxAppendRecords:
			return wire.Errorf(wire.CodeTooLarge, "a request holds at most %d records", maxAppendRecords)
		}
		if e, ok := errors.AsType[*wire.Error](a.add(bytes.Clone(text), partition)); ok {
			return wire.Errorf(e.Code, "record %d, line %d: %s", len(a.records)+1, in.Line(), e.Message)
		}
	}
}

// add returns nil or a *wire.Error.
func (a *appendPlan) add(text []byte, partition int32) error {
	l, hasTime, err := recordjson.ParseLine(text)
	if err != nil {
		return invalid("%v", err)
	}
	if partition == -1 {
		partition = l.Partition
	}
	record := client.Record{Topic: a.topic.Name, Partition: partition, Pinned: partition != -1, Key: l.Key, Value: l.Value, Headers: l.Headers}
	if hasTime {
		record.Time = time.UnixMilli(l.Time)
	}
	if size, limit := sizeOf(record)+wire.HeaderSize, a.topic.Config.MaxBatchBytes; size > limit {
		return wire.Errorf(wire.CodeTooLarge, "it takes %d bytes, and the topic's max.batch.bytes is %d", size, limit)
	}
	switch n := int32(len(a.topic.Partitions)); {
	case record.Pinned:
		if err := checkPartition(a.topic, partition); err != nil {
			return err
		}
	case n == 1:
		partition = 0
	case record.Key != nil:
		partition = client.PartitionOf(record.Key, n)
	}
	a.records, a.positions = append(a.records, record), append(a.positions, position{Partition: partition, Offset: -1})
	return nil
}

func sizeOf(records ...client.Record) (n int64) {
	for _, r := range records {
		n += int64(len(r.Key) + len(r.Value))
		for _, h := range r.Headers {
			n += int64(len(h.Key) + len(h.Value))
		}
	}
	return n
}

// partition returns the partition of all records, or -1.
func (a *appendPlan) partition() int32 {
	first := a.positions[0].Partition
	if slices.ContainsFunc(a.positions, func(p position) bool { return p.Partition != first }) {
		return -1
	}
	return first
}

func (a *appendPlan) checkConditional(r *request) error {
	switch {
	case a.delay != nil:
		return invalid("a delayed record cannot have an expected_offset")
	case a.partition() < 0:
		return invalid("with expected_offset all records must go to one partition; give partition, or one key")
	case !r.dryRun:
		return nil
	}
	end, err := r.client.Offset(r.ctx, a.topic.Name, a.partition(), client.End())
	if err == nil && end.Offset != a.expected {
		return &client.ConflictError{Topic: a.topic.Name, Partition: a.partition(), Expected: a.expected, End: end.Offset}
	}
	return err
}

func (a *appendPlan) summary() string {
	s := fmt.Sprintf("Append %s of %s to %s", counted(len(a.records), "record"), counted(sizeOf(a.records...), "byte"), a.topic.Name)
	if p := a.partition(); p >= 0 {
		s += fmt.Sprintf("/%d", p)
	}
	switch {
	case a.expected >= 0:
		s += fmt.Sprintf(" at offset %d", a.expected)
	case a.delay != nil && a.delay.At.IsZero():
		s += " after " + units.FormatDuration(a.delay.After)
	case a.delay != nil:
		s += " at " + formatTime(a.delay.At.UnixMilli())
	}
	return s + "."
}

func (a *appendPlan) warnings() []string {
	if a.topic.Config.Cleanup != coord.CleanupDelete && slices.ContainsFunc(a.records, func(r client.Record) bool { return r.Value == nil }) {
		return []string{"The topic is compacted, so a null value deletes its key."}
	}
	return nil
}

func (a *appendPlan) apply(r *request) error {
	send := a.produce
	if a.delay != nil {
		send = a.schedule
	} else if a.expected >= 0 {
		send = a.produceAt
	}
	err := r.service.withProducer(r.Caller, a.topic, func(p *client.Producer) error { return send(r.ctx, p) })
	if trail := r.service.trail; trail.Enabled {
		// Counted, since an intent would cost two metadata commits for each append.
		event := r.Op.Record(wire.ResourceTopic, a.topic.Name, "")
		event.Outcome, event.Bytes = "ok", sizeOf(a.records...)
		if err != nil {
			event.Outcome, event.Detail = "failed", wire.CodeOf(err).Error()
		}
		trail.Observe(r.Caller, event)
	}
	return err
}

// produce returns the first error, or else one that leaves a record's outcome open.
func (a *appendPlan) produce(ctx context.Context, p *client.Producer) error {
	stop := context.AfterFunc(ctx, func() { p.Close() }) // which reports every record
	type outcome struct {
		from, to int
		ack      client.Ack
		err      error
	}
	outcomes := make(chan outcome, len(a.records))
	waiting, err := p.ProduceAll(ctx, a.records, func(from, to int, ack client.Ack, err error) { outcomes <- outcome{from, to, ack, err} })
	for waiting > 0 {
		o := <-outcomes
		waiting -= o.to - o.from
		if err == nil || errors.Is(o.err, client.ErrIndefinite) {
			err = o.err
		}
		if o.err == nil {
			a.stored(o.from, o.to, o.ack)
		}
	}
	if !stop() {
		return errors.Join(ctx.Err(), err)
	}
	return err
}

func (a *appendPlan) stored(from, to int, ack client.Ack) {
	for i := from; i < to; i++ {
		if a.positions[i].Partition = ack.Partition; ack.Offset >= 0 {
			a.positions[i].Offset, a.positions[i].Repeat = ack.Offset+wire.Offset(i-from), ack.Repeat
		}
	}
}

func (a *appendPlan) produceAt(ctx context.Context, p *client.Producer) error {
	for i, at := range a.positions {
		a.records[i].Partition, a.records[i].Pinned = at.Partition, true
	}
	ack, err := p.ProduceAt(ctx, a.expected, a.records...)
	if err == nil {
		a.stored(0, len(a.records), ack)
	}
	return err
}

func (a *appendPlan) schedule(ctx context.Context, p *client.Producer) error {
	delayed := make([]client.DelayedRecord, len(a.records))
	for i, record := range a.records {
		delayed[i] = client.DelayedRecord{Record: record, At: a.delay.At, After: a.delay.After}
	}
	ids, err := p.ScheduleAll(ctx, delayed)
	for i, id := range ids {
		if id != (client.DelayID{}) {
			a.positions[i] = position{Partition: id.Target.Partition, Offset: -1, DelayID: id.String(), Due: id.Due}
		}
	}
	return err
}
