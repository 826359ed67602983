package repl

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/pending"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A writer takes a leader's writes through three steps of one iteration: stage,
// appendStaged and acknowledge. The event loop owns it.
type writer struct {
	rt    *sched.Runtime
	log   *localLog
	times *Times

	// Empty between iterations.
	staged      []stagedWrite  // in order of arrival, including duplicates
	batches     []wire.Batch   // of the staged writes that are not duplicates
	stagedSpace [1]stagedWrite // their first memory, beside what else a write touches
	batchSpace  [1]wire.Batch
	next        wire.Offset // of the next staged batch; valid while batches is not empty

	// Writes that wait for followers have their own queue, so that they do not delay
	// those with acks=1. Both queues and staged together hold at most MaxUnacked.
	local, replicated pending.Acks

	txns txnFlushes

	iterations uint32        // counts those with writes
	sampledAt  time.Duration // when this iteration began; 0: it is not sampled for times
}

// A stagedWrite has passed the checks of its producer's state.
type stagedWrite struct {
	write     *Write           // the caller's; nil once it has left the stage
	at        storage.Appended // its place in the log, or that of its original
	duplicate bool
}

func (wr *writer) init(rt *sched.Runtime, log *localLog, maxUnacked int, times *Times) {
	*wr = writer{
		rt: rt, log: log, times: times,
		local:      pending.NewAcks(maxUnacked, &times.Flush),
		replicated: pending.NewAcks(maxUnacked, &times.Replication),
		txns:       txnFlushes{waiting: pending.NewAcks(maxUnacked, nil)},
		iterations: uint32(log.name.ID.Partition), // or partitions with few writes would never be sampled
	}
	wr.staged, wr.batches = wr.stagedSpace[:0], wr.batchSpace[:0]
}

func (wr *writer) unacked() int { return wr.local.Len() + wr.replicated.Len() }

// full reports whether another write would exceed MaxUnacked.
func (wr *writer) full() bool { return wr.unacked()+len(wr.staged) >= wr.local.Cap() }

// stage checks w against its producer's earlier writes, including the staged ones,
// and keeps it for appendStaged. An error is definite, and the caller must respond.
func (wr *writer) stage(w *Write, now mem.Now) error {
	if wr.full() {
		if wr.log.dir.disk.Slow() {
			return errDiskSlow
		}
		return errTooManyAcks
	}
	if len(wr.batches) == 0 {
		wr.next = wr.log.flush.End()
	}
	original, duplicate, err := wr.log.storage.Producers().StageWith(w.Batch, wr.next, now, w.Rules)
	if err == wire.CodeBusy {
		return errTooManyProducers
	}
	if conflict, ok := err.(*storage.Conflict); ok {
		// It waits like a duplicate, until the end that it names is committed. Before
		// that, a failover could still bring back an earlier attempt of this write.
		done := w.Done
		w.Done = func(at storage.Appended, err error) { done(at, cmp.Or(err, error(conflict))) }
		original, duplicate, err = storage.Appended{First: -1, Last: -1}, true, nil
	}
	if err != nil {
		return err
	}
	if w.Times != nil {
		w.Times.Taken = wr.rt.Mono()
	}
	s := stagedWrite{write: w, at: original, duplicate: duplicate}
	if duplicate {
		s.write.release()
	} else {
		if w.Rules.Thinned != nil {
			w.Batch = w.Rules.Thinned
		}
		s.at = storage.Appended{First: wr.next, Last: wr.next + wire.Offset(w.Batch.LastOffsetDelta()), Bytes: int64(len(w.Batch))}
		wr.next = s.at.Last + 1
		wr.batches = appendMoving(wr.batches, w.Batch)
	}
	wr.staged = appendMoving(wr.staged, s)
	return nil
}

// appendStaged appends all staged batches with one call, or fails their writes.
func (wr *writer) appendStaged(epoch wire.Epoch, now mem.Now) {
	if len(wr.batches) == 0 {
		return
	}
	at, err := wr.appendBatches(epoch, now)
	clear(wr.batches)
	wr.batches = emptied(wr.batches)
	if err != nil {
		if refusal := wr.log.appendFailed(err, now); refusal != nil {
			wr.failStaged(refusal)
		}
		return
	}
	for i := range wr.staged {
		if s := &wr.staged[i]; !s.duplicate {
			s.at.Time = at.Time
			wr.log.maybeRequireFlush(s.write.Batch, wr.txns.defers(s.write, epoch))
			s.write.release()
		}
	}
	if at.Rolled {
		wr.log.reportRoll()
		// Without this, a fast log would exceed its size by gigabytes between two
		// periodic checks, and then lose them all at once.
		wr.log.applyRetention(now)
	}
}

// appendBatches appends, and records the duration if the iteration is sampled.
func (wr *writer) appendBatches(epoch wire.Epoch, now mem.Now) (storage.Appended, error) {
	for i := range wr.staged {
		now.Wall = max(now.Wall, wr.staged[i].write.MinTime)
	}
	if wr.sampledAt == 0 {
		return wr.log.append(wr.batches, wr.next, epoch, now)
	}
	began := wr.rt.Mono()
	at, err := wr.log.append(wr.batches, wr.next, epoch, now)
	wr.times.Append.Record(wr.rt.Mono() - began)
	return at, err
}

// acknowledge queues the acks of the staged writes, and completes all that are
// due. The appended records must have been published.
func (wr *writer) acknowledge(hasFollowers bool, now mem.Now) {
	written := wr.log.flush.Written()
	for i := range wr.staged {
		if s := &wr.staged[i]; !s.duplicate {
			written -= s.at.Bytes
		}
	}
	for i := range wr.staged {
		s := wr.staged[i]
		wr.staged[i] = stagedWrite{} // so that a panic does not complete it twice
		if !s.duplicate {
			written += s.at.Bytes
		}
		wr.queueAck(&s, written, hasFollowers)
	}
	wr.staged = emptied(wr.staged)

	for _, q := range [...]*pending.Acks{&wr.local, &wr.replicated} {
		q.Complete(&wr.log.flush.State, wr.log.offsets.highWatermark, now)
		q.Expire(now)
	}
}

// queueAck queues the ack of s, after which the log had written bytes. With acks=0
// it completes s at once.
func (wr *writer) queueAck(s *stagedWrite, written int64, hasFollowers bool) {
	w := s.write
	if w.Times != nil {
		w.Times.Appended = wr.rt.Mono()
	}
	if w.At != nil {
		*w.At = s.at
	}
	if w.Placed != nil && s.at.First >= 0 {
		w.Placed()
	}
	if w.Acks == wire.AcksNone || s.duplicate && mem.Mutant("duplicate answered before its original is durable") {
		w.Done(s.at, nil)
		return
	}
	ack := pending.Ack{
		End:      s.at.Last + 1,
		Written:  written,
		All:      w.Acks == wire.AcksAll && !mem.Mutant("ack before the ISR has the batch"),
		At:       s.at,
		Done:     w.Done,
		Deadline: w.Deadline,
		Since:    wr.sampledAt,
		Times:    (*pending.Times)(w.Times),
	}
	if s.duplicate && s.at.First < 0 {
		ack.End = wr.log.flush.End() // the original's offset is forgotten, but lies below
	}
	if ack.All && hasFollowers {
		wr.replicated.Push(ack)
	} else {
		wr.local.Push(ack)
	}
}

// awaitCommit calls done as for an acks=all write that ends at the log end.
// The writer must not be full.
func (wr *writer) awaitCommit(deadline time.Duration, done func(error)) {
	wr.replicated.Push(pending.Ack{
		End:      wr.log.flush.End(),
		Written:  wr.log.flush.Written(),
		All:      true,
		Deadline: deadline,
		Done:     func(_ storage.Appended, err error) { done(err) },
	})
}

// needsFlush reports whether an ack waits for this node's disk.
func (wr *writer) needsFlush(now mem.Now) bool {
	state := &wr.log.flush.State
	return wr.local.NeedsFlush(state, now) || wr.replicated.NeedsFlush(state, now)
}

// deadline returns when the next write may time out, or 0.
func (wr *writer) deadline(now mem.Now) time.Duration {
	return earliest(now, wr.local.Deadline(), wr.replicated.Deadline(), wr.txns.waiting.Deadline())
}

// failStaged fails the writes of an append that did not happen. Duplicates of
// batches already in the log stay staged.
func (wr *writer) failStaged(err error) {
	kept := wr.staged[:0]
	for i := range wr.staged {
		s := wr.staged[i]
		wr.staged[i] = stagedWrite{}
		if s.duplicate && s.at.First >= 0 && s.at.First < wr.log.flush.End() {
			kept = append(kept, s)
			continue
		}
		s.fail(err)
	}
	wr.staged = kept
}

// fail fails every staged or waiting write.
func (wr *writer) fail(err error) {
	wr.local.Fail(err)
	wr.replicated.Fail(err)
	wr.txns.waiting.Fail(err)
	for i := range wr.staged {
		s := wr.staged[i]
		wr.staged[i] = stagedWrite{}
		s.fail(err)
	}
	clear(wr.batches)
	wr.staged, wr.batches = wr.staged[:0], wr.batches[:0]
}

// fail fails the write, unless it has left the stage already.
func (s *stagedWrite) fail(err error) {
	if s.write != nil {
		s.write.refuse(err)
	}
}
