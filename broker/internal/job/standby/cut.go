package standby

import (
	"bytes"
	"cmp"
	"errors"
	"iter"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/wire"
)

// A Cut is a state of the source. As a base it is immutable, and single topics may be ahead of it.
type Cut struct {
	Time    int64 // by the source's clock, in Unix milliseconds; 0: there is none
	TakenAt int64 // by this cluster's
	Number  int64 // counts a mirror's bases
	Topics  []*Topic
	Others  cut.TopicSet // any topic in neither was empty, or did not exist yet
	Marks   cut.Marks

	// These are nil in a base.
	Ended       []wire.TopicID          // those of Others whose earlier cuts are void
	Ties        []txn.Tie               // at least those since the base
	Unavailable map[wire.TopicID]string // with their names; they are in neither Topics nor Others
	passed      map[wire.TopicID]bool   // the base has these from a later cut

	renewedFrom int64                   // the Time before any renewal, or 0
	isOther     func(wire.TopicID) bool // built by For
}

// A Topic is one topic of a Cut.
type Topic struct {
	*cut.Part              // its TopicPart
	Local     wire.TopicID // the copy; 0: none yet
	Time      int64        // of its cut; but see Cut.TimeOf
	Version   int64        // of the mirror's record, when that was taken
	Ends      []cut.End    // by partition
	Parts     []*cut.Part
	Rewound   bool // Ends were lowered after a loss in the source, but not the group offsets; not stored
}

var errIncomplete = errors.New("a cut lacks one of its parts")

// sorted orders each topic's parts on their own, which takes far fewer comparisons in a large cut.
func sorted(parts []*cut.Part) []*cut.Part {
	byTopic := map[wire.TopicID][]*cut.Part{}
	for _, p := range parts {
		byTopic[p.Topic] = append(byTopic[p.Topic], p)
	}
	all := make([]*cut.Part, 0, len(parts))
	for _, id := range slices.Sorted(maps.Keys(byTopic)) {
		slices.SortFunc(byTopic[id], func(a, b *cut.Part) int {
			return cmp.Or(cmp.Compare(a.Kind, b.Kind), bytes.Compare(a.Hash[:], b.Hash[:]))
		})
		all = append(all, byTopic[id]...)
	}
	return all
}

// Topics sorts parts into topics, which are in the order of their ids in the source.
func Topics(parts []*cut.Part) (topics []*Topic, _ error) {
	var t *Topic
	for _, p := range sorted(parts) {
		if first := t == nil || t.Topic != p.Topic; first != (p.Kind == cut.TopicPart) {
			return nil, errIncomplete
		} else if first {
			t = &Topic{Part: p}
			topics = append(topics, t)
		}
		t.Parts, t.Ends = append(t.Parts, p), append(t.Ends, p.Ends...)
		if p.Kind >= cut.DelaysPart && int(p.Partition) >= len(t.Ends) {
			return nil, errIncomplete
		}
	}
	for _, t := range topics {
		slices.SortFunc(t.Ends, func(a, b cut.End) int { return cmp.Compare(a.Partition, b.Partition) })
		for n, e := range t.Ends {
			if int(e.Partition) != n {
				return nil, errIncomplete
			}
		}
	}
	return topics, nil
}

// Find returns a topic by its id in the source, or nil.
func (c *Cut) Find(source wire.TopicID) *Topic {
	i, ok := slices.BinarySearchFunc(c.Topics, source, func(t *Topic, id wire.TopicID) int { return cmp.Compare(t.Topic, id) })
	if !ok {
		return nil
	}
	return c.Topics[i]
}

// Omits reports whether a topic is neither in the cut nor merely unavailable.
func (c *Cut) Omits(source wire.TopicID) bool {
	return c.Find(source) == nil && c.Unavailable[source] == ""
}

// For returns the state to which a copy returns, or nil if the cut says nothing about it.
// Others must be complete, and calls must not be concurrent.
func (c *Cut) For(source, local wire.TopicID) *Topic {
	if c.isOther == nil {
		c.isOther = c.Others.Index()
	}
	switch t := c.Find(source); {
	case t != nil && t.Local == local:
		return t
	case t != nil || c.Time == 0 || c.isOther(source):
		return nil
	}
	return &Topic{Part: &cut.Part{Topic: source}, Local: local, Time: c.Time}
}

// Renewed returns the base for a later time at which the source was the same.
func (c *Cut) Renewed(time, takenAt int64) *Cut {
	next := *c
	next.Time, next.TakenAt, next.renewedFrom = time, takenAt, cmp.Or(c.renewedFrom, c.Time)
	return &next
}

// TimeOf returns the last time at which the source is known to have had one of c's topics in that state.
func (c *Cut) TimeOf(t *Topic) int64 {
	if t.Time == c.renewedFrom {
		return c.Time
	}
	return t.Time
}

// Parts yields the parts of all topics.
func (c *Cut) Parts() iter.Seq2[*Topic, *cut.Part] {
	return func(yield func(*Topic, *cut.Part) bool) {
		for _, t := range c.Topics {
			for _, p := range t.Parts {
				if !yield(t, p) {
					return
				}
			}
		}
	}
}

// Then returns the base that follows c, with those topics that have the given copies.
func (c *Cut) Then(next *Cut, copies map[wire.TopicID]wire.TopicID) *Cut {
	base := &Cut{Time: next.Time, TakenAt: next.TakenAt, Number: c.Number + 1, Others: next.Others, Marks: next.Marks}
	if len(next.passed) > 0 { // the topics that are ahead may share transactions with newer ones
		base.Others = base.Others.Union(c.Others)
	}
	base.Topics = slices.Clone(next.Topics)
	for i, t := range base.Topics {
		if !next.passed[t.Topic] {
			continue
		}
		if later := c.Find(t.Topic); later != nil {
			base.Topics[i] = later.withOffsetsOf(t)
		}
	}
	for _, t := range c.Topics {
		old := *t
		old.Time = c.TimeOf(t)
		base.Topics = append(base.Topics, &old)
	}
	base.Topics = slices.DeleteFunc(base.Topics, func(t *Topic) bool {
		replaced := t.Local != 0 && copies[t.Topic] != t.Local
		if replaced {
			base.Others = base.Others.Add(t.Topic)
		}
		return t.Local == 0 || replaced || slices.Contains(next.Ended, t.Topic)
	})
	slices.SortStableFunc(base.Topics, func(a, b *Topic) int { return cmp.Compare(a.Topic, b.Topic) })
	base.Topics = slices.CompactFunc(base.Topics, func(a, b *Topic) bool { return a.Topic == b.Topic })
	return base
}

// Copy returns the id of a partition's copy.
func (t *Topic) Copy(partition int32) wire.PartitionID {
	return wire.PartitionID{Topic: t.Local, Partition: partition}
}

// End returns a partition's end. One that was added after the cut was empty.
func (t *Topic) End(partition int32) cut.End {
	if int(partition) >= len(t.Ends) {
		return cut.End{Partition: partition}
	}
	return t.Ends[partition]
}

// Pending returns the pending records of one of t's parts. The caller must not change them.
func (t *Topic) Pending(p *cut.Part) []delay.Span {
	if len(p.Releasing) == 0 || t.End(p.Partition).Released {
		return p.Spans
	}
	return slices.Concat(p.Releasing, p.Spans)
}

// Delays counts the pending delayed records, or returns -1 if they are hidden.
func (t *Topic) Delays() (n int64) {
	if t.Hidden {
		return -1
	}
	for _, p := range t.Parts {
		n += int64(len(p.Untaken))
		for _, s := range t.Pending(p) {
			n += int64(s.Count)
		}
	}
	return n
}

// Final reports whether the topic's records and delayed records stay as they are while it is sealed.
func (t *Topic) Final() bool {
	return t.Sealed && !slices.ContainsFunc(t.Ends, func(e cut.End) bool { return !e.Final }) &&
		!slices.ContainsFunc(t.Parts, func(p *cut.Part) bool { return p.Staged })
}
