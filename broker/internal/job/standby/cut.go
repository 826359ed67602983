package standby

import (
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/wire"
)

// A Cut is a state of the source. As a base it is immutable, and single topics may be ahead of it.
type Cut struct {
	Time    int64 // by the source's clock, in Unix milliseconds; 0: there is none
	TakenAt int64 // by this cluster's
	Number  int64 // counts a mirror's bases
	Topics
	Others cut.Set // halves; any topic in neither was empty, or did not exist yet
	Marks  cut.Marks

	ahead int64 // the time of the topics that are furthest ahead; 0: none is

	// These are nil in a base.
	Ended       []wire.TopicID          // those of Others whose earlier cuts are void
	Ties        []txn.Tie               // at least those since the base
	Unavailable map[wire.TopicID]string // with their names; they are in neither Topics nor Others
	leftOut     []Hold                  // those of them that the source did cut
	passed      func(wire.TopicID) bool // the base has the topic from a later cut; nil: it has none
}

// Renewed returns the base for a later time at which the source was the same. No topic may be ahead.
func (c *Cut) Renewed(time, takenAt int64) *Cut {
	next := *c
	next.Time, next.TakenAt = time, takenAt
	return &next
}

// Without returns the base that follows c, and says nothing about some topics.
func (c *Cut) Without(sources []wire.TopicID) *Cut {
	next := *c
	next.Number, next.Topics = c.Number+1, c.Fork()
	for _, id := range sources {
		next.Put(id, nil)
		next.Others = next.Others.With(cut.Half(id))
	}
	return &next
}

// Then returns the base that follows c, with those topics that have the given copies.
func (c *Cut) Then(next *Cut, copies Copies) *Cut {
	base := &Cut{Time: next.Time, TakenAt: next.TakenAt, Number: c.Number + 1, Topics: next.Fork(), Others: next.Others, Marks: next.Marks}
	if next.passed != nil { // the topics that are ahead may share transactions with newer ones
		base.Others, base.ahead = union(base.Others, c.Others), c.ahead
	}
	for _, id := range next.Changed(c.Topics) {
		old, t := c.Find(id), next.Find(id)
		switch {
		case next.passed == nil:
			old = old.at(c.Newest())
		case t != nil && old != nil && next.passed(id):
			t = old.withOffsetsOf(t)
		default:
			t = t.at(next.Time)
		}
		base.choose(id, copies, t, old)
	}
	for _, id := range next.Ended {
		base.Put(id, nil)
	}
	return base
}

func union(a, b cut.Set) cut.Set { return a.With(b.Since(a).Added...) }

// choose gives a topic the first of some states that is of its present copy. They may be nil.
func (c *Cut) choose(id wire.TopicID, copies Copies, states ...*Topic) {
	for _, t := range states {
		switch {
		case t == nil || t.Local == 0:
		case t.Local == copies.Local(id):
			c.Put(id, t)
			return
		default:
			c.Others = c.Others.With(cut.Half(id))
		}
	}
	c.Put(id, nil)
}

// LeaveOut makes some more topics of a cut that is not queued yet Unavailable.
func (c *Cut) LeaveOut(topics map[wire.TopicID]string, why string) {
	if c.Unavailable == nil {
		c.Unavailable = map[wire.TopicID]string{}
	}
	c.Topics = c.Fork()
	for id, name := range topics {
		c.Unavailable[id], c.leftOut = name, append(c.leftOut, Hold{id, name, why})
		c.Put(id, nil)
	}
}
