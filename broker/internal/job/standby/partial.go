package standby

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Hold says why a topic cannot advance to a cut.
type Hold struct {
	Topic     wire.TopicID // in the source
	Name, Why string
}

// Stuck reports whether the copy lags by more than one cut, or will never reach all of a cut.
func (q *Queue) Stuck() bool { return len(q.cuts) > 1 || len(q.cuts) == 1 && len(q.cuts[0].void) > 0 }

// AdvanceTopics follows Advance. It returns the base in which each topic has the newest cut that
// nothing holds it back from, or nil if none advances. The caller must adopt that, or discard q.
func (q *Queue) AdvanceTopics(base *Cut, now Copies) *Cut {
	next := &Cut{Time: base.Time, TakenAt: base.TakenAt, Marks: base.Marks, Others: base.Others}
	for _, x := range slices.Backward(q.cuts) {
		if x.examined {
			continue
		}
		x.examined = true
		holds, before := x.holds(base), len(next.Topics)
		if x.serial >= q.holdsOf {
			q.holds, q.holdsOf = holds.list, x.serial
		}
		for _, t := range x.Topics {
			if !holds.has[t.Topic] && q.ahead[t.Topic] < x.serial {
				q.ahead[t.Topic] = x.serial
				next.Topics = append(next.Topics, t.withOffsetsOf(base.For(t.Topic, t.Local)))
			}
		}
		if len(next.Topics) > before {
			next.Others = next.Others.Union(x.Others)
			q.postponeJoins(x, base, now)
		}
	}
	q.cuts = slices.DeleteFunc(q.cuts, func(x *queued) bool { return len(x.void) > 0 && len(x.needs) == 0 })
	if len(next.Topics) == 0 {
		return nil
	}
	return base.Then(next, now.Local)
}

// postponeJoins keeps a topic that x omits from joining the base through an older cut, since x has none of its ties.
func (q *Queue) postponeJoins(x *queued, base *Cut, now Copies) {
	for source := range now.Local {
		if !x.Omits(source) || base.Find(source) != nil {
			continue
		}
		for _, older := range q.cuts[:slices.Index(q.cuts, x)] {
			if t := older.Find(source); t != nil {
				older.void[source] = Hold{source, t.Name, "it awaits its first cut"}
			}
		}
	}
}

// Holding reports whether AdvanceTopics has had to leave topics behind.
func (q *Queue) Holding() bool { return len(q.holds) > 0 }

// Holds returns what keeps topics of the base behind, causes first. The group offsets wait for all of them.
func (q *Queue) Holds(base *Cut) []Hold {
	if len(q.holds) == 0 {
		return nil
	}
	newest := base.Newest()
	return slices.DeleteFunc(slices.Clone(q.holds), func(h Hold) bool {
		t := base.Find(h.Topic)
		return t != nil && t.Time == newest && newest > base.Time
	})
}

// Newest returns the time of the topics that are furthest ahead.
func (c *Cut) Newest() int64 {
	newest := c.Time
	for _, t := range c.Topics {
		newest = max(newest, t.Time)
	}
	return newest
}

type holdSet struct {
	list []Hold
	has  map[wire.TopicID]bool
}

func (s *holdSet) add(t *Topic, why string) {
	if t != nil && !s.has[t.Topic] {
		s.list, s.has[t.Topic] = append(s.list, Hold{t.Topic, t.Name, why}), true
	}
}

// holds returns the topics that cannot advance to x while the group offsets stay as they are in base.
func (x *queued) holds(base *Cut) holdSet {
	s := holdSet{has: map[wire.TopicID]bool{}}
	for _, id := range slices.Sorted(maps.Keys(x.void)) {
		s.list, s.has[id] = append(s.list, x.void[id]), true
	}
	for _, n := range x.needs {
		s.add(n.topic, "its copy is behind")
	}
	ties := map[wire.TopicID][]*txn.Tie{}
	for _, tie := range x.Ties {
		if tie.Offset >= base.Marks.Of(tie.Shard).Offset {
			for _, id := range tie.Topics {
				ties[id] = append(ties[id], &tie)
			}
		}
	}
	known := x.Marks.Follow(base.Marks) && ties[txn.AnyTopic] == nil
	for _, t := range x.Topics {
		switch old := base.For(t.Topic, t.Local); {
		case t.Local == 0 || old == nil:
			s.add(t, "it awaits its first cut")
		case !known:
			s.add(t, "the source cannot tell which topics share its transactions")
		case old.Rewound, old.Parts != nil && old.Lineage != t.Lineage:
			s.add(t, "the source may have lost records below its group offsets")
		case t.Routed && t.Routes() != old.Routes():
			s.add(t, "it has got a delay topic, which may have had another target")
		case t.ServesGroup():
			s.add(t, "it belongs with its group's offsets")
		case slices.ContainsFunc(ties[t.Topic], hasOffsets) && !mem.Mutant("ties to offsets are ignored"):
			s.add(t, "a transaction ties it to group offsets")
		}
	}
	for i := 0; i < len(s.list) && !mem.Mutant("ties between topics are ignored"); i++ {
		for _, tie := range ties[s.list[i].Topic] {
			for _, id := range tie.Topics {
				if !s.has[id] {
					s.add(x.Find(id), fmt.Sprint("a transaction ties it to ", s.list[i].Name))
				}
			}
		}
	}
	return s
}

func hasOffsets(tie *txn.Tie) bool { return slices.Contains(tie.Topics, coord.GroupsTopic) }

// withOffsetsOf returns t with the group offsets of an earlier state.
func (t *Topic) withOffsetsOf(old *Topic) *Topic {
	mixed := *t
	mixed.Parts = slices.DeleteFunc(slices.Clone(t.Parts), func(p *cut.Part) bool { return p.Kind == cut.GroupPart })
	for _, p := range old.Parts {
		if p.Kind == cut.GroupPart {
			mixed.Parts = append(mixed.Parts, p)
		}
	}
	slices.SortStableFunc(mixed.Parts, func(a, b *cut.Part) int { return cmp.Compare(a.Kind, b.Kind) })
	return &mixed
}
