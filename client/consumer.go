package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// ConsumerOptions configure a Consumer. The zero value selects the defaults.
type ConsumerOptions struct {
	// BufferBytes bounds prefetched data over all partitions. It can be exceeded by
	// one oversized batch per request in flight, or if it leaves less than 1 KiB per
	// partition. 0 is 64 MiB.
	BufferBytes int64

	// PartitionBytes is how much to fetch of a partition at a time. A larger batch is still
	// fetched whole. 0 is RequestBytes.
	PartitionBytes int

	// RequestBytes bounds one fetch over all partitions, up to 8 MiB. Two fetches
	// per broker are in flight, so raise it for a distant broker; for a near one, a
	// small value keeps data in the CPU cache. 0 is 1 MiB. It is rounded down to a
	// power of two and to a quarter of BufferBytes, but not below PartitionBytes.
	RequestBytes int

	// MaxWait is how long, in whole milliseconds, a broker may delay a fetch that
	// has less than MinBytes. The defaults are 500 ms and 1 byte.
	MaxWait  time.Duration
	MinBytes int

	// MaxRecords bounds the records of one Poll. 0 is 2048.
	MaxRecords int

	// MaxUncompressed limits the uncompressed size of a batch. A larger one stops its
	// partition with TOO_LARGE before memory is allocated for it. 0 is 16 MiB.
	MaxUncompressed int

	// Plain asks the broker to decompress batches. The consumer does so itself when the broker
	// is short of memory.
	Plain bool

	// Reset says what to do when the position is not in the log any more.
	Reset Reset

	// ReadUncommitted also returns the records of open and aborted transactions. By default
	// a consumer leaves out aborted ones, and waits at an open transaction until it ends.
	ReadUncommitted bool

	// ReadCommitted spells out the default. Client.Handle then also refuses a queue whose
	// share.isolation.level is read_uncommitted.
	ReadCommitted bool

	// Rack is where the consumer runs. It reads from an in-sync replica on a broker
	// with the same rack, if there is one, and otherwise from the leader.
	Rack string

	// Filter, if set, selects the records that Poll returns; positions advance past the others.
	// The brokers send only the matches, and use the topic's key index if it has one.
	// The filter must not change while the consumer is open. See also Client.Lookup.
	Filter *wire.Filter
}

// Reset selects where a consumer continues when its position is no longer in the
// log.
type Reset uint8

const (
	// ResetNever stops the partition with a FetchError: OUT_OF_RANGE or
	// TRUNCATED, with the bounds.
	ResetNever Reset = iota
	// ResetStart continues at the oldest record after OUT_OF_RANGE, and at the point
	// of divergence after TRUNCATED.
	ResetStart
	// ResetEnd continues with new records after OUT_OF_RANGE, and at the point of
	// divergence after TRUNCATED.
	ResetEnd
)

func (o *ConsumerOptions) fill() error {
	orDefault(&o.BufferBytes, 64<<20)
	orDefault(&o.RequestBytes, 1<<20)
	orDefault(&o.MaxWait, 500*time.Millisecond)
	orDefault(&o.MinBytes, 1)
	orDefault(&o.MaxRecords, 2048)
	switch {
	case o.BufferBytes < 0 || o.PartitionBytes < 0 || o.RequestBytes < 0 || o.MinBytes < 0 || o.MaxRecords < 0 || o.MaxUncompressed < 0:
		return errors.New("client: consumer sizes and counts must not be negative")
	case o.PartitionBytes > maxFetch || o.RequestBytes > maxFetch:
		return fmt.Errorf("client: fetch sizes of %d bytes per partition and %d per request; the maximum is %d", o.PartitionBytes, o.RequestBytes, maxFetch)
	case o.MaxWait < time.Millisecond || o.MaxWait%time.Millisecond != 0:
		return fmt.Errorf("client: wait of %v is not a number of whole milliseconds", o.MaxWait)
	case o.ReadCommitted && o.ReadUncommitted:
		return errors.New("client: ReadCommitted and ReadUncommitted exclude each other")
	case o.Reset > ResetEnd:
		return fmt.Errorf("client: reset %d", o.Reset)
	}
	if o.Filter != nil {
		if err := o.Filter.Check(); err != nil {
			return err
		}
	}
	o.RequestBytes = powerAbove(int(max(min(int64(o.RequestBytes), o.BufferBytes/4), 1))+1) / 2
	orDefault(&o.PartitionBytes, o.RequestBytes)
	for int64(powerAbove(o.PartitionBytes)) > o.BufferBytes {
		o.PartitionBytes /= 2
	}
	o.RequestBytes = max(o.RequestBytes, powerAbove(o.PartitionBytes))
	return nil
}

// A Message is a record as it is stored in the log: Topic, Partition, Offset, Key, Value,
// Headers, Time, and the LeaderEpoch and AppendTime it was appended under.
type Message = wire.Entry

// A Consumer reads partitions it is assigned. It prefetches up to BufferBytes, and pauses
// its fetches from a broker while more than RequestBytes of that broker's records wait for
// Poll. Partitions with a backlog take turns.
//
// Only one goroutine at a time may call Poll. The other methods are safe for concurrent
// use.
type Consumer struct {
	c     *Client
	o     ConsumerOptions
	conns *conns

	ctx    context.Context
	cancel context.CancelFunc
	loops  sync.WaitGroup
	news   chan struct{} // capacity 1: something changed that Poll may wait for

	hold        func(*cursor, wire.Epoch) bool // GroupConsumer.hold, or nil
	interrupted atomic.Bool                    // a GroupConsumer wants Poll to return instead of waiting

	mu          sync.Mutex
	closed      bool
	cursors     []*cursor
	active      []*cursor // all but the cursors that only wait for a fetch session
	byName      map[cursorName]*cursor
	fetchers    map[wire.NodeID]*fetcher
	flying      []*fetching // requests on their way
	used        int64       // bytes fetched or asked for
	cramped     bool        // a request was not made since too much is fetched ahead
	spare       *frame      // of the answer that was let go last, for the next
	first       int         // cursor that Poll begins with, turning
	served      uint64      // how often a cursor got records
	offsetBytes float64     // what an offset took of the last of them
	doubtful    bool        // the metadata is to be refreshed
	refreshing  bool
	index       wire.Offset      // of the metadata before the last refresh
	futile      int              // refreshes in a row that helped nothing
	refreshAt   time.Duration    // a fetch begun after this triggers a refresh
	verifyAt    time.Duration    // a long poll begun after this triggers verifyLeaders
	followed    map[string]int32 // by topic: partitions from this one on are assigned when they appear

	polling sync.Mutex // guards what follows
	polls   uint64     // calls so far
	open    reading
	batches []int64 // unless nil, the wire.Batch.Identity for each record of out
	out     []Message
	stale   int        // so many messages in the memory of out are of earlier Polls
	held    []*frame   // memory of what the last Poll returned
	scratch []*mem.Buf // likewise
}

// NewConsumer returns a consumer that reads nothing until Assign or AssignTopic is called.
func (c *Client) NewConsumer(o ConsumerOptions) (*Consumer, error) {
	if err := o.fill(); err != nil {
		return nil, err
	}
	x := &Consumer{c: c, o: o, conns: newConns(c), news: make(chan struct{}, 1), fetchers: map[wire.NodeID]*fetcher{}}
	x.refreshAt, x.followed = c.now()+c.o.MetadataMaxAge, map[string]int32{}
	x.verifyAt = c.now() + verifyEvery
	x.open.decoder = wire.Decoder{MaxRecords: o.MaxUncompressed, Pool: frames}
	x.ctx, x.cancel = context.WithCancel(c.ctx)
	if err := c.adopt(x); err != nil {
		return nil, err
	}
	return x, nil
}

// Assign adds a partition to those read, or gives it another range. Positions
// are looked up before it returns, so "end" and "now" mean the time of the
// call. The partition is bound to the topic by id: if it is deleted and its
// name used again, reading stops with TOPIC_RECREATED.
func (x *Consumer) Assign(ctx context.Context, topic string, partition int32, r Range) error {
	ctx, cancel := x.c.bounded(ctx)
	defer cancel()
	r.From = x.o.isolate(r.From)
	b, id, err := x.bounds(ctx, topic, partition, r)
	if err != nil {
		return err
	}
	_, err = x.add(topic, wire.PartitionID{Topic: id, Partition: partition}, b)
	return err
}

// add is Assign with the bounds already looked up.
func (x *Consumer) add(topic string, id wire.PartitionID, b bounds) (*cursor, error) {
	t, partition := x.c.meta.cached(topic), id.Partition
	c := &cursor{topic: topic, id: id, leader: wire.NoNode, current: wire.NoEpoch, end: -1}
	if t != nil && t.id == id.Topic && int(partition) < len(t.parts) {
		c.leader, c.current = t.parts[partition].leader, t.parts[partition].epoch
	}
	c.seek(b)

	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return nil, ErrClosed
	}
	x.remove(topic, partition)
	x.insert(c)
	x.notify()
	return c, nil
}

// AssignTopic assigns all partitions of a topic the same range. If the range has
// no end, partitions added later are read too; see AssignAdded.
func (x *Consumer) AssignTopic(ctx context.Context, topic string, r Range) error {
	n, err := x.c.Partitions(ctx, topic)
	if err == nil {
		err = task.Limited(int(n), maxLookups, func(p int) error { return x.Assign(ctx, topic, int32(p), r) })
	}
	if err == nil && r.endless() {
		x.AssignAdded(topic, n)
	}
	return err
}

// AssignAdded extends the assignment of a topic that has n partitions now to
// those added later. They are read from their first record. Unassigning any
// partition of the topic ends this.
func (x *Consumer) AssignAdded(topic string, n int32) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.followed[topic] = n
}

// Unassign stops reading a partition and drops its prefetched records.
func (x *Consumer) Unassign(topic string, partition int32) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.remove(topic, partition) {
		return ErrNotAssigned
	}
	delete(x.followed, topic)
	x.notify()
	return nil
}

// Seek moves the position of an assigned partition, and clears its FetchError. The end of
// its range stays.
func (x *Consumer) Seek(ctx context.Context, topic string, partition int32, at Position) error {
	x.mu.Lock()
	c := x.find(topic, partition)
	x.mu.Unlock()
	if c == nil {
		return ErrNotAssigned
	}
	ctx, cancel := x.c.bounded(ctx)
	defer cancel()
	from, _, err := x.from(ctx, topic, partition, x.o.isolate(at), c.id.Topic)
	if err != nil {
		return err
	}

	x.mu.Lock()
	defer x.mu.Unlock()
	if !slices.Contains(x.cursors, c) {
		return ErrNotAssigned
	}
	b := c.bounds
	b.from, b.epoch = from, at.before()
	x.moved(c.seek(b))
	x.aim(c)
	x.notify()
	return nil
}

// Pause suspends a partition at its position. Prefetched records are dropped to
// free the buffer, and fetched again after Resume.
func (x *Consumer) Pause(topic string, partition int32) error {
	return x.change(topic, partition, func(c *cursor) {
		c.paused = true
		x.moved(c.forget())
	})
}

// Resume ends a Pause.
func (x *Consumer) Resume(topic string, partition int32) error {
	return x.change(topic, partition, func(c *cursor) { c.paused = false })
}

// Position returns the next offset that Poll may return from a partition, and
// its last known end offset, which is -1 before the first fetch.
func (x *Consumer) Position(topic string, partition int32) (next, end wire.Offset, err error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	c := x.find(topic, partition)
	if c == nil {
		return 0, 0, ErrNotAssigned
	}
	return c.pos, c.end, nil
}

func (x *Consumer) change(topic string, partition int32, f func(*cursor)) error {
	x.mu.Lock()
	defer x.mu.Unlock()
	c := x.find(topic, partition)
	if c == nil {
		return ErrNotAssigned
	}
	f(c)
	x.aim(c)
	return nil
}

// Buffered returns the bytes that are prefetched or requested.
func (x *Consumer) Buffered() int64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.used
}

// Close ends the consumer. The records of the last Poll stay valid, since another
// goroutine may still use them. It leaves no goroutine behind and always returns nil.
func (x *Consumer) Close() error {
	x.mu.Lock()
	x.closed = true
	x.mu.Unlock()
	x.cancel()
	x.conns.close()
	x.loops.Wait()

	x.polling.Lock()
	// The memory of the last Poll goes to the garbage collector, not back to the pool.
	x.open, x.out, x.stale, x.held, x.scratch = reading{}, nil, 0, nil, nil
	x.polling.Unlock()
	x.mu.Lock()
	for len(x.cursors) > 0 {
		x.remove(x.cursors[0].topic, x.cursors[0].id.Partition)
	}
	x.used = 0
	x.mu.Unlock()
	x.c.disown(x)
	return nil
}

type cursorName struct {
	topic     string
	partition int32
}

func (x *Consumer) find(topic string, partition int32) *cursor {
	return x.byName[cursorName{topic, partition}]
}

// insert assigns a partition that has no cursor yet.
func (x *Consumer) insert(c *cursor) {
	if x.byName == nil {
		x.byName = map[cursorName]*cursor{}
	}
	x.cursors, x.byName[cursorName{c.topic, c.id.Partition}] = append(x.cursors, c), c
	x.aim(c)
}

func (x *Consumer) remove(topic string, partition int32) bool {
	c := x.find(topic, partition)
	if c == nil {
		return false
	}
	x.moved(c.forget())
	i := slices.Index(x.cursors, c)
	x.cursors = slices.Delete(x.cursors, i, i+1)
	if i := slices.Index(x.active, c); i >= 0 {
		x.active = slices.Delete(x.active, i, i+1)
	}
	delete(x.byName, cursorName{topic, partition})
	return true
}

// notify wakes a Poll that waits.
func (x *Consumer) notify() { task.Signal(x.news) }
