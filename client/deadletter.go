package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/rules/handlertopic"
	"github.com/teralog/teralog/wire"
)

// A DeadLetter is a record that a Handler gave up on. Attempt is the number of
// attempts made.
type DeadLetter struct {
	Delivery
	Reason string // the last error, cut to 1 KiB

	// Position and StoredAt are the offset and the time, in milliseconds since the Unix epoch, with which the
	// letter entered the dead-letter topic. They stay the same while other letters are redriven or discarded.
	Position wire.Offset
	StoredAt int64

	stored   wire.Record // as it is in the topic now
	appended int64       // the append time of stored
	size     int         // its memory
	sealed   bool        // a Handler wrote it
	target   int32       // the retry partition of a redrive; -1: its topic is gone
}

// A deadLetterQueue is the part of a dead-letter topic that still waits. Redrives
// commit their progress as a group with the topic's name.
type deadLetterQueue struct {
	c *Client
	TopicPartition
	id        wire.PartitionID
	from, end wire.Offset
	discards  handlertopic.Discards // the metadata of that progress
}

func (c *Client) openDeadLetters(ctx context.Context, group string) (*deadLetterQueue, error) {
	if err := wire.CheckGroupName(group); err != nil {
		return nil, err
	}
	ctx, cancel := c.bounded(ctx)
	defer cancel()
	q := &deadLetterQueue{c: c, Topic: wire.DeadLetterTopic(group)}
	ids, err := c.partitionIDs(ctx, q.Topic)
	if errors.Is(err, wire.CodeDenied) { // no handler of this version may have run here yet
		if err = prepareHandler(ctx, c, group, ""); err == nil {
			ids, err = c.partitionIDs(ctx, q.Topic)
		}
	}
	if errors.Is(err, wire.CodeUnknownTopic) {
		_, err = c.DescribeGroup(ctx, group) // without a handler it has no such topic
		return q, err
	}
	if err != nil {
		return nil, err
	}
	offsets, err := c.stableOffsets(ctx, q.Topic, ids[:1])
	if err == nil {
		q.id = ids[0]
		q.from, q.end, err = c.remaining(ctx, q.TopicPartition, offsets[0].Offset)
		q.discards = handlertopic.ResumeDiscards(offsets[0].GroupOffset, q.from, time.Now().UnixMilli())
	}
	return q, err
}

// letters yields them in the order of the log.
func (q *deadLetterQueue) letters(ctx context.Context) iter.Seq2[*DeadLetter, error] {
	return func(yield func(*DeadLetter, error) bool) {
		for m, err := range q.c.scan(ctx, q.TopicPartition, q.from, q.end) {
			var l *DeadLetter
			if err == nil {
				l = newDeadLetter(m)
			}
			if !yield(l, err) {
				return
			}
		}
	}
}

func newDeadLetter(m *Message) *DeadLetter {
	stored, size := copyDelivery(m)
	e, sealed := openEnvelope(stored)
	l := &DeadLetter{Delivery: e.Delivery, Reason: e.reason, appended: m.AppendTime, size: size, sealed: sealed, target: e.Partition,
		stored: wire.Record{Offset: m.Offset, Time: m.Time, Key: stored.Key, Value: stored.Value, Headers: stored.Headers}}
	l.Position, l.StoredAt = handlertopic.First(&l.stored, m.AppendTime)
	if !sealed {
		l.Offset = l.Position
	}
	return l
}

// A letterPlace orders letters by their Position. A promotion can leave two with the same.
type letterPlace struct{ position, offset wire.Offset }

func (p letterPlace) compare(other letterPlace) int {
	return cmp.Or(cmp.Compare(p.position, other.position), cmp.Compare(p.offset, other.offset))
}

// maxEarlyLetterBytes bounds the letters that are kept because they precede older ones in the log.
// Each counts with letterOverhead beside its content.
const maxEarlyLetterBytes, letterOverhead = 64 << 20, 400

// oldestFirst yields the letters by Position. The log has another order if letters have arrived
// during a rewrite, or one was interrupted. It is read again for those that did not fit in memory.
func (q *deadLetterQueue) oldestFirst(ctx context.Context, yield func(*DeadLetter, error) bool) {
	var wanted []letterPlace
	for m, err := range q.c.scan(ctx, q.TopicPartition, q.from, q.end) {
		if err != nil {
			yield(nil, err)
			return
		}
		position, _ := handlertopic.First(&m.Record, m.AppendTime)
		wanted = append(wanted, letterPlace{position, m.Offset})
	}
	slices.SortFunc(wanted, letterPlace.compare)
	for len(wanted) > 0 {
		early, earlyBytes, before := map[letterPlace]*DeadLetter{}, 0, len(wanted)
		for l, err := range q.letters(ctx) {
			if err != nil {
				yield(nil, err)
				return
			}
			place := letterPlace{l.Position, l.stored.Offset}
			if order := place.compare(wanted[0]); order == 0 || order > 0 && earlyBytes < maxEarlyLetterBytes {
				early[place], earlyBytes = l, earlyBytes+l.size+letterOverhead
			}
			for l := early[wanted[0]]; l != nil; l = early[wanted[0]] {
				delete(early, wanted[0])
				wanted, earlyBytes = wanted[1:], earlyBytes-l.size-letterOverhead
				if !yield(l, nil) || len(wanted) == 0 {
					return
				}
			}
		}
		if len(wanted) == before {
			yield(nil, wire.Errorf(wire.CodeConflict, "the letters in %s have changed while they were read; try again", q.Topic))
			return
		}
	}
}

// DeadLetters yields the dead letters of a group that were not redriven or
// discarded, oldest first. An error ends the sequence.
func (c *Client) DeadLetters(ctx context.Context, group string) iter.Seq2[*DeadLetter, error] {
	return func(yield func(*DeadLetter, error) bool) {
		switch q, err := c.openDeadLetters(ctx, group); {
		case err != nil:
			yield(nil, err)
		case q.from == 0: // nothing has been rewritten
			q.letters(ctx)(yield)
		default:
			q.oldestFirst(ctx, yield)
		}
	}
}
