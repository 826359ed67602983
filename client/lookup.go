package client

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// LookupOptions say what Lookup returns.
type LookupOptions struct {
	// Filter must have a key or a header.
	Filter wire.Filter
	// Range applies to each partition; two times make a window. The zero Range is the whole
	// topic, and a zero To is its current end.
	Range Range
	// ReadUncommitted and ReadCommitted, the default, are as in ConsumerOptions.
	ReadUncommitted, ReadCommitted bool
	// MaxBytes bounds the memory of the result. 0 is 64 MiB.
	MaxBytes int64
}

// Lookup returns the matching records of all partitions of a topic, in the order of their
// appends. The brokers use the topic's index.keys and index.headers, scan what those do not
// cover, and send only the matches. The messages belong to the caller.
//
// The result is complete, or there is an error: TOO_LARGE beyond MaxBytes, a *FetchError for
// damaged records, or that of ctx while a partition is unavailable or waits for an open
// transaction. To stream the matches or show progress, use a Consumer with ConsumerOptions.Filter.
func (c *Client) Lookup(ctx context.Context, topic string, o LookupOptions) ([]Message, error) {
	if o.Filter.IsZero() || o.MaxBytes < 0 {
		return nil, errors.New("client: a look-up needs a key or a header, and MaxBytes must not be negative")
	}
	if o.Range.endless() {
		o.Range.To = End()
	}
	x, err := c.NewConsumer(ConsumerOptions{Filter: &o.Filter, ReadUncommitted: o.ReadUncommitted, ReadCommitted: o.ReadCommitted})
	if err != nil {
		return nil, err
	}
	defer x.Close()
	if err := x.assignExisting(ctx, topic, o.Range); err != nil {
		return nil, err
	}
	found, err := x.collect(ctx, cmp.Or(o.MaxBytes, 64<<20))
	return inAppendOrder(found), err
}

// assignExisting assigns what all partitions hold now of a range that has an end.
func (x *Consumer) assignExisting(ctx context.Context, topic string, r Range) error {
	bounded, cancel := x.c.bounded(ctx)
	defer cancel()
	t, err := x.c.meta.topic(bounded, topic, true) // cached metadata may lack added partitions
	if err != nil {
		return err
	}
	return task.Limited(len(t.parts), maxLookups, func(p int) error {
		r := r
		if r.To.kind == exactly { // or the consumer would wait for that offset
			end, err := x.c.Offset(ctx, topic, int32(p), End())
			if err != nil {
				return err
			}
			r.To = At(min(end.Offset, wire.Offset(r.To.n)))
		}
		return x.Assign(ctx, topic, int32(p), r)
	})
}

// collect copies the records up to the end of all ranges.
func (x *Consumer) collect(ctx context.Context, maxBytes int64) (found []Message, _ error) {
	for size := int64(0); size <= maxBytes; {
		messages, err := x.Poll(ctx)
		if gone, ok := errors.AsType[*FetchError](err); ok && gone.Offset < gone.Start {
			err = x.Seek(ctx, gone.Topic, gone.Partition, At(gone.Start)) // retention was faster
		}
		if errors.Is(err, ErrEnd) {
			return found, nil
		} else if err != nil {
			return nil, err
		}
		for _, m := range messages {
			size += detach(&m.Record)
			found = append(found, m)
		}
	}
	return nil, wire.Errorf(wire.CodeTooLarge, "the matches exceed %d bytes; narrow the range, or use a Consumer with a Filter", maxBytes)
}

// detach gives r its own memory, and returns about how many bytes its message then takes.
func detach(r *wire.Record) int64 {
	const messageBytes, headerBytes = 128, 48
	r.Key, r.Value, r.Headers = bytes.Clone(r.Key), bytes.Clone(r.Value), slices.Clone(r.Headers)
	size := messageBytes + len(r.Key) + len(r.Value)
	for i, h := range r.Headers {
		r.Headers[i] = wire.Header{Key: bytes.Clone(h.Key), Value: bytes.Clone(h.Value)}
		size += headerBytes + len(h.Key) + len(h.Value)
	}
	return int64(size)
}

// inAppendOrder merges the partitions by append time. Each keeps its order, also if a clock was set back.
func inAppendOrder(found []Message) []Message {
	type ranked struct {
		Message
		time int64
	}
	all, latest := make([]ranked, len(found)), map[int32]int64{}
	for i, m := range found {
		latest[m.Partition] = max(latest[m.Partition], m.AppendTime)
		all[i] = ranked{m, latest[m.Partition]}
	}
	slices.SortFunc(all, func(a, b ranked) int {
		return cmp.Or(cmp.Compare(a.time, b.time), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.Offset, b.Offset))
	})
	for i := range all {
		found[i] = all[i].Message
	}
	return found
}
