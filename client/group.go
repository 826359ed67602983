package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// endCheckInterval spaces the checks of a member that has read its ranges and
// waits to learn whether it will get more.
const endCheckInterval = 200 * time.Millisecond

// A GroupConsumer reads its share of the topics of a consumer group and resumes
// from the group's committed offsets. Delivery is at least once.
//
// It joins at the first Poll. Heartbeats run in the background, but partitions
// are added and removed only inside Poll, and those that stay keep flowing.
//
// Only one goroutine at a time may call Poll. The other methods are safe for concurrent
// use.
type GroupConsumer struct {
	c     *Client
	o     GroupOptions
	x     *Consumer
	conns *conns // to the coordinator, so that heartbeats never queue behind records
	loops sync.WaitGroup

	closed    atomic.Bool
	commitDue atomic.Bool
	missing   atomic.Pointer[error] // see watchTopics
	idleSince atomic.Int64          // when Poll last returned, by Client.now; -1 inside Poll

	polling    chan struct{} // holds a token during Poll and Close, and guards the next two
	processing bool          // the last Poll returned records
	finished   time.Time     // since when all ranges are read

	mu       sync.Mutex    // also guards the fields of sessions and claims
	session  *groupSession // this and claims change only under both locks
	claims   map[TopicPartition]*claim
	rewind   bool
	original map[wire.TopicID]int32 // partition counts to which Range.From applies
}

// NewGroupConsumer returns a consumer that joins its group at the first Poll.
func (c *Client) NewGroupConsumer(o GroupOptions) (*GroupConsumer, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	fetching := o.Consumer
	fetching.Reset = ResetNever // Poll resets, and reports it
	x, err := c.NewConsumer(fetching)
	if err != nil {
		return nil, err
	}
	c.disown(x) // it must outlive the last commit
	g := &GroupConsumer{c: c, o: o, x: x, conns: newConns(c), polling: make(chan struct{}, 1), claims: map[TopicPartition]*claim{}}
	if !o.UnorderedGrowth {
		x.hold = g.hold
	}
	if err := c.adopt(g); err != nil {
		x.Close()
		return nil, err
	}
	return g, nil
}

// Group returns the group's name.
func (g *GroupConsumer) Group() string { return g.o.Group }

// Poll returns the next records, at least one, waiting for them until ctx ends.
// They are valid until the next Poll. Calling Poll declares the records of the
// previous call processed, even if ctx has ended.
//
// A *FetchError stops one partition, as with Consumer.Poll. ErrEnd says that this
// member has read its ranges and that live members hold all other partitions. If
// the coordinator refuses the member for good, every Poll returns that error.
func (g *GroupConsumer) Poll(ctx context.Context) ([]Message, error) {
	g.polling <- struct{}{}
	defer func() { <-g.polling }()
	g.idleSince.Store(-1)
	defer func() { g.idleSince.Store(int64(g.c.now())) }()
	g.processing = false
	for {
		records, err := g.step(ctx, true)
		if len(records) > 0 {
			g.processing = true
			return records, nil
		}
		if err == ErrEnd && !g.rangesRead() {
			err = g.await(ctx)
		}
		if err == nil || err == ErrEnd {
			err = g.checkEnd(ctx)
		}
		if err != nil {
			return nil, retry.WithCause(err, cmp.Or(g.c.causes.last(), g.missingTopic()))
		}
	}
}

// step applies the coordinator's news, then waits for wake or, with read, for
// records. It may return neither records nor an error. Its ErrEnd only says that
// the partitions being read are at their end.
func (g *GroupConsumer) step(ctx context.Context, read bool) ([]Message, error) {
	if g.closed.Load() {
		return nil, ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := g.reconcile(); err != nil {
		return nil, fmt.Errorf("group %q: %w", g.o.Group, err)
	}
	if g.commitDue.Swap(false) {
		g.markProcessed()
	}
	if !read || !g.leased() {
		return nil, g.await(ctx)
	}
	records, err := g.x.Poll(ctx)
	if fetchErr, ok := errors.AsType[*FetchError](err); ok {
		return nil, g.recover(ctx, fetchErr)
	}
	return records, err
}

// leased reports whether the coordinator cannot have expired the session yet.
func (g *GroupConsumer) leased() bool {
	return g.session != nil && g.session.ctx.Err() == nil && g.c.now() <= time.Duration(g.session.lease.Load())
}

// wake makes the current or next step return.
func (g *GroupConsumer) wake() {
	g.x.interrupted.Store(true)
	g.x.notify()
}

func (g *GroupConsumer) await(ctx context.Context) error {
	for !g.x.interrupted.Swap(false) {
		select {
		case <-g.x.news:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// recover applies the reset policy, or returns the error.
func (g *GroupConsumer) recover(ctx context.Context, e *FetchError) error {
	to := At(e.Start)
	switch code := wire.CodeOf(e.Err); {
	case code == wire.CodeTopicRecreated && g.claims[TopicPartition{e.Topic, e.Partition}] != nil:
		// The coordinator is about to revoke it, unless the topic is restored first.
		return g.x.change(e.Topic, e.Partition, func(c *cursor) { c.err, c.rest = nil, g.c.now()+time.Second })
	case code == wire.CodeTruncated: // this skips nothing, and the coordinator does the same
		to = AtEpoch(max(e.MatchEnd, 0), e.MatchEpoch)
	case code == wire.CodeOutOfRange && g.rewoundByCoordinator(ctx, e):
		g.session.end(wire.Errorf(wire.CodeUnknownMember, "the group has returned to a loss: %v", e))
		return nil
	case g.o.Consumer.Reset == ResetNever || code != wire.CodeOutOfRange:
		return e
	case g.o.Consumer.Reset == ResetEnd:
		to = End()
	}
	if err := g.Seek(ctx, e.Topic, e.Partition, to); err != nil {
		g.x.change(e.Topic, e.Partition, func(c *cursor) { c.told = false }) // the next Poll tries again
		return err
	}
	next, _, err := g.x.Position(e.Topic, e.Partition)
	if g.o.OnReset != nil {
		g.o.OnReset(e, next)
	}
	return err
}

// rewoundByCoordinator reports whether a position beyond the log's end was the committed
// offset, and no longer is. That is how a loss shows in a position without a leader epoch.
func (g *GroupConsumer) rewoundByCoordinator(ctx context.Context, e *FetchError) bool {
	g.mu.Lock()
	k := g.claims[TopicPartition{e.Topic, e.Partition}]
	committed := k != nil && k.marked == e.Offset
	g.mu.Unlock()
	if !committed || e.Offset <= e.End {
		return false
	}
	offsets, err := g.c.fetchOffsets(ctx, g.conns, g.o.Group, []wire.PartitionID{k.id})
	// It is -1 while it is being checked. After an error, the next session finds out.
	return err != nil || offsets[0].Offset < e.Offset
}

// rangesRead reports whether the assignment is complete and read to its end.
func (g *GroupConsumer) rangesRead() bool {
	if g.o.Range.endless() || !g.session.applied.Complete {
		return false
	}
	g.x.mu.Lock()
	defer g.x.mu.Unlock()
	for _, k := range g.claims {
		if k.cursor == nil || !k.cursor.ended() {
			return false
		}
	}
	return true
}

// checkEnd returns ErrEnd once no more partitions will come to this member. A
// member that has crashed still holds its share, so every other one must have sent
// a heartbeat since this one finished.
func (g *GroupConsumer) checkEnd(ctx context.Context) error {
	if !g.rangesRead() {
		g.finished = time.Time{}
		return nil
	}
	if g.finished.IsZero() {
		g.finished = time.Now()
		g.markProcessed()
	}
	defer g.wake() // the next step has nothing to wait for
	waited := time.Since(g.finished)
	d, err := g.c.DescribeGroup(ctx, g.o.Group)
	if err != nil && !retry.Judge(err).Again && !errors.Is(err, wire.CodeUnknownGroup) {
		return err
	}
	if err == nil && g.nothingToInherit(d, waited) {
		return ErrEnd
	}
	task.Sleep(ctx, min(waited+10*time.Millisecond, endCheckInterval))
	return nil
}

func (g *GroupConsumer) nothingToInherit(d *wire.GroupDescription, waited time.Duration) bool {
	current := false
	for _, m := range d.Members {
		if m.ID == g.session.who.Member {
			current = g.holdsExactly(m.Partitions)
		} else if m.SilentMillis >= waited.Milliseconds() {
			return false
		}
	}
	return current && d.State == wire.GroupStable
}

// Seek moves the position of an assigned partition, and clears its FetchError.
// Later commits follow it, also backwards.
func (g *GroupConsumer) Seek(ctx context.Context, topic string, partition int32, at Position) error {
	defer g.wake()
	if err := g.x.Seek(ctx, topic, partition, at); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if k := g.claims[TopicPartition{topic, partition}]; k != nil {
		k.marked = -1
	}
	return nil
}

// Pause stops the records of a partition until Resume, or until it is revoked or lost.
func (g *GroupConsumer) Pause(topic string, partition int32) error {
	return g.x.Pause(topic, partition)
}

// Resume ends a Pause.
func (g *GroupConsumer) Resume(topic string, partition int32) error {
	return g.x.Resume(topic, partition)
}

// Position is Consumer.Position.
func (g *GroupConsumer) Position(topic string, partition int32) (next, end wire.Offset, err error) {
	return g.x.Position(topic, partition)
}

// Rewind makes the next Poll start again from the committed offsets, as is needed
// after an aborted transaction. It ends pauses.
func (g *GroupConsumer) Rewind() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rewind = true
	g.wake()
}

// LastError returns why a partition cannot be fetched at present, or which of
// GroupOptions.Topics does not exist, or nil. Client.LastError also covers the coordinator.
func (g *GroupConsumer) LastError() error { return cmp.Or(g.x.LastError(), g.missingTopic()) }

// Close calls OnRevoked, commits what is processed and leaves the group. It waits
// at most SessionTimeout for the coordinator. An error says that the commit failed.
//
// The records of the last Poll do not count as processed, so that returning early
// never loses one. Call Commit first if they are. They stay valid.
func (g *GroupConsumer) Close() error {
	g.closed.Store(true)
	g.wake()
	g.polling <- struct{}{}
	defer func() { <-g.polling }()
	var err error
	if g.session != nil {
		err = g.leave()
	}
	g.conns.close()
	g.loops.Wait()
	g.x.Close()
	g.c.disown(g)
	return err
}

func (g *GroupConsumer) leave() error {
	s := g.session
	g.markProcessed()
	if s.ctx.Err() == nil {
		notify(g.o.OnRevoked, g.Assignment())
	} else {
		notify(g.o.OnLost, g.Assignment())
	}
	ctx, cancel := g.c.boundedBy(context.Background(), min(g.o.SessionTimeout, g.c.o.RequestTimeout))
	defer cancel()
	err := s.flush(ctx)
	s.end(ErrClosed)
	select {
	case <-s.left:
	case <-ctx.Done():
	}
	s.abandon()
	g.dropSession()
	return err
}
