package sender

import (
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A topic holds the queues of one topic id.
type topic struct {
	name        string
	id          wire.TopicID
	pool        *mem.Pool
	batchBytes  int // limit for batches of several records; lowered by each split
	sticky      sticky
	partitioner Partitioner   // or nil
	buffered    int64         // its part of buffer.used
	refused     bool          // it is in buffer.refused
	usedAt      time.Duration // when it was resolved, or last began a batch

	// These change under both locks, so either is enough to read them.
	queues  []*queue // by partition
	routing int32    // the number of queues over which keys are hashed; see maybeReroute
}

// grow extends t to n partitions.
func (t *topic) grow(n int, c *Config) {
	window := c.InFlight
	if c.NotIdempotent {
		window = 1
	}
	for i := len(t.queues); i < n; i++ {
		id := wire.PartitionID{Topic: t.id, Partition: int32(i)}
		t.queues = append(t.queues, &queue{topic: t, id: id, window: window, idempotent: !c.NotIdempotent, producer: wire.NoProducer})
	}
}

// lacks reports whether r is pinned to a partition that is not known yet.
func (t *topic) lacks(r *Record) bool { return r.Pinned && int(r.Partition) >= len(t.queues) }

// queueOf chooses the partition of a record.
func (t *topic) queueOf(r *Record) (*queue, error) {
	n := int32(len(t.queues))
	switch {
	case !r.Pinned && r.Key != nil:
		p, err := Partition(t.partitioner, t.name, r.Key, t.routing)
		return t.queues[p], err
	case !r.Pinned:
		return t.stickyQueue(), nil
	case r.Partition < 0 || r.Partition >= n:
		return nil, wire.Errorf(wire.CodeUnknownPartition, "topic %q has partitions 0 to %d, not %d", t.name, n-1, r.Partition)
	}
	return t.queues[r.Partition], nil
}

// goesTo reports whether r, which is not keyless, belongs in q.
func (t *topic) goesTo(q *queue, r *Record) bool {
	next, err := t.queueOf(r)
	return err == nil && next == q
}

// stickyQueue chooses the partition of a keyless record. It skips stuck queues, unless all
// are stuck: their open batches would collect records that others could deliver.
func (t *topic) stickyQueue() *queue {
	n := int32(len(t.queues))
	for range t.queues {
		q := t.queues[t.sticky.partition(n)]
		if !q.stuck() {
			return q
		}
		t.sticky.advance(q.id.Partition, n)
	}
	return t.queues[t.sticky.partition(n)]
}
