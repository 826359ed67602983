package client

import (
	"cmp"
	"context"
	"errors"
	"iter"

	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// prepareHandler has the cluster make a group's topics for a source, which gives the
// caller its rights on them. Where the cluster will not, ensureHandlerTopic does it
// with the caller's own rights.
func prepareHandler(ctx context.Context, c *Client, group, source string) error {
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	err := c.meta.ask(ctx, &wire.PrepareHandlerRequest{Group: group, Topic: source}, new(wire.PrepareHandlerResponse))
	switch wire.CodeOf(err) {
	case wire.CodeUnsupported, wire.CodeDenied:
		return nil
	}
	return err
}

// ensureHandlerTopic creates or grows a retry or dead-letter topic as necessary.
func (c *Client) ensureHandlerTopic(ctx context.Context, name string, partitions int32) (wire.TopicID, error) {
	t, err := c.meta.topic(ctx, name, true)
	switch {
	case errors.Is(err, wire.CodeUnknownTopic):
		_, err = c.CreateTopic(ctx, TopicSpec{Name: name, Partitions: partitions, Settings: handlertopic.Settings()})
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
		x, err := c.NewConsumer(ConsumerOptions{})
		if err == nil {
			defer x.Close()
			err = x.Assign(ctx, p.Topic, p.Partition, Range{At(from), At(end)})
		}
		for err == nil {
			var records []Message
			records, err = x.Poll(ctx)
			for i := range records {
				if err = ctx.Err(); err != nil {
					break
				}
				if !yield(&records[i], nil) {
					return
				}
			}
		}
		if err != ErrEnd {
			yield(nil, err)
		}
	}
}
