package dataplane

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// ListOffsets answers each query, in order. queries must not change until done is called.
func (d *Plane) ListOffsets(who *admission.Caller, queries []wire.OffsetQuery, readCommitted bool, done func([]wire.OffsetResult, error)) {
	d.listOffsets(who, queries, readCommitted, make([]wire.OffsetResult, 0, len(queries)), done)
}

// listOffsets answers the queries that have no result yet.
func (d *Plane) listOffsets(who *admission.Caller, queries []wire.OffsetQuery, readCommitted bool, results []wire.OffsetResult, done func([]wire.OffsetResult, error)) {
	answer := func() {
		for _, q := range queries[len(results):] {
			r := wire.OffsetResult{Time: -1, Epoch: wire.NoEpoch}
			err := d.findOffset(who, q, readCommitted, &r)
			if download, ok := err.(pendingRead); ok {
				download.Notify(func() { d.listOffsets(who, queries, readCommitted, results, done) })
				return
			}
			if err != nil || r.Offset < 0 {
				r.Code, r.Offset, r.Time = wire.CodeOf(err), -1, -1
			}
			if bad, ok := errors.AsType[*storage.CorruptRange](err); ok {
				r.Offset, r.Time = bad.From, int64(bad.To)
			}
			results = append(results, r)
		}
		done(results, nil)
	}
	if q := d.offsetsQueue(queries); q == nil {
		answer()
	} else if !q.Submit(answer, func() { done(nil, ErrPanic) }) {
		d.Admission.Refused(who, errBusy)
		done(nil, errBusy)
	}
}

// offsetsQueue returns where to run queries, or nil if none reads the log.
func (d *Plane) offsetsQueue(queries []wire.OffsetQuery) (queue *work.Queue) {
	for _, q := range queries {
		if q.Kind == wire.Earliest || q.Kind == wire.Latest || q.Kind == wire.IntactEnd {
			continue
		}
		if _, p, err := d.Reader(wire.PartitionID{Topic: q.Topic, Partition: q.Partition}); err == nil {
			return d.IO(p.Dir())
		}
		queue = d.cpu // the partition may come online before the query runs
	}
	return queue
}

func (d *Plane) findOffset(who *admission.Caller, q wire.OffsetQuery, readCommitted bool, r *wire.OffsetResult) error {
	id := wire.PartitionID{Topic: q.Topic, Partition: q.Partition}
	if _, err := d.ResolveFor(who, d.Rights.ListOffsets, d.Image(), id); err != nil {
		return err
	}
	v, p, err := d.Reader(id)
	if err != nil {
		return err
	}
	r.Epoch = v.Epoch
	if err := checkEpoch(q.Epoch, v.Epoch); err != nil {
		return err
	}
	if q.Kind == wire.IntactEnd {
		end, certain := intactEnd(v, d.Image().Partition(id), wire.Epoch(min(max(q.Time, 0), int64(v.Epoch))))
		r.Offset, r.Time = end, int64(certain)
		return v.Err
	}
	// A failed disk serves only flushed records; the next leader knows the real end.
	if state := d.Image().Partition(id); q.Kind != wire.Earliest && v.Err != nil && state != nil && len(state.Replicas) > 1 {
		return v.Err
	}
	// A new leader's high watermark may be below one that clients have seen.
	if q.Kind != wire.Earliest && v.Err == nil && !v.Ready() {
		return wire.CodeOffsetNotAvailable
	}
	switch bound := readBound(v, readCommitted); q.Kind {
	case wire.Earliest:
		r.Offset = v.Start
	case wire.Latest:
		r.Offset = v.Committed // on a failed disk, a reader gets the error before it reaches that
		if readCommitted {
			r.Offset = min(v.Committed, v.Stable)
		}
	case wire.PastFork:
		err = d.findPastFork(id, v, wire.Offset(q.Time), bound, r)
	case wire.Greatest:
		r.Offset, r.Time, err = d.findGreatest(id, v, bound)
	case wire.AtEventTime:
		r.Offset, r.Time, err = d.findTime(id, v, storage.EventTime, q.Time, bound)
	case wire.AtAppendTime:
		r.Offset, r.Time, err = d.findTime(id, v, storage.AppendTime, q.Time, bound)
	}
	if err == nil && v.Bound() < v.Committed && (r.Offset < 0 || q.Kind == wire.Greatest) {
		return v.Err // the result may lie among the records that a failed disk does not serve
	}
	if errors.Is(err, wire.CodeOutOfRange) && d.tiered(id.Topic) {
		return wire.CodeOffsetNotAvailable // the segment has just moved to the store
	}
	return unlessRepairable(p, err)
}

// intactEnd returns where the records of later leader epochs begin in v's log. If the log
// lacks the epoch, an election may have brought back a tail that it had replaced; no such
// record lies below certain.
func intactEnd(v *repl.View, p *coord.Partition, epoch wire.Epoch) (end, certain wire.Offset) {
	found, end := v.Log.EpochEnd(epoch)
	if found != epoch && p != nil && p.LossEpoch > epoch && p.LossOffset >= 0 {
		return end, min(end, max(p.LossOffset, v.Log.Start()))
	}
	return end, end
}

// Trim deletes the records below before. done receives the new log start once it is durable.
func (d *Plane) Trim(who *admission.Caller, id wire.PartitionID, before wire.Offset, done func(start wire.Offset, err error)) {
	t, err := d.ResolveFor(who, d.Rights.Trim, d.Image(), id)
	if err != nil {
		done(-1, err)
		return
	}
	p, err := d.Leader(id)
	if err == nil && d.CheckTrim != nil && before > d.View(p).Start {
		err = d.CheckTrim(t, id)
	}
	if err != nil {
		done(-1, err)
		return
	}
	trim := (*repl.Partition).Trim
	if d.tiered(id.Topic) {
		trim = d.Remote.Trim
	}
	trim(p, before, func(start wire.Offset, err error) {
		if err != nil || who == nil || d.Trimmed == nil {
			done(start, err)
			return
		}
		d.Trimmed(id, min(before, start), func() { done(start, nil) })
	})
}
