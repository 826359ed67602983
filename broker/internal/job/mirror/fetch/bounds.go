package fetch

import (
	"math"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/syncmap"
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

func readBounds(b []byte) map[wire.PartitionID]Bound {
	all := map[wire.PartitionID]Bound{}
	for r := wire.NewReader(b); r.Left() > 0 && r.Err() == nil; {
		id := readID(r)
		all[id] = Bound{wire.Offset(r.Varint()), wire.Offset(r.Varint())}
	}
	return all
}

// Bounds holds what the checkpointers have sent to this broker. It is safe for concurrent use.
type Bounds struct {
	byMirror syncmap.Map // map[wire.PartitionID]bound by the record's id
}

// Set replaces a mirror's bounds by the results of AppendBound.
func (b *Bounds) Set(mirror wire.UUID, data []byte) { b.byMirror.Store(mirror, readBounds(data)) }

// Drop forgets a mirror.
func (b *Bounds) Drop(mirror wire.UUID) { b.byMirror.Delete(mirror) }

// Of is zero for a copy until its checkpointer has sent another.
func (b *Bounds) Of(image *coord.Image, id wire.PartitionID) Bound {
	none := Bound{math.MaxInt64, math.MaxInt64}
	t := image.TopicByID(id.Topic)
	if t == nil || t.Config.Mirror != coord.MirrorTarget {
		return none
	}
	item, _ := image.Get(meta.LinksTable, t.Name)
	item, linked := image.Get(meta.MirrorsTable, wire.NewReader(item.Value).String())
	rec := meta.ReadRecord(item)
	if !linked || rec.FromKafka() || image.Level() < feature.MirrorCuts {
		return none
	}
	if all, ok := b.byMirror.Load(rec.ID); ok {
		return all.(map[wire.PartitionID]Bound)[id]
	}
	return Bound{}
}
