package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A GroupOffset is a group's position in a partition.
type GroupOffset struct {
	TopicPartition
	Offset   wire.Offset // the next one to consume
	Metadata string      // at most wire.MaxCommitMetadata bytes
}

func (o *GroupOffset) check() error {
	switch {
	case o.Offset < 0:
		return wire.Errorf(wire.CodeInvalidRequest, "offset %d of %s is negative", o.Offset, o.TopicPartition)
	case len(o.Metadata) > wire.MaxCommitMetadata:
		return wire.Errorf(wire.CodeTooLarge, "commit metadata of %d bytes; the limit is %d", len(o.Metadata), wire.MaxCommitMetadata)
	}
	return nil
}

// String returns "topic/partition@offset".
func (o GroupOffset) String() string { return fmt.Sprintf("%s@%d", o.TopicPartition, o.Offset) }

// Commit commits every record that Poll has returned, and returns once that is
// replicated. UNKNOWN_MEMBER says that the member has lost its partitions; the
// next Poll joins again. After the error of ctx the commit may still take effect.
func (g *GroupConsumer) Commit(ctx context.Context) error {
	return g.commit(ctx, func() error {
		for k, o := range g.positions() {
			g.mark(k, o)
		}
		return nil
	})
}

// CommitRecords is Commit up to and including the given records. It never moves
// an offset back. If a partition is no longer assigned it commits nothing and
// returns ErrNotAssigned.
func (g *GroupConsumer) CommitRecords(ctx context.Context, records ...Message) error {
	return g.commit(ctx, func() error {
		offsets := map[*claim]wire.GroupOffset{}
		for i := range records {
			m := &records[i]
			k, err := g.assigned(TopicPartition{m.Topic, m.Partition})
			if err != nil {
				return err
			}
			if m.Offset >= max(k.marked, offsets[k].Offset) {
				offsets[k] = wire.GroupOffset{ID: k.id, Offset: m.Offset + 1, Epoch: m.LeaderEpoch}
			}
		}
		for k, o := range offsets {
			g.mark(k, o)
		}
		return nil
	})
}

// CommitOffsets is Commit with exactly the given offsets of assigned partitions.
func (g *GroupConsumer) CommitOffsets(ctx context.Context, offsets ...GroupOffset) error {
	return g.commit(ctx, func() error {
		for _, o := range offsets {
			if _, err := g.assigned(o.TopicPartition); cmp.Or(err, o.check()) != nil {
				return cmp.Or(err, o.check())
			}
		}
		for _, o := range offsets {
			k := g.claims[o.TopicPartition]
			g.mark(k, wire.GroupOffset{ID: k.id, Offset: o.Offset, Epoch: wire.NoEpoch, Metadata: o.Metadata})
		}
		return nil
	})
}

// commit runs mark under g.mu and sends what it has marked.
func (g *GroupConsumer) commit(ctx context.Context, mark func() error) error {
	g.mu.Lock()
	s, err := g.session, mark()
	g.mu.Unlock()
	if s == nil && g.closed.Load() {
		return ErrClosed
	}
	if s == nil || err != nil {
		return cmp.Or(err, ctx.Err())
	}
	ctx, cancel := g.c.bounded(ctx)
	defer cancel()
	return s.flush(ctx)
}

func (g *GroupConsumer) assigned(p TopicPartition) (*claim, error) {
	if k := g.claims[p]; k != nil && k.cursor != nil {
		return k, nil
	}
	return nil, fmt.Errorf("commit %s: %w", p, ErrNotAssigned)
}

// mark queues an offset for the next flush. g.mu is held.
func (g *GroupConsumer) mark(k *claim, o wire.GroupOffset) {
	k.marked, g.session.marks[k.id] = o.Offset, o
}

// positions returns the read positions that are ahead of their marks. g.mu is held.
func (g *GroupConsumer) positions() map[*claim]wire.GroupOffset {
	g.x.mu.Lock()
	defer g.x.mu.Unlock()
	positions := map[*claim]wire.GroupOffset{}
	for _, k := range g.claims {
		if c := k.cursor; c != nil && c.pos > k.marked && !g.rewind {
			positions[k] = wire.GroupOffset{ID: k.id, Offset: c.pos, Epoch: c.seen}
		}
	}
	return positions
}

// markProcessed starts an automatic commit of all but the records being processed.
func (g *GroupConsumer) markProcessed() {
	if g.o.ManualCommit {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for k, o := range g.positions() {
		if entry := k.cursor.entry; g.processing && entry.poll == g.x.polls && entry.pos < o.Offset {
			o.Offset, o.Epoch = entry.pos, entry.seen
		}
		if o.Offset > k.marked {
			g.mark(k, o)
		}
	}
	g.session.requestFlush()
}

// uncommitted returns what Commit would send, for a transaction to send instead.
// It fails if the last Poll's records will be delivered again, because the
// transaction would then commit their output without their offsets.
func (g *GroupConsumer) uncommitted() (who wire.GroupMember, offsets []wire.GroupOffset, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.session == nil:
		return who, nil, wire.Errorf(wire.CodeInvalidRequest, "the consumer of group %q is closed or was never polled", g.o.Group)
	case g.rewind:
		return who, nil, wire.Errorf(wire.CodeInvalidRequest, "the consumer of group %q has returned to its committed offsets; call Poll first", g.o.Group)
	}
	return g.session.at(g.session.applied.Generation), slices.Collect(maps.Values(g.positions())), nil
}

// markCommitted notes offsets that a transaction has committed.
func (g *GroupConsumer) markCommitted(offsets []wire.GroupOffset) {
	byID := make(map[wire.PartitionID]wire.Offset, len(offsets))
	for _, o := range offsets {
		byID[o.ID] = o.Offset
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, k := range g.claims {
		if offset, ok := byID[k.id]; ok {
			k.marked = offset
		}
	}
}

func (s *groupSession) requestFlush() { task.Signal(s.flushWanted) }

// runCommits flushes in the background. At each interval it asks Poll to mark,
// since only Poll knows that no record is being processed.
func (s *groupSession) runCommits() {
	for ticks := time.Tick(s.g.o.CommitInterval); ; {
		select {
		case <-ticks:
			s.g.commitDue.Store(true)
			s.g.wake()
		case <-s.flushWanted:
			s.flush(s.ctx) // a failure ends the session, which Poll reports
		case <-s.ctx.Done():
			return
		}
	}
}

// flush commits the marked offsets and then confirms the applied assignment, so
// that a revoked partition is released only after its last commit.
func (s *groupSession) flush(ctx context.Context) (err error) {
	select {
	case s.flushing <- struct{}{}:
		err = s.send(ctx)
		<-s.flushing
	case <-ctx.Done():
		err = retry.WithCause(ctx.Err(), s.g.c.causes.last())
	}
	if err == nil {
		return nil
	}
	if ctx.Err() == nil {
		s.end(err)
	}
	s.requestFlush()
	return fmt.Errorf("commit offsets of group %q: %w", s.who.Group, err)
}

func (s *groupSession) send(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return retry.WithCause(err, s.g.c.causes.last())
	}
	s.g.mu.Lock()
	who, offsets := s.at(s.applied.Generation), slices.Collect(maps.Values(s.marks))
	s.g.mu.Unlock()
	if len(offsets) > 0 {
		if err := s.commit(ctx, who, offsets); err != nil {
			return err
		}
	}
	if who.Generation == s.synced || s.ctx.Err() != nil {
		return nil
	}
	err := s.ask(ctx, 0, &wire.SyncGroupRequest{GroupMember: who}, new(wire.SyncGroupResponse))
	if err == nil {
		s.synced = who.Generation
	}
	return err
}

func (s *groupSession) commit(ctx context.Context, who wire.GroupMember, offsets []wire.GroupOffset) error {
	if err := context.Cause(s.ctx); err != nil {
		return err
	}
	if err := s.sendOffsets(ctx, who, offsets); err != nil {
		return err
	}
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	for _, o := range offsets {
		if s.marks[o.ID] == o {
			delete(s.marks, o.ID)
		}
	}
	return nil
}

func (s *groupSession) sendOffsets(ctx context.Context, who wire.GroupMember, offsets []wire.GroupOffset) error {
	req := wire.OffsetCommitRequest{GroupMember: who, Offsets: offsets, Order: s.g.c.coordinators.nextCommit()}
	return s.ask(ctx, 0, &req, new(wire.OffsetCommitResponse))
}
