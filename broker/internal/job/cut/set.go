package cut

import (
	"cmp"
	"iter"
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// A Set of topics is immutable. Sets that derive from each other share memory, and comparing
// them costs little more than their difference. The zero value is empty.
type Set struct {
	ids cow.Map[wire.TopicID, wire.TopicID]
}

// A SetChange leads from one Set to another.
type SetChange struct {
	Added, Removed []wire.TopicID `json:",omitempty"`
}

// SetOf returns a set of some topics.
func SetOf(ids ...wire.TopicID) Set { return Set{}.With(ids...) }

// Has reports whether s has a topic.
func (s Set) Has(id wire.TopicID) bool { return cow.Get(s.ids, id) != 0 }

// Len returns the number of topics.
func (s Set) Len() int { return cow.Len(s.ids) }

// All yields the topics in order.
func (s Set) All() iter.Seq[wire.TopicID] { return cow.Values(s.ids) }

// With returns s with some more topics.
func (s Set) With(ids ...wire.TopicID) Set { return s.Apply(SetChange{Added: ids}) }

// Without returns s without some topics.
func (s Set) Without(ids ...wire.TopicID) Set { return s.Apply(SetChange{Removed: ids}) }

// Apply returns s after a change.
func (s Set) Apply(c SetChange) Set {
	next := Set{cow.Fork(s.ids)}
	for _, id := range c.Removed {
		cow.Set(&next.ids, id, 0)
	}
	for _, id := range c.Added {
		if !next.Has(id) {
			cow.Set(&next.ids, id, id)
		}
	}
	return next
}

// Since returns the change from old to s, in order.
func (s Set) Since(old Set) (c SetChange) {
	for before, after := range cow.Diff(s.ids, old.ids) {
		c.Put(before|after, after != 0)
	}
	return c
}

// Put adds or removes a topic.
func (c *SetChange) Put(id wire.TopicID, present bool) {
	if present {
		c.Added = append(c.Added, id)
	} else {
		c.Removed = append(c.Removed, id)
	}
}

// IDs returns the topics that c concerns.
func (c SetChange) IDs() []wire.TopicID { return slices.Concat(c.Added, c.Removed) }

// Half returns what stands for a topic among those that a cut leaves out. It suffices to tell
// a new topic, and reveals no hidden one.
func Half(id wire.TopicID) wire.TopicID { return 1<<32 | wire.TopicID(uint32(id)) }

// AppendHalves encodes results of Half.
func AppendHalves(b []byte, ids []wire.TopicID) []byte {
	for _, id := range ids {
		b = wire.Append32(b, uint32(id))
	}
	return b
}

// ReadHalves decodes the result of AppendHalves.
func ReadHalves(b []byte) (ids []wire.TopicID) {
	for r := wire.NewReader(b); r.Left() >= 4; {
		ids = append(ids, Half(wire.TopicID(r.U32())))
	}
	return ids
}

// Distinct sorts ids and removes the repeated ones.
func Distinct[ID cmp.Ordered](ids []ID) []ID {
	slices.Sort(ids)
	return slices.Compact(ids)
}
