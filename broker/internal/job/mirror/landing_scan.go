package mirror

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// maxScanBytes is what a leader reads for one request.
const maxScanBytes = 64 << 20

// A tail is the part of a copy that follows the cut. It can stay up to the first batch that
// would split a transaction, or deliver a delayed record that the cut has pending or lacks.
type tail struct {
	ID       wire.PartitionID
	Next     wire.Offset // the records below can stay
	End      wire.Offset // of the copy; 0 until the leader has said
	Stable   wire.Offset // no transaction that is open at Next began below
	Releases bool        // deliveries can stay, since no delayed record is taken over
	Done     bool
}

func (t *tail) keeps(b wire.Batch) bool {
	if marker, ok := b.Marker(); ok {
		return !marker.Commit || mem.Mutant("commit after the cut is kept")
	}
	producer, _, _ := b.Producer()
	return producer != wire.ReleaseProducer || t.Releases || mem.Mutant("delivery after the cut is kept")
}

// pass moves Next over the batches that can stay.
func (t *tail) pass(data []byte) error {
	for b, err := range wire.Batches(data) {
		if err != nil {
			return err
		}
		if t.Done = b.BaseOffset() >= t.Next && !t.keeps(b); t.Done {
			break
		}
		if t.Stable == t.Next && (!b.Transactional() || b.Control()) {
			t.Stable = b.NextOffset()
		}
		t.Next = b.NextOffset()
	}
	return nil
}

// scan returns the finished tail of each partition.
func (x landing) scan(co *task.Coro, t landingTopic) ([]tail, error) {
	all, byLeader := make([]tail, len(t.topic.States)), map[wire.NodeID][]tail{}
	for n, p := range t.topic.States {
		if p.Leader == wire.NoNode {
			return nil, fmt.Errorf("partition %d has no leader in this cluster", n)
		}
		at := t.at.End(int32(n))
		start := tail{ID: t.at.Copy(int32(n)), Next: at.End, Stable: at.Stable, Releases: t.at.Hidden}
		byLeader[p.Leader] = append(byLeader[p.Leader], start)
	}
	return all, each(co, slices.Sorted(maps.Keys(byLeader)), func(co *task.Coro, node wire.NodeID) error {
		o := x.k.order(x.r)
		for o.Tails = byLeader[node]; len(o.Tails) > 0; {
			if _, err := askPeer(co, x.k.s, node, actScan, o, &o.Tails); err != nil {
				return err
			}
			for _, tail := range o.Tails {
				all[tail.ID.Partition] = tail
			}
			o.Tails = slices.DeleteFunc(o.Tails, func(t tail) bool { return t.Done })
		}
		return nil
	})
}

var errNotLoaded = wire.Errorf(wire.CodeBusy, "a partition's leader waits for its replicas")

// scanTails advances tails of partitions that this broker leads.
func (r *runner) scanTails(co *task.Coro, tails []tail) error {
	led := map[wire.PartitionID]*partition{}
	for _, p := range r.partitions {
		led[p.ID] = p
	}
	cleaned := make([]wire.Offset, len(tails))
	for i := range tails {
		t, p := &tails[i], led[tails[i].ID]
		if p == nil || p.replica == nil {
			return errNotLoaded
		}
		v := p.replica.View()
		cleaned[i] = v.Log.Cleaned()
		if t.End == 0 {
			t.End = v.Committed
		}
		if t.End < t.Next {
			return invalid("partition %d has lost records of the cut in this cluster; --no-cut promotes it as it is", t.ID.Partition)
		}
		start := min(v.Start, t.End)
		t.Next, t.Stable = max(t.Next, start), max(t.Stable, start)
	}
	return r.onPool(co, func() error {
		size := 0
		for i := range tails {
			t := &tails[i]
			log := internaltopic.Replicas{ID: t.ID.Topic, Set: r.Data.Replicas}
			for !t.Done && t.Next < t.End && size < maxScanBytes {
				data, _, err := log.Read(t.ID.Partition, t.Next, t.End, 1<<20)
				if err = errors.Join(err, t.pass(data)); err != nil {
					return err
				}
				size += len(data)
			}
			t.Done = t.Done || t.Next >= t.End
			archived, _ := tier.Archived(r.Image(), t.ID)
			if t.Done && t.Next < max(cleaned[i], archived) { // a rewind would empty the log, or miss the store
				return invalid("partition %d is compacted or tiered beyond the cut; --no-cut promotes it as it is", t.ID.Partition)
			}
		}
		return nil
	})
}
