package standby

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// Find returns a topic, or nil.
func (s Topics) Find(source wire.TopicID) *Topic { return cow.Get(s.all, source) }

// Omits reports whether a topic is neither in the cut nor merely unavailable.
func (c *Cut) Omits(source wire.TopicID) bool {
	return c.Find(source) == nil && c.Unavailable[source] == ""
}

// For returns the state to which a copy returns, or nil if the cut says nothing about it.
func (c *Cut) For(source, local wire.TopicID) *Topic {
	switch t := c.Find(source); {
	case t != nil && t.Local == local:
		return t
	case t != nil || c.Time == 0 || c.Others.Has(cut.Half(source)):
		return nil
	}
	return &Topic{State: cut.State{TopicPart: &cut.TopicPart{Header: cut.Header{Topic: source}}}, Local: local, time: c.Time}
}

// Newest returns the time of the topics that are furthest ahead.
func (c *Cut) Newest() int64 { return cmp.Or(c.ahead, c.Time) }

// TimeOf returns the last time at which the source is known to have had one of c's topics in that state.
func (c *Cut) TimeOf(t *Topic) int64 { return cmp.Or(t.time, c.Newest()) }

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

// Rewound reports whether Ends were lowered after a loss in the source. The group offsets were not.
func (t *Topic) Rewound() bool { return t.Shared != nil }

// Refilled returns up to where a partition's records belong to the cut. That is beyond End
// while a copy that a rewind has emptied is copied again.
func (t *Topic) Refilled(partition int32) cut.End {
	if int(partition) < len(t.Shared) {
		return t.Shared[partition]
	}
	return t.End(partition)
}

// Spans returns the records of one of t's parts that were not delivered. The caller must not change them.
func (t *Topic) Spans(p *cut.PendingPart) []delay.Span {
	if len(p.Releasing) == 0 || t.End(p.Partition).Released {
		return p.Spans
	}
	return slices.Concat(p.Releasing, p.Spans)
}

// CountDelays counts the pending delayed records, or returns -1 if they are hidden.
func (t *Topic) CountDelays() (n int64) {
	if t.Hidden {
		return -1
	}
	for _, p := range t.Untaken {
		n += int64(len(p.Records))
	}
	for _, p := range t.Pending {
		n += cut.Count(t.Spans(p))
	}
	return n
}

// Final reports whether the topic's records and delayed records stay as they are while it is sealed.
func (t *Topic) Final() bool {
	return t.Sealed && !slices.ContainsFunc(t.Ends, func(e cut.End) bool { return !e.Final }) &&
		!slices.ContainsFunc(t.Pending, func(p *cut.PendingPart) bool { return p.Staged })
}
