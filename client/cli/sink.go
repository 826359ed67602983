package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A sink takes the records of produce and reports their outcomes to a delivery.
type sink interface {
	// add must not keep the record's bytes. After an error it reports no outcome.
	add(ctx context.Context, line int64, r client.Record) error
	// flush waits for the outcomes, until ctx ends.
	flush(ctx context.Context)
}

// A sender is what plain and transactional producers have in common.
type sender interface {
	ProduceAsync(context.Context, client.Record, func(client.Ack, error)) error
	ScheduleAll(context.Context, []client.DelayedRecord) ([]client.DelayID, error)
	Flush(context.Context) error
	Close() error
}

// A streamSink appends records as they come.
type streamSink struct {
	p sender
	d *delivery
}

func (s streamSink) add(ctx context.Context, line int64, r client.Record) error {
	return s.p.ProduceAsync(ctx, r, func(a client.Ack, err error) { s.d.outcomes <- outcome{line: line, ack: a, err: err} })
}

func (s streamSink) flush(ctx context.Context) { s.p.Flush(ctx) } // Discard fails whatever this gives up on

// A heldRecords keeps copies of records.
type heldRecords struct {
	records []client.Record
	lines   []int64
	bytes   int
}

func (h *heldRecords) hold(line int64, r client.Record) {
	r.Key, r.Value = bytes.Clone(r.Key), bytes.Clone(r.Value)
	h.bytes += len(r.Key) + len(r.Value) + 8
	headers := r.Headers
	r.Headers = nil
	for _, x := range headers {
		r.Headers = append(r.Headers, wire.Header{Key: bytes.Clone(x.Key), Value: bytes.Clone(x.Value)})
		h.bytes += len(x.Key) + len(x.Value) + 2
	}
	h.records, h.lines = append(h.records, r), append(h.lines, line)
}

// A conditionalSink gathers the input for one conditional append.
type conditionalSink struct{ heldRecords }

func (s *conditionalSink) add(_ context.Context, line int64, r client.Record) error {
	if s.hold(line, r); s.bytes > wire.MaxBatchBytes {
		return wire.Errorf(wire.CodeTooLarge, "with --expect-offset the input must fit one batch")
	}
	return nil
}

func (*conditionalSink) flush(context.Context) {}

func (s *conditionalSink) appendAt(ctx context.Context, p *client.Producer, expected wire.Offset, d *delivery) error {
	if len(s.records) == 0 {
		return errors.New("--expect-offset: the input has no records")
	}
	ack, err := p.ProduceAt(ctx, expected, s.records...)
	if errors.Is(err, wire.CodeTooLarge) {
		return fmt.Errorf("with --expect-offset the input must fit one batch: %w", err)
	} else if err != nil {
		return err
	}
	for _, line := range s.lines {
		d.outcomes <- outcome{line: line, ack: ack}
		ack.Offset++
	}
	return nil
}

// A delaySink schedules records. What arrives during one call goes into the next.
type delaySink struct {
	p     sender
	d     *delivery
	at    time.Time
	after time.Duration

	next  chan *heldRecords // capacity 1; add takes it back to extend it
	taken chan struct{}     // capacity 1
	done  chan struct{}

	timedOut atomic.Pointer[error] // of the first call that used up the delivery time-out
}

const delayChunkBytes = 1 << 20

func (s *delaySink) start(ctx context.Context) {
	s.next, s.taken, s.done = make(chan *heldRecords, 1), make(chan struct{}, 1), make(chan struct{})
	go func() {
		defer close(s.done)
		for h := range s.next {
			task.Signal(s.taken)
			s.schedule(ctx, h.records, h.lines)
		}
	}()
}

func (s *delaySink) add(_ context.Context, line int64, r client.Record) error {
	if err := s.timedOut.Load(); err != nil {
		return *err
	}
	var h *heldRecords
	select {
	case h = <-s.next:
	default:
		h = new(heldRecords)
	}
	h.hold(line, r)
	full := h.bytes >= delayChunkBytes
	for s.next <- h; full && len(s.next) > 0; {
		<-s.taken
	}
	return nil
}

func (s *delaySink) flush(context.Context) {
	close(s.next)
	<-s.done
}

func (s *delaySink) schedule(ctx context.Context, records []client.Record, lines []int64) {
	delayed := make([]client.DelayedRecord, len(records))
	for i, r := range records {
		delayed[i] = client.DelayedRecord{Record: r, At: s.at, After: s.after}
	}
	ids, err := s.p.ScheduleAll(ctx, delayed)
	if errors.Is(err, context.DeadlineExceeded) && !slices.ContainsFunc(ids, func(id client.DelayID) bool { return id != client.DelayID{} }) {
		s.timedOut.CompareAndSwap(nil, new(fmt.Errorf("no record could be scheduled in time: %w", context.DeadlineExceeded)))
	}
	// One bad record fails its whole request, so the others are tried on their own.
	code := wire.CodeOf(err)
	separate := len(records) > 1 && !s.d.atomic && (code == wire.CodeTooLarge || code == wire.CodeInvalidBatch || code == wire.CodeUnknownPartition) && !errors.Is(err, client.ErrIndefinite)
	for i, id := range ids {
		switch {
		case id != client.DelayID{}:
			s.d.outcomes <- outcome{line: lines[i], ack: client.Ack{Topic: records[i].Topic, Partition: id.Target.Partition, Offset: -1}, delay: &ids[i]}
		case separate:
			s.schedule(ctx, records[i:i+1], lines[i:i+1])
		default:
			s.d.outcomes <- outcome{line: lines[i], err: err}
		}
	}
}
