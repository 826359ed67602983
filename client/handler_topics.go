package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/teralog/teralog/wire"
)

// handlerTopicSettings suit retry and dead-letter topics. These hold the only copy
// that the group will read, and it is larger than the original.
var handlerTopicSettings = []wire.Setting{
	{Key: "flush", Value: "sync"},
	{Key: "max.batch.bytes", Value: fmt.Sprint(wire.MaxBatchBytes)},
	{Key: "retention.age", Value: "none"},
	{Key: "segment.bytes", Value: "64MiB"},
}

// ensureHandlerTopic creates or grows a retry or dead-letter topic as necessary.
func (c *Client) ensureHandlerTopic(ctx context.Context, name string, partitions int32) (wire.TopicID, error) {
	t, err := c.meta.topic(ctx, name, true)
	switch {
	case errors.Is(err, wire.CodeUnknownTopic):
		_, err = c.CreateTopic(ctx, TopicSpec{Name: name, Partitions: partitions, Settings: handlerTopicSettings})
	case err != nil:
		return 0, err
	case len(t.parts) < int(partitions):
		err = c.AddPartitions(ctx, name, partitions, false)
	default:
		return t.id, nil
	}
	if t, _ := c.meta.topic(ctx, name, true); t != nil && len(t.parts) >= int(partitions) {
		return t.id, nil // perhaps another member was first
	}
	if errors.Is(err, wire.CodeTopicExists) {
		err = nil
	}
	return 0, cmp.Or(err, wire.Errorf(wire.CodeUnknownPartition, "topic %s does not have %d partitions yet", name, partitions))
}

// remaining returns the offsets of a partition from committed on. They end at the
// high watermark, to include transactions whose markers are still on their way.
func (c *Client) remaining(ctx context.Context, p TopicPartition, committed wire.Offset) (from, end wire.Offset, err error) {
	last, err := c.Offset(ctx, p.Topic, p.Partition, End())
	if err != nil || last.Offset == max(committed, 0) {
		return last.Offset, last.Offset, err
	}
	first, err := c.Offset(ctx, p.Topic, p.Partition, Start())
	return max(first.Offset, committed), last.Offset, err
}

// scan yields the committed records in [from, end). Each is valid until the next.
func (c *Client) scan(ctx context.Context, p TopicPartition, from, end wire.Offset) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		if from >= end {
			return
		}
		x, err := c.NewConsumer(ConsumerOptions{ReadCommitted: true})
		if err == nil {
			defer x.Close()
			err = x.Assign(ctx, p.Topic, p.Partition, Range{At(from), At(end)})
		}
		for err == nil {
			var records []Message
			records, err = x.Poll(ctx)
			for i := range records {
				if !yield(&records[i], nil) {
					return
				}
			}
			err = cmp.Or(err, ctx.Err())
		}
		if err != ErrEnd {
			yield(nil, err)
		}
	}
}
