package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// After a topic has grown, the older and the newer records of a key may be in
// different partitions. A member therefore holds a partition at the first record
// after a growth, until the group has finished all records from before it.

const (
	maxFencePause = time.Second // between two checks
	probePatience = 5 * time.Second
)

// A fenceWait is a cursor's state in this.
type fenceWait struct {
	held    bool
	horizon wire.Epoch // batches of lower leader epochs need no check
	epoch   wire.Epoch // of the batch at which it is held
}

// crossing returns the index of the newest growth that the cursor would cross by
// reading a batch of that epoch, or -1. It is not known if t, which may be nil, is
// older than the batch.
func (t *topic) crossing(c *cursor, epoch wire.Epoch) (growth int, known bool) {
	n := c.id.Partition
	if t == nil || t.id != c.id.Topic || int(n) >= len(t.parts) || t.parts[n].epoch < epoch {
		return -1, false
	}
	for i, g := range slices.Backward(t.growths) {
		if g.Precedes(n, epoch) && !g.Precedes(n, c.seen) {
			return i, true
		}
	}
	return -1, true
}

// hold reports whether c must wait before a batch of that epoch, and if so stops
// it until passFences lets it go on. It runs inside Poll, with x.mu held.
func (g *GroupConsumer) hold(c *cursor, epoch wire.Epoch) bool {
	if growth, known := g.c.meta.cached(c.topic).crossing(c, epoch); known && growth < 0 || wire.IsRetryTopic(c.topic) {
		c.fence.horizon = epoch + 1
		return false
	}
	c.fence.held, c.fence.epoch = true, epoch
	g.x.moved(c.forget())
	g.commitDue.Store(true)
	g.wake()
	if s := g.session; !s.fencing {
		s.fencing = true
		g.loops.Go(s.passFences)
	}
	return true
}

// A heldCursor is a cursor with a copy of its state when it was found held.
type heldCursor struct {
	cursor
	live *cursor
}

func (s *groupSession) heldCursors() (held []heldCursor) {
	s.g.x.mu.Lock()
	defer s.g.x.mu.Unlock()
	for _, c := range s.g.x.cursors {
		if c.fence.held {
			held = append(held, heldCursor{*c, c})
		}
	}
	s.fencing = len(held) > 0
	return held
}

// passFences releases the held cursors as their fences are passed.
func (s *groupSession) passFences() {
	var cause error
	defer s.g.c.causes.set(&cause, nil)
	for pause := 5 * time.Millisecond; ; pause = task.Backoff(pause, 0, maxFencePause) {
		held := s.heldCursors()
		if len(held) == 0 {
			return
		}
		err := s.checkFences(held)
		if s.g.c.causes.set(&cause, err); err == nil {
			pause = time.Millisecond
		}
		if !task.Sleep(s.ctx, pause) {
			return
		}
	}
}

// checkFences releases the cursors that it can, and returns why another must wait.
func (s *groupSession) checkFences(held []heldCursor) (cause error) {
	type fence struct {
		topic      wire.TopicID
		partitions int
	}
	meta, verdicts, polled := s.g.c.meta, map[fence]error{}, map[string]error{}
	ctx, cancel := s.g.c.bounded(s.ctx)
	defer cancel()
	for _, c := range held {
		if _, done := polled[c.topic]; !done {
			polled[c.topic] = meta.poll(ctx, c.topic)
		}
		var err error
		t := meta.cached(c.topic)
		if growth, known := t.crossing(&c.cursor, c.fence.epoch); !known {
			err = cmp.Or[error](polled[c.topic], wire.CodeUnknownEpoch)
		} else if growth >= 0 {
			key := fence{t.id, len(t.growths[growth].Epochs)}
			if _, checked := verdicts[key]; !checked {
				verdicts[key] = s.finishedBefore(ctx, t, t.growths[growth])
			}
			err = verdicts[key]
		}
		if cause = cmp.Or(cause, err); err == nil {
			s.g.x.change(c.topic, c.id.Partition, func(now *cursor) { // it may have been revoked
				if now == c.live && now.turn == c.turn {
					now.fence = fenceWait{horizon: c.fence.epoch + 1}
				}
			})
		}
	}
	return cause
}

var errUnfinished = errors.New("its older records are not committed yet")

// finishedBefore returns nil if the group has finished every record of t that
// precedes the growth.
func (s *groupSession) finishedBefore(ctx context.Context, t *topic, growth wire.Growth) error {
	g, ids := s.g, make([]wire.PartitionID, len(growth.Epochs))
	for n := range ids {
		ids[n] = wire.PartitionID{Topic: t.id, Partition: int32(n)}
	}
	offsets, err := g.c.fetchOffsets(ctx, g.conns, s.who.Group, ids)
	if err != nil {
		return err
	}
	return task.Limited(len(offsets), maxLookups, func(n int) (err error) {
		partition, o := int32(n), offsets[n]
		switch ended := g.ownProgress(t.name, partition, &o); {
		case ended || o.Code == wire.CodeOK && o.Offset >= 0 && growth.Precedes(partition, o.Epoch):
		case o.Code != wire.CodeOK || o.Offset < 0:
			err = errUnfinished
		default:
			err = g.probe(ctx, t.name, ids[n], o.Offset, growth)
		}
		if err != nil {
			return fmt.Errorf("partitions were added to %s, and group %q keeps keys in order by finishing partition %d first: %w", t.name, s.who.Group, n, err)
		}
		return nil
	})
}

// ownProgress reports whether this member has read its range of a partition. If
// the program commits by itself, it may be waiting for more records before it
// does, so the read position then takes the place of the committed offset.
func (g *GroupConsumer) ownProgress(topic string, partition int32, o *wire.FetchedOffset) (ended bool) {
	g.x.mu.Lock()
	defer g.x.mu.Unlock()
	c := g.x.find(topic, partition)
	if c == nil {
		return false
	}
	if g.o.ManualCommit && !g.o.fenceOnCommits {
		o.Code, o.Offset, o.Epoch = wire.CodeOK, c.pos, c.seen
	}
	return c.ended() && o.Offset >= c.pos
}

// probe returns nil if no record from before the growth is left at or after from.
// It reads, because markers, aborted records and compacted gaps may lie between a
// committed offset and the fence.
func (g *GroupConsumer) probe(ctx context.Context, topic string, id wire.PartitionID, from wire.Offset, growth wire.Growth) error {
	ctx, cancel := context.WithTimeout(ctx, probePatience)
	defer cancel()
	switch end, _, err := g.c.lookup(ctx, topic, id.Partition, End(), id.Topic); {
	case err != nil:
		return err
	case !growth.Precedes(id.Partition, end.Epoch):
		return errUnfinished // its leader still accepts the old routing
	case from >= end.Offset:
		return g.confirmEnd(ctx, topic, id, end)
	default:
		rest := unbounded(from)
		rest.stop = end.Offset
		epoch, err := g.firstEpoch(ctx, topic, id, rest)
		if err == ErrEnd {
			return g.confirmEnd(ctx, topic, id, end)
		}
		if err == nil && growth.Precedes(id.Partition, epoch) {
			return nil
		}
		return cmp.Or(err, errUnfinished)
	}
}

// confirmEnd returns nil if no later leader can commit records of earlier epochs after end.
func (g *GroupConsumer) confirmEnd(ctx context.Context, name string, id wire.PartitionID, end Found) error {
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1, Partitions: wire.EndProbe(id, end.Epoch, end.Offset)}
	var resp wire.FetchResponse
	err := g.c.onLeader(ctx, name, id.Partition, id.Topic, func(conn *rpc.Conn, _ *topic) error { return conn.Do(ctx, req, &resp) })
	if err != nil {
		return err
	}
	return wire.CheckEndProbe(resp.Partitions)
}

// firstEpoch returns the leader epoch of the first record within b, or ErrEnd.
func (g *GroupConsumer) firstEpoch(ctx context.Context, topic string, id wire.PartitionID, b bounds) (wire.Epoch, error) {
	o := g.o.Consumer
	o.PartitionBytes, o.MinBytes, o.MaxRecords, o.Reset = min(g.x.o.PartitionBytes, 64<<10), 0, 1, ResetStart
	x, err := g.c.NewConsumer(o)
	if err != nil {
		return 0, err
	}
	defer x.Close()
	if _, err := x.add(topic, id, b); err != nil {
		return 0, err
	}
	records, err := x.Poll(ctx)
	if err != nil {
		return 0, err
	}
	return records[0].LeaderEpoch, nil
}
