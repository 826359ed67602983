package fetch

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Bound keeps a copy in a state from which it can return to the cut. An outdated one is only stricter.
type Bound struct {
	Trim    wire.Offset // the records from here on stay
	Settled wire.Offset // those from here on may be rewound or aborted
}

// AppendBound encodes one partition's bound.
func AppendBound(b []byte, id wire.PartitionID, x Bound) []byte {
	return meta.AppendOffsets(appendID(b, id), []wire.Offset{x.Trim, x.Settled})
}

// A BoundsVersion identifies what a checkpointer has sent to a broker.
type BoundsVersion struct {
	Epoch wire.Epoch    // of the checkpointer
	At    time.Duration // on its monotonic clock
}

// Bounds holds what the checkpointers have sent to this broker. It is safe for concurrent use.
type Bounds struct {
	mu       sync.RWMutex
	byMirror map[wire.UUID]mirrorBounds // by the record's id
	limits   map[wire.UUID]limits       // likewise
}

type mirrorBounds struct {
	version BoundsVersion
	all     map[wire.PartitionID]Bound
}

// limits cap Bound.Settled while a rewind is being decided. Either decision changes the mirror's record.
// The rewind of one topic lifts the limits of all, but also makes all wait anew for their source's flush.
type limits struct {
	record  int64 // the version under which they were set
	settled map[wire.PartitionID]wire.Offset
}

// Limit keeps Settled at or below the Next of each tail, until Set gets a later version of the mirror's record.
func (b *Bounds) Limit(mirror wire.UUID, record int64, tails []Tail) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.limits == nil {
		b.limits = map[wire.UUID]limits{}
	}
	settled := b.limits[mirror].settled
	if settled == nil {
		settled = map[wire.PartitionID]wire.Offset{}
	}
	for _, t := range tails {
		settled[t.ID] = t.Next
	}
	b.limits[mirror] = limits{record, settled}
}

// Set applies results of AppendBound to a mirror's bounds, which must have the version before. If that is zero, it replaces them.
func (b *Bounds) Set(mirror wire.UUID, record int64, before, version BoundsVersion, data []byte) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := b.byMirror[mirror].all
	if before == (BoundsVersion{}) {
		all = map[wire.PartitionID]Bound{}
	} else if before != b.byMirror[mirror].version {
		return wire.Errorf(wire.CodeBusy, "the broker has other bounds")
	}
	for r := wire.NewReader(data); r.Left() > 0 && r.Err() == nil; {
		id := readID(r)
		if bound := (Bound{wire.Offset(r.Varint()), wire.Offset(r.Varint())}); bound == (Bound{}) {
			delete(all, id)
		} else {
			all[id] = bound
		}
	}
	if b.byMirror == nil {
		b.byMirror = map[wire.UUID]mirrorBounds{}
	}
	b.byMirror[mirror] = mirrorBounds{version, all}
	if b.limits[mirror].record < record {
		delete(b.limits, mirror)
	}
	return nil
}

// Drop forgets a mirror.
func (b *Bounds) Drop(mirror wire.UUID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.byMirror, mirror)
	delete(b.limits, mirror)
}

// Of is zero for a copy until its checkpointer has sent another.
func (b *Bounds) Of(image *coord.Image, id wire.PartitionID) Bound {
	none := Bound{math.MaxInt64, math.MaxInt64}
	t := image.TopicByID(id.Topic)
	if t == nil || t.Config.Mirror != coord.MirrorTarget {
		return none
	}
	item, _ := image.Get(meta.LinksTable, t.Name)
	rec, linked := meta.Find(image, wire.NewReader(item.Value).String())
	if !linked || rec.FromKafka() {
		return none
	}
	return b.of(rec.ID, id)
}

func (b *Bounds) of(mirror wire.UUID, id wire.PartitionID) Bound {
	b.mu.RLock()
	defer b.mu.RUnlock()
	bound := b.byMirror[mirror].all[id]
	if limit, ok := b.limits[mirror].settled[id]; ok {
		bound.Settled = min(bound.Settled, limit)
	}
	return bound
}

// Crowding returns the copies, by their ids in the source, whose bounds keep this broker from freeing a
// nearly full disk: those that are tiered or compacted, if their records beyond the cut take a twentieth of it.
func (r *Fetcher) Crowding() (sources []wire.TopicID) {
	full := slices.DeleteFunc(slices.Clone(r.Dirs()), func(d *storage.Dir) bool { return !r.Data.Admission.DiskNearlyFull(d) })
	for _, dir := range full {
		var topics []wire.TopicID
		var bytes int64
		for _, l := range r.linked.Links {
			before := bytes
			for n := 0; n < len(l.Topic.States) && (l.Topic.Config.Tiered || l.Topic.Config.Cleanup.Compacts()); n++ {
				id := wire.PartitionID{Topic: l.Topic.ID, Partition: int32(n)}
				if p := r.Data.Replicas.Replica(id); p != nil && p.Dir() == dir && p.View().Err == nil {
					bytes += p.View().Log.SealedBytes(r.bounds.of(r.ID, id).Settled, math.MaxInt64)
				}
			}
			if bytes > before {
				topics = append(topics, l.Source)
			}
		}
		if bytes >= r.Data.Admission.DiskBytes(dir)/20 {
			sources = append(sources, topics...)
		}
	}
	return sources
}
