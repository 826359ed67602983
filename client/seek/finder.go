package seek

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const (
	// maxCounters bounds the partitions that a Finder reads at once, each on its own connections.
	maxCounters = 8
	// counterBytes bounds the prefetched data of each.
	counterBytes = 4 << 20
	// maxStall is how long a count may make no progress.
	maxStall = 30 * time.Second
)

// A Finder says where places lie in partitions. It is safe for concurrent use, apart from Close.
//
// Transaction markers and compaction leave offsets without records, so it reads
// the records that a place such as "the newest 10" counts. It does so once for each target.
type Finder struct {
	c             *client.Client
	by            client.Clock
	readCommitted bool
	counters      chan *client.Consumer // those that are idle; nil: not created yet
	counted       sync.Map              // Target to wire.Offset
}

// NewFinder returns a finder that takes times by the given clock, and counts the
// records that a consumer with that isolation gets. The caller must close it.
func NewFinder(c *client.Client, by client.Clock, readCommitted bool) *Finder {
	f := &Finder{c: c, by: by, readCommitted: readCommitted, counters: make(chan *client.Consumer, maxCounters)}
	for range maxCounters {
		f.counters <- nil
	}
	return f
}

// Close waits for running counts, and closes their connections.
func (f *Finder) Close() {
	for range maxCounters {
		if x := <-f.counters; x != nil {
			x.Close()
		}
	}
}

// Range says what a window is in one partition.
func (f *Finder) Range(ctx context.Context, topic string, partition int32, w Window) (r client.Range, err error) {
	if r.From, err = f.position(ctx, Target{topic, partition, w.From}); err != nil || w.To.Kind == Never {
		return r, err
	}
	r.To, err = f.position(ctx, Target{topic, partition, w.To})
	return r, err
}

// Counts reports whether a Finder has to read records for p.
func (p Place) Counts() bool { return (p.Kind == AtStart || p.Kind == AtEnd) && p.N != 0 }

// A Location is where a target lies, and the bounds of its partition.
type Location struct {
	Offset     wire.Offset // may be outside the bounds; math.MaxInt64: no record has reached the time
	Start, End wire.Offset
}

// Nearest returns the offset, or the nearer bound if it lies outside.
func (l Location) Nearest() wire.Offset { return min(max(l.Offset, l.Start), l.End) }

// Locate looks a target up.
func (f *Finder) Locate(ctx context.Context, t Target) (Location, error) {
	position, err := f.position(ctx, t)
	lookUp := func(at client.Position) wire.Offset {
		var found client.Found
		if err == nil {
			found, err = f.c.Offset(ctx, t.Topic, t.Partition, at)
		}
		return found.Offset
	}
	// In this order, a log that grows meanwhile does not put the offset outside it.
	l := Location{Start: lookUp(client.Start()), Offset: lookUp(position), End: lookUp(client.End())}
	if l.Offset < 0 {
		l.Offset = math.MaxInt64
	}
	return l, err
}

func (f *Finder) position(ctx context.Context, t Target) (client.Position, error) {
	n := wire.Offset(t.Place.N)
	switch kind := t.Place.Kind; {
	case kind == AtOffset:
		return client.At(n), nil
	case kind == AtTime:
		return client.AtTime(f.by, t.Place.N), nil
	case kind == AtEnd && n == 0:
		return client.End(), nil
	}
	if offset, ok := f.counted.Load(t); ok {
		return client.At(offset.(wire.Offset)), nil
	}
	start, err := f.c.Offset(ctx, t.Topic, t.Partition, client.Start())
	if err != nil || n == 0 {
		return client.At(start.Offset), err
	}
	last := client.End()
	if f.readCommitted {
		last = last.Stable()
	}
	end, err := f.c.Offset(ctx, t.Topic, t.Partition, last)
	if err != nil {
		return last, err
	}
	find := f.afterOldest
	if t.Place.Kind == AtEnd {
		find = f.beforeNewest
	}
	offset, err := find(ctx, t, start.Offset, max(start.Offset, end.Offset), n)
	if err != nil {
		return last, fmt.Errorf("count the records of %s/%d: %w", t.Topic, t.Partition, err)
	}
	f.counted.Store(t, offset)
	return client.At(offset), nil
}

// afterOldest returns the offset after the oldest n records. It is beyond end if there are fewer.
func (f *Finder) afterOldest(ctx context.Context, t Target, start, end, n wire.Offset) (wire.Offset, error) {
	if n > end-start {
		return start + min(n, math.MaxInt64-start), nil
	}
	next, counted, err := f.count(ctx, t, start, end, n)
	return next + n - counted, err
}

// beforeNewest returns the offset from which n records remain, or start if there are no more.
// It reads backwards in growing steps, of which a log without gaps needs one.
func (f *Finder) beforeNewest(ctx context.Context, t Target, start, end, n wire.Offset) (wire.Offset, error) {
	for step := n; n < end-start; step *= 2 {
		from := end - min(step, end-start)
		_, counted, err := f.count(ctx, t, from, end, math.MaxInt64)
		if err == nil && counted > n {
			from, _, err = f.count(ctx, t, from, end, counted-n)
		}
		if err != nil || counted >= n {
			return from, err
		}
		end, n = from, n-counted
	}
	return start, nil
}

// count counts up to limit records in [from, to), and returns the offset of the next one, or to.
// A damaged offset counts as a record.
func (f *Finder) count(ctx context.Context, t Target, from, to, limit wire.Offset) (next, counted wire.Offset, err error) {
	var x *client.Consumer
	select {
	case x = <-f.counters:
	case <-ctx.Done():
		return 0, 0, ctx.Err()
	}
	defer func() { f.counters <- x }()
	if x == nil {
		x, err = f.c.NewConsumer(client.ConsumerOptions{ReadUncommitted: !f.readCommitted, BufferBytes: counterBytes})
	}
	if err == nil {
		err = x.Assign(ctx, t.Topic, t.Partition, client.Range{From: client.At(from), To: client.At(to)})
	}
	if err != nil {
		return 0, 0, err
	}
	defer x.Unassign(t.Topic, t.Partition)
	for err == nil {
		var records []client.Message
		records, err = pollUnlessStalled(ctx, x, t)
		if left := limit - counted; wire.Offset(len(records)) > left {
			return records[left].Offset, limit, nil
		}
		counted += wire.Offset(len(records))
		switch stop, ok := errors.AsType[*client.FetchError](err); {
		case ok && stop.Offset < stop.Start: // retention was faster
			err = x.Seek(ctx, t.Topic, t.Partition, client.At(stop.Start))
		case ok && stop.Offset < stop.To:
			first := min(max(stop.From, stop.Offset), to)
			damaged := min(stop.To, to) - first
			if left := limit - counted; damaged > left {
				return first + left, limit, nil
			}
			counted += damaged
			err = x.Seek(ctx, t.Topic, t.Partition, client.At(stop.To))
		}
	}
	if err == client.ErrEnd {
		err = nil
	}
	return to, counted, err
}

// pollUnlessStalled returns neither records nor an error if it has only passed hidden records.
func pollUnlessStalled(ctx context.Context, x *client.Consumer, t Target) ([]client.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, maxStall)
	defer cancel()
	before, _, _ := x.Position(t.Topic, t.Partition)
	records, err := x.Poll(ctx)
	if after, _, _ := x.Position(t.Topic, t.Partition); after > before && errors.Is(err, context.DeadlineExceeded) {
		return nil, nil
	}
	return records, err
}
