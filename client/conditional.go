package client

import (
	"context"
	"fmt"
	"sync"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/client/internal/sender"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A ConflictError says that ProduceAt appended nothing, because the partition
// does not end where it was expected to. It wraps wire.CodeConflict.
type ConflictError struct {
	Topic         string
	Partition     int32
	Expected, End wire.Offset
}

func (e *ConflictError) Error() string {
	return fmt.Sprintf("produce to %s/%d: %v: the partition ends at offset %d, not %d", e.Topic, e.Partition, wire.CodeConflict, e.End, e.Expected)
}

// Unwrap returns wire.CodeConflict.
func (e *ConflictError) Unwrap() error { return wire.CodeConflict }

// ProduceAt appends the records, all or none, only if their partition ends at the
// offset expected, which the first record then gets. Otherwise it returns a
// *ConflictError. The records must be Pinned to one partition and fit one batch.
//
// With dedup.header, Ack.Repeat says that all of the records are repeats.
//
// It retries within the client's RequestTimeout, and a retry of an attempt that succeeded
// is a success. A conflict after an attempt with an unknown outcome may be with that
// attempt's own records, so its error wraps ErrIndefinite and is not a *ConflictError.
// ProduceAt does not wait for records that the producer has buffered. The producer must be
// idempotent.
func (p *Producer) ProduceAt(ctx context.Context, expected wire.Offset, records ...Record) (Ack, error) {
	if err := p.checkConditional(expected, records); err != nil {
		return Ack{Offset: -1}, err
	}
	ctx, cancel := p.c.bounded(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()
	ack := Ack{Topic: records[0].Topic, Partition: records[0].Partition, Offset: -1}
	failure := &DeliveryError{Topic: ack.Topic, Partition: ack.Partition}
	var result wire.ProduceResult
	result, failure.Err = p.appendAt(ctx, expected, records, failure)
	switch conflict := wire.CodeOf(failure.Err) == wire.CodeConflict; {
	case conflict && failure.Indefinite:
		// The leader may have forgotten the producer, or the earlier attempt may yet be
		// committed. Callers take the code CONFLICT to mean that nothing was appended.
		failure.Err = wire.Errorf(wire.CodeTimeout, "an attempt was not confirmed, and its retry found the partition ending at offset %d, not %d", result.Base, expected)
		return ack, failure
	case conflict:
		return ack, &ConflictError{ack.Topic, ack.Partition, expected, result.Base}
	case failure.Err != nil:
		return ack, failure
	}
	ack.Offset, ack.Time, ack.Epoch = expected, result.AppendTime, result.Epoch
	ack.Repeat = len(result.Repeats) == len(records)
	return ack, nil
}

func (p *Producer) checkConditional(expected wire.Offset, records []Record) error {
	switch {
	case p.ctx.Err() != nil:
		return ErrClosed
	case p.o.NotIdempotent:
		return wire.Errorf(wire.CodeInvalidRequest, "a conditional append needs an idempotent producer and acknowledgements")
	case expected < 0 || len(records) == 0:
		return wire.Errorf(wire.CodeInvalidRequest, "a conditional append needs an offset of 0 or more and at least one record")
	}
	for _, r := range records {
		if !r.Pinned || r.Topic != records[0].Topic || r.Partition != records[0].Partition {
			return wire.Errorf(wire.CodeInvalidRequest, "the records of a conditional append must be pinned to one partition")
		}
	}
	return nil
}

// appendAt counts its attempts, and notes their doubt, in log.
func (p *Producer) appendAt(ctx context.Context, expected wire.Offset, records []Record, log *DeliveryError) (result wire.ProduceResult, err error) {
	t, err := p.c.meta.topic(ctx, log.Topic, false)
	if err != nil {
		return result, err
	}
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: t.id, Partition: log.Partition, Codec: p.o.Codec, MaxBytes: wire.MaxBatchBytes, Pool: frames})
	defer builder.Reset()
	for _, r := range records {
		if ok, err := builder.Add(r.internal().Millis(), r.Key, r.Value, r.Headers); err != nil {
			return result, err
		} else if !ok {
			return result, wire.Errorf(wire.CodeTooLarge, "%d records do not fit one batch", len(records))
		}
	}
	buf, err := builder.Build()
	if err != nil {
		return result, err
	}
	defer buf.Release()
	id, err := p.appenders.take(ctx, p.c)
	if err != nil {
		return result, err
	}
	defer p.appenders.put(id)
	wire.Batch(buf.B).SetProducer(id.Producer, id.Epoch, 0)
	req := wire.ProduceRequest{Acks: p.o.Acks.wire(), TimeoutMillis: uint32(p.c.o.RequestTimeout.Milliseconds() / 4),
		Batches: []wire.Batch{buf.B}, Conditional: true, ExpectedEnd: expected}
	err = p.c.onLeader(ctx, log.Topic, log.Partition, t.id, func(conn *rpc.Conn, _ *topic) error {
		var resp wire.ProduceResponse
		err := conn.Do(ctx, &req, &resp)
		if err == nil && len(resp.Results) != 1 {
			err = fmt.Errorf("%d results for one batch: %w", len(resp.Results), wire.ErrCorrupt)
		}
		if err == nil {
			result = resp.Results[0]
			err = sender.ResultError(&result)
		}
		log.Attempts++
		log.Indefinite = log.Indefinite || err != nil && !retry.Judge(err).Definite
		return err
	})
	return result, err
}

// appenders holds idle producer ids for conditional appends. Each append uses a
// new epoch, so it starts at sequence 0 whatever became of the one before.
type appenders struct {
	mu   sync.Mutex
	idle []wire.InitProducerResponse
}

func (a *appenders) take(ctx context.Context, c *Client) (id wire.InitProducerResponse, err error) {
	a.mu.Lock()
	if n := len(a.idle); n > 0 {
		id, a.idle = a.idle[n-1], a.idle[:n-1]
	}
	a.mu.Unlock()
	if id.Producer == 0 {
		err = c.meta.ask(ctx, &wire.InitProducerRequest{}, &id)
	}
	return id, err
}

func (a *appenders) put(id wire.InitProducerResponse) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if id.Epoch++; id.Epoch < wire.MarkerEpoch {
		a.idle = append(a.idle, id)
	}
}
