package client

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client/worker"
)

// Emit attaches records to the success of the handler that was given d.
//
// A handler that skips repeats must still emit on a repeat. The records are written only after it
// has returned, so a crash between its own save and that write would otherwise lose them.
//
// The handler does not wait for the write. The delivery is acknowledged once its records are stored,
// and where keys have an order, the next record of its key waits until then. The records are stored
// at least once, and in order for each topic and key. If the handler fails, panics or returns
// after its Timeout, none is written.
//
// A write that may yet succeed, also to a topic that does not exist, is retried without counting an
// attempt, and Client.LastError says why. Any other fails the attempt, although others of its records may
// be stored. While 10,000 records or 16 MiB wait to be stored, no further call of the handler starts.
//
// Emit copies the records' bytes, and is safe for concurrent use. It panics if the handler has already
// succeeded, or if d was not given to a handler: in a unit test, use Handler.Call. After a
// failure it does nothing.
func (d Delivery) Emit(records ...Record) {
	b := d.outbox
	if b == nil {
		panic("client: Emit needs a Delivery from Handle, HandleBatch or, in a test, Handler.Call")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.call != d.call || b.outcomes != nil && b.outcomes[d.index] == nil:
		panic("client: Emit was called after the handler had succeeded")
	case b.outcomes != nil:
		return
	}
	for i := range records {
		if b.emitted == nil {
			b.emitted = make([][]Record, b.size)
		}
		if b.emitted[d.index] == nil {
			b.emitted[d.index] = make([]Record, 0, len(records))
		}
		b.emitted[d.index] = append(b.emitted[d.index], records[i].clone())
	}
}

// Call runs h once without a cluster, for a unit test. It returns the records that Handle would
// write, and the attempt's outcome.
func (h Handler) Call(ctx context.Context, d Delivery) (emitted []Record, err error) {
	all, outcomes := BatchHandler(h.asBatch).Call(ctx, []Delivery{d})
	return all[0], outcomes[0]
}

// Call is Handler.Call for a batch. Both results are parallel to it.
func (h BatchHandler) Call(ctx context.Context, batch []Delivery) (emitted [][]Record, outcomes []error) {
	emitted = make([][]Record, len(batch))
	BatchHandler(h.checked).attempt(ctx, slices.Clone(batch), 0, func(errs []error, records [][]Record) {
		outcomes = errs
		copy(emitted, records)
	})
	return emitted, outcomes
}

// An outbox collects what one call of a handler emits. It is reused, so that handlers which emit
// nothing allocate nothing for it.
type outbox struct {
	mu       sync.Mutex
	call     uint32     // tells its present deliveries from earlier ones
	size     int        // of the batch
	emitted  [][]Record // parallel to the batch; nil until the first record
	outcomes []error    // of a call with a failure, after which it is not reused
}

var outboxes = sync.Pool{New: func() any { return new(outbox) }}

// openOutbox lets the deliveries of a call emit.
func openOutbox(batch []Delivery) *outbox {
	b := outboxes.Get().(*outbox)
	b.size = len(batch)
	for i := range batch {
		batch[i].outbox, batch[i].call, batch[i].index = b, b.call, uint16(i)
	}
	return b
}

var errEmitTimeout = fmt.Errorf("the handler returned too late for its emitted records: %w", context.DeadlineExceeded)

// close ends the call, and returns the records of the deliveries that have succeeded, or nil. If ctx
// is past its deadline, those with records fail instead.
func (b *outbox) close(ctx context.Context, outcomes []error) (emitted [][]Record) {
	b.mu.Lock()
	defer b.mu.Unlock()
	emitted, b.emitted = b.emitted, nil
	late := emitted != nil && pastDeadline(ctx)
	for i := range emitted {
		if late && emitted[i] != nil && outcomes[i] == nil {
			outcomes[i] = errEmitTimeout
		}
		if outcomes[i] != nil {
			emitted[i] = nil
		}
	}
	if slices.ContainsFunc(outcomes, func(err error) bool { return err != nil }) {
		b.outcomes = outcomes
	} else {
		b.call++
		outboxes.Put(b)
	}
	return emitted
}

func pastDeadline(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	if !ok || time.Now().Before(deadline) {
		return false
	}
	<-ctx.Done() // if the deadline is that of Handle, the failure must be seen as part of the stop
	return true
}

// traceEmitted adds the trace context of ctx to what d has emitted. Its call has not ended.
func (tr tracing) traceEmitted(ctx context.Context, d Delivery) {
	b := d.outbox
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.emitted != nil && b.emitted[d.index] != nil {
		b.emitted[d.index] = tr.records(ctx, b.emitted[d.index])
	}
}

// writes prepares the emitted records of a call for a queue's worker.
func (em *emitter) writes(emitted [][]Record) (writes []worker.Write) {
	for i, records := range emitted {
		if records == nil {
			continue
		}
		if writes == nil {
			writes = make([]worker.Write, len(emitted))
		}
		writes[i] = em.Prepare(internalRecords(records))
	}
	return writes
}

func (r Record) clone() Record {
	r.Key, r.Value, r.Headers, _ = copyContent(r.Key, r.Value, r.Headers)
	return r
}
