package standby

import (
	"cmp"
	"iter"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// A Topic is one topic of a Cut. It is immutable, and successive cuts share it until it changes.
type Topic struct {
	cut.State
	Local   wire.TopicID // the copy; 0: none yet
	Version int64        // of the mirror's record, when its cut was taken
	Shared  []cut.End    // by partition, after a rewind; see Refilled. It is not stored.

	time int64 // 0: the Newest of its Cut
}

// at returns t, which may be nil, as of a time that does not follow its cut's.
func (t *Topic) at(time int64) *Topic {
	if t == nil || t.time != 0 {
		return t
	}
	dated := *t
	dated.time = time
	return &dated
}

// withOffsetsOf returns t with the group offsets of another state, which may be nil.
func (t *Topic) withOffsetsOf(other *Topic) *Topic {
	mixed := *t
	mixed.Groups = cmp.Or(other, new(Topic)).Groups
	if cut.SameParts(t.Groups, mixed.Groups) {
		return t
	}
	return &mixed
}

// Topics holds topics by their ids in the source. It must not be written after a Fork, or once a Cut has it.
type Topics struct {
	all, delayed cow.Map[wire.TopicID, *Topic]
}

// Fork returns a version that can be written.
func (s Topics) Fork() Topics { return Topics{cow.Fork(s.all), cow.Fork(s.delayed)} }

// Put takes nil to remove a topic.
func (s *Topics) Put(source wire.TopicID, t *Topic) {
	if s.Find(source) == t {
		return
	}
	cow.Set(&s.all, source, t)
	if t != nil && !t.Hidden && len(t.Pending)+len(t.Untaken)+len(t.Cancelled) == 0 {
		t = nil
	}
	cow.Set(&s.delayed, source, t)
}

// Len returns the number of topics.
func (s Topics) Len() int { return cow.Len(s.all) }

// All yields the topics in order.
func (s Topics) All() iter.Seq[*Topic] { return cow.Values(s.all) }

// Delayed yields those that have or hide delayed records.
func (s Topics) Delayed() iter.Seq[*Topic] { return cow.Values(s.delayed) }

// HasDelayed reports whether Delayed yields any.
func (s Topics) HasDelayed() bool { return cow.Len(s.delayed) > 0 }

// Changed returns, in order, the topics that s and other do not share.
func (s Topics) Changed(other Topics) (ids []wire.TopicID) {
	for a, b := range cow.Diff(s.all, other.all) {
		ids = append(ids, cmp.Or(a, b).Topic)
	}
	return ids
}
