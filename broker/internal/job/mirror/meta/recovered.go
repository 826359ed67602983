package meta

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Recovered is a topic's item in coord.CutTable.
type Recovered struct {
	wire.MirrorCutTopic
	Age   time.Duration
	Ahead int64 // milliseconds by which its records were newer than Time

	Activating bool  // the delayed records still belong to the source, though some may be pending here
	Own        int64 // delayed records that were pending here before, or counted
	Lost       int64 // those of the cut that this cluster no longer had; not in Delays
	version    int64 // of the item; 0: it is new

	Boundaries map[int32]wire.Offset // of each shard in which the recovery activates records; see delay.Count
}

// Counted replaces landed.own while only tombstones remain to be applied.
const Counted = -1

// Count takes the number of pending records after the activation. The records stay the source's until
// the tombstones are applied, since --no-cut may end the recovery before that.
func (l *Recovered) Count(pending int64, hasTombstones bool) {
	taken := min(max(pending-l.Own, 0), l.Delays)
	l.Delays, l.Lost = taken, l.Delays-taken
	l.Activating = hasTombstones
	if l.Activating {
		l.Own = Counted
	}
}

func recoveredKey(mirror wire.UUID, t *coord.Topic) string {
	return TopicPrefix(t.ID) + mirror.String()
}

// Op stores l unless it has changed since it was read.
func (l Recovered) Op(mirror wire.UUID, t *coord.Topic) coord.Op {
	b := wire.AppendVarint(wire.AppendVarint(wire.AppendVarint(nil, l.Time), l.Age.Milliseconds()), l.Delays)
	b = wire.AppendVarint(wire.AppendVarint(wire.AppendBool(b, l.Activating), l.Own), l.Lost)
	b = wire.AppendCount(b, len(l.Boundaries))
	for _, shard := range slices.Sorted(maps.Keys(l.Boundaries)) {
		b = wire.Append64(wire.Append32(b, shard), l.Boundaries[shard])
	}
	for n, end := range l.CopyEnds {
		b = AppendOffsets(b, []wire.Offset{end, end - l.StableEnds[n]})
	}
	if l.Ahead != 0 {
		b = wire.AppendVarint(b, l.Ahead)
	}
	return coord.Op{Table: coord.CutTable, Key: recoveredKey(mirror, t), Value: b, Expect: cmp.Or(l.version, coord.Absent)}
}

// RecoveredOf returns false until a promotion has chosen the topic's state.
func RecoveredOf(image *coord.Image, mirror wire.UUID, t *coord.Topic) (l Recovered, ok bool) {
	item, ok := image.Get(coord.CutTable, recoveredKey(mirror, t))
	return readRecovered(item, t), ok
}

// LastRecovered returns a topic's latest recovery by any mirror, and the deletions of all.
func LastRecovered(image *coord.Image, t *coord.Topic) (last Recovered, drop []coord.Op) {
	for item := range image.Items(coord.CutTable, TopicPrefix(t.ID)) {
		if item.Version > last.version {
			last = readRecovered(item, t)
		}
		drop = append(drop, coord.Op{Table: coord.CutTable, Key: item.Key, Delete: true})
	}
	return last, drop
}

func readRecovered(item coord.Item, t *coord.Topic) (l Recovered) {
	r := wire.NewReader(item.Value)
	l.Name, l.Time, l.Age, l.Delays = t.Name, r.Varint(), time.Duration(r.Varint())*time.Millisecond, r.Varint()
	l.Activating, l.Own, l.Lost, l.version = r.Bool(), r.Varint(), r.Varint(), item.Version
	l.Boundaries = map[int32]wire.Offset{}
	for range r.Count(4 + 8) {
		shard := r.I32()
		l.Boundaries[shard] = wire.Offset(r.I64())
	}
	for r.Err() == nil && r.Left() > 0 {
		end := wire.Offset(r.Varint())
		if r.Left() == 0 { // the offsets come in pairs
			l.Ahead = int64(end)
			break
		}
		l.CopyEnds, l.StableEnds = append(l.CopyEnds, end), append(l.StableEnds, end-wire.Offset(r.Varint()))
	}
	l.Sealed = len(l.CopyEnds) == 0
	return l
}

// RecoveredCut describes the cut on which a promotion has landed.
func RecoveredCut(image *coord.Image, rec Record) (c wire.MirrorCut) {
	var lost []string
	for _, l := range LinksOf(image, rec.Name) {
		if on, ok := RecoveredOf(image, rec.ID, l.Topic); ok {
			c.Time, c.AgeMillis = max(c.Time, on.Time), cmp.Or(c.AgeMillis, on.Age.Milliseconds())
			c.Topics = append(c.Topics, on.MirrorCutTopic)
			if on.Lost > 0 {
				lost = append(lost, fmt.Sprint(on.Lost, " of ", on.Name))
			}
		}
	}
	if len(lost) > 0 && rec.Forced { // a planned promotion takes them from the source
		c.Error = fmt.Sprintf("@delays in this cluster had lost delayed records of the cut: %.400s", strings.Join(lost, ", "))
	}
	return c
}

// DropRecovered returns the deletions of a mirror's items in coord.CutTable.
func DropRecovered(image *coord.Image, mirror wire.UUID) (ops []coord.Op) {
	for item := range image.Items(coord.CutTable, "") {
		if _, owner := SplitKey(item.Key); owner == mirror.String() {
			ops = append(ops, coord.Op{Table: coord.CutTable, Key: item.Key, Delete: true})
		}
	}
	return ops
}

// CutTopic returns a topic's part in a cut's status, or nil.
func CutTopic(c *wire.MirrorCut, name string) *wire.MirrorCutTopic {
	i, ok := slices.BinarySearchFunc(c.Topics, name, func(t wire.MirrorCutTopic, name string) int { return cmp.Compare(t.Name, name) })
	if !ok {
		return nil
	}
	return &c.Topics[i]
}
