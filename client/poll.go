package client

import (
	"context"
	"io"
	"math"
	"slices"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

// A reading is the batch whose records Poll returns at the moment. What it
// needs of the cursor was copied when it was opened, since the cursor may be
// moved meanwhile.
type reading struct {
	cursor *cursor // nil: none
	turn   uint64
	pos    wire.Offset
	bounds bounds

	batch   wire.Batch
	frame   *frame // holds the batch; a reference of its own
	hidden  bool   // a marker, or part of an aborted transaction
	begun   bool   // the decoder is in it
	decoder wire.Decoder
}

// A pollEntry is where a cursor stood before the latest Poll that read from it.
type pollEntry struct {
	poll uint64
	pos  wire.Offset
	seen wire.Epoch
}

// pollBytes bounds the batches one Poll opens, in bytes uncompressed, if it
// has records to return already.
const pollBytes = 4 << 20

// Poll returns the next records, at least one, waiting for them until ctx
// ends. If ctx has ended, it returns that error even if records are ready, and keeps
// them for the next Poll. Between two Polls of a partition nothing is skipped and nothing
// repeated. The slice and all it points to are valid until the next Poll: copy what you keep.
//
// A *FetchError stops one partition. Poll returns it after the records before it, and
// repeats it only while no other partition can be read. Once every range has been read to
// its end, Poll returns ErrEnd.
func (x *Consumer) Poll(ctx context.Context) ([]Message, error) {
	x.polling.Lock()
	defer x.polling.Unlock()
	x.polls++
	x.release()
	for {
		if err := x.ctx.Err(); err != nil {
			return nil, ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return nil, retry.WithCause(err, x.LastError())
		}
		x.fill(ctx)
		if len(x.out) > 0 {
			return x.out, nil
		}
		x.release() // else a wait for room could be for what is held here
		if err := x.trouble(); err != nil || x.interrupted.Swap(false) {
			return nil, err
		}
		select {
		case <-x.news:
		case <-ctx.Done():
		case <-x.ctx.Done():
		}
	}
}

// fill moves records of fetched batches to out. The end of ctx stops it only while out
// is empty, since the cursors have passed the records in out.
func (x *Consumer) fill(ctx context.Context) {
	bytes := 0
	for x.room() && (bytes < pollBytes || len(x.out) == 0) {
		if x.open.cursor == nil && !x.openNext() {
			break
		}
		if len(x.out) == 0 || bytes > 0 {
			bytes += x.open.batch.RecordsLength()
		}
		x.read()
		if len(x.out) == 0 {
			x.open.decoder.Forget() // the headers of records that were not wanted
			if ctx.Err() != nil {
				break
			}
		}
	}
	// What was not written over must not keep old answers from the collector.
	clear(x.out[len(x.out):max(x.stale, len(x.out))])
	x.stale = len(x.out)
}

// room reports whether this Poll takes another record.
func (x *Consumer) room() bool { return len(x.out) < x.o.MaxRecords && !x.open.decoder.Full() }

// openNext opens the next batch that was fetched. It stays with a partition to the end
// of what one answer brought of it, so that answers are done with one after the other.
func (x *Consumer) openNext() bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := len(x.active)
	for i := range n {
		c := x.active[(x.first+i)%n]
		if c.paused {
			continue
		}
		b := c.readable(x.drop)
		if b == nil || x.hold != nil && b.LeaderEpoch() >= c.fence.horizon && x.hold(c, b.LeaderEpoch()) {
			continue
		}
		if x.first = (x.first + i) % n; len(b) == len(c.chunks[0].data) {
			x.first++
		}
		r := &x.open
		r.cursor, r.turn, r.pos, r.bounds = c, c.turn, c.pos, c.bounds
		r.batch, r.frame, r.begun = b, c.chunks[0].frame, false
		r.hidden = c.chunks[0].hides(b)
		r.frame.refs++
		return true
	}
	return false
}

// read moves records of the open batch to out until it or the room is at its
// end. The cursor advances only if it was not moved meanwhile.
func (x *Consumer) read() {
	r, from := &x.open, len(x.out)
	done, err := r.take(x)

	x.mu.Lock()
	defer x.mu.Unlock()
	c := r.cursor
	if c.turn != r.turn {
		clear(x.out[from:])
		x.out = x.out[:from]
		r.end(x)
		return
	}
	if x.batches != nil {
		x.batches = append(x.batches[:from], slices.Repeat([]int64{r.batch.Identity()}, len(x.out)-from)...)
	}
	if n := len(x.out) - from; n > 0 || err != nil {
		x.c.observer.observePartition(ActivityConsume, c, Sample{Records: n, Err: err})
	}
	if c.entry.poll != x.polls {
		c.entry = pollEntry{x.polls, c.pos, c.seen}
	}
	switch {
	case err != nil:
		if len(x.out) > from {
			c.advance(r.batch, x.out[len(x.out)-1].Offset+1)
		}
		c.fail(err, nil)
		c.err.Offset = c.pos
		if wire.CodeOf(err) != wire.CodeTooLarge {
			c.err.From, c.err.To = max(c.pos, r.batch.BaseOffset()), r.batch.NextOffset()
		}
		x.moved(c.forget())
	case done:
		c.passed(r.batch)
		c.readable(x.drop) // so that the end of a range is seen now
	case len(x.out) > from:
		c.advance(r.batch, x.out[len(x.out)-1].Offset+1)
	}
	if done || err != nil {
		r.end(x)
	}
}

// take decodes records to x.out as far as there is room. done says that the
// batch is at its end.
func (r *reading) take(x *Consumer) (done bool, err error) {
	if !r.begun {
		if err := r.batch.Verify(); err != nil {
			return false, err
		}
		if r.hidden || r.batch.Count() == 0 {
			return true, nil
		}
		if err := r.decoder.Open(r.batch); err != nil {
			return false, err
		}
		r.begun, r.decoder.Topic = true, r.cursor.topic
	}
	if len(x.out) == cap(x.out) {
		x.out = slices.Grow(x.out, min(r.batch.Count(), x.o.MaxRecords-len(x.out)))
	}
	room := x.out[len(x.out):min(cap(x.out), x.o.MaxRecords)]
	n, err := r.decoder.Read(room)
	if !r.whole() {
		n = r.sift(room[:n])
	}
	if f := x.o.Filter; f != nil { // a batch that the broker cannot decode comes whole
		n = len(slices.DeleteFunc(room[:n], func(m Message) bool { return !f.Matches(&m.Record) }))
	}
	x.out = x.out[:len(x.out)+n]
	if err == io.EOF {
		return true, nil
	}
	return false, err
}

// sift moves those of ms to the front that are wanted, and returns how many they are.
func (r *reading) sift(ms []Message) int {
	return len(slices.DeleteFunc(ms, func(m Message) bool { return m.Offset < r.pos || !r.bounds.hold(&m.Record, m.AppendTime) }))
}

// whole reports whether each of the batch's records is wanted.
func (r *reading) whole() bool {
	b := &r.bounds
	return r.pos <= r.batch.BaseOffset() && (b.stop == noStop || r.batch.LastOffset() < b.stop) &&
		b.since == math.MinInt64 && b.before == math.MaxInt64
}

// end closes the batch; its memory lives on until the next Poll. x.mu is held.
func (r *reading) end(x *Consumer) {
	if r.cursor == nil {
		return
	}
	if b := r.decoder.Take(); b != nil {
		x.scratch = append(x.scratch, b)
	}
	x.held = append(x.held, r.frame)
	r.cursor, r.batch, r.frame = nil, nil, nil
}

// release gives up the memory of what the last Poll returned.
func (x *Consumer) release() {
	x.out = x.out[:0]
	x.open.decoder.Forget()
	for i, b := range x.scratch {
		b.Release()
		x.scratch[i] = nil
	}
	x.scratch = x.scratch[:0]
	if len(x.held) == 0 {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	for i, f := range x.held {
		x.unref(f)
		x.held[i] = nil
	}
	x.held = x.held[:0]
}

// trouble returns the error Poll has to report when it has no records. Only now
// that all before it were returned a position that is gone may be reset.
func (x *Consumer) trouble() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	stopped, end := len(x.active) == len(x.cursors), ErrEnd
	for _, c := range x.active {
		failed := c.err != nil && len(c.chunks) == 0 && !x.reset(c)
		if failed && !c.told {
			c.told = true
			return c.err
		}
		if failed {
			end = c.err
		}
		stopped = stopped && c.stopped()
	}
	if stopped && len(x.active) > 0 {
		return end
	}
	return nil
}
