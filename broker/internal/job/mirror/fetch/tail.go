package fetch

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// maxScanBytes is what a leader reads for one request.
const maxScanBytes = 64 << 20

// A Tail is the part of a copy that follows the cut. It can stay up to the first batch that
// would split a transaction, or deliver a delayed record that the cut has pending or lacks.
type Tail struct {
	ID       wire.PartitionID
	Next     wire.Offset // the records below can stay
	End      wire.Offset // of the copy; 0 until the leader has said
	Stable   wire.Offset // no transaction that is open at Next began below
	Releases bool        // deliveries can stay, since no delayed record is taken over
	Refills  bool        `json:",omitzero"` // the copy was emptied, and need not have reached Next again
	Done     bool
}

func (t *Tail) keeps(b wire.Batch) bool {
	if marker, ok := b.Marker(); ok {
		return !marker.Commit || mem.Mutant("commit after the cut is kept")
	}
	producer, _, _ := b.Producer()
	return producer != wire.ReleaseProducer || t.Releases || mem.Mutant("delivery after the cut is kept")
}

// pass moves Next over the batches that can stay.
func (t *Tail) pass(data []byte) error {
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

var errNotLoaded = wire.Errorf(wire.CodeBusy, "a partition's leader waits for its replicas")

// ScanTails advances tails of partitions that this broker leads.
func (r *Fetcher) ScanTails(co *task.Coro, tails []Tail) error {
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
		if t.End < t.Next && t.Refills {
			t.Next, t.Stable = t.End, min(t.Stable, v.Stable, t.End)
		}
		if t.End < t.Next {
			return host.Invalid("partition %d has lost records of the cut in this cluster; --no-cut promotes it as it is", t.ID.Partition)
		}
		start := min(v.Start, t.End)
		t.Next, t.Stable = max(t.Next, start), max(t.Stable, start)
	}
	return r.OnPool(co, func() error {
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
				return host.Invalid("partition %d is compacted or tiered beyond the cut; --no-cut promotes it as it is", t.ID.Partition)
			}
		}
		return nil
	})
}

// CompactedPast reports whether this broker has compacted one of its replicas beyond the Next
// of its tail, or is allowed to. Removing that tail would empty the replica.
func (r *Fetcher) CompactedPast(tails []Tail) (bool, error) {
	image := r.Image()
	for _, t := range tails {
		topic, replica := image.TopicByID(t.ID.Topic), r.Data.Replicas.Replica(t.ID)
		if topic == nil || replica == nil {
			return false, wire.Errorf(wire.CodeBusy, "a replica of partition %d is not open yet", t.ID.Partition)
		}
		if topic.Config.Cleanup.Compacts() && t.Next < r.bounds.Of(image, t.ID).Settled || replica.View().Log.CompactedPast(t.Next) {
			return true, nil
		}
	}
	return false, nil
}
