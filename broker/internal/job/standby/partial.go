package standby

import (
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
	next := base
	for _, x := range slices.Backward(q.cuts) {
		if x.examined {
			continue
		}
		x.examined = true
		holds := x.holds(next)
		if x.serial >= q.holdsOf {
			q.holds, q.holdsOf = holds.list, x.serial
		}
		if holds.all {
			continue
		}
		advanced := *next
		if q.front.advance(&advanced, x, holds, now) {
			advanced.Number, advanced.Others = base.Number+1, union(x.Others, advanced.Others)
			next = &advanced
			q.postponeJoins(x, base, now)
		}
	}
	q.cuts = slices.DeleteFunc(q.cuts, func(x *queued) bool { return len(x.void) > 0 && len(x.needs) == 0 })
	if next == base {
		return nil
	}
	return next
}

// A front says to which cuts AdvanceTopics has taken the topics. The zero value has taken none.
type front struct {
	serial int64                  // of the newest
	topics Topics                 // of that cut
	behind map[wire.TopicID]int64 // the serials of those that it has left behind
}

func (f *front) serialOf(id wire.TopicID) int64 {
	if serial, behind := f.behind[id]; behind || f.topics.Find(id) == nil {
		return serial
	}
	return f.serial
}

// advance takes the topics of base that are not held to x, and reports whether any has moved.
func (f *front) advance(base *Cut, x *queued, holds holdSet, now Copies) (moved bool) {
	old := *base
	if x.serial <= f.serial {
		base.Topics = old.Fork()
		for _, id := range holds.examined {
			if t := x.Find(id); t != nil && !holds.has[id] && f.serialOf(id) < x.serial {
				base.choose(id, now, t.withOffsetsOf(old.Find(id)).at(x.Time), old.Find(id))
				f.behind[id], moved = x.serial, true
			}
		}
		return moved
	}
	// The topics that have not changed move with the time.
	next := front{x.serial, x.Topics, map[wire.TopicID]int64{}}
	base.Topics, base.ahead = x.Fork(), x.Time
	for _, id := range holds.examined {
		t, was := x.Find(id), old.Find(id)
		if t == nil || holds.has[id] {
			t, next.behind[id] = nil, f.serialOf(id)
		} else {
			t = t.withOffsetsOf(was)
		}
		base.choose(id, now, t, was.at(old.Newest()))
	}
	*f = next
	return true
}

// postponeJoins keeps a topic that x omits from joining the base through an older cut, since x has none of its ties.
func (q *Queue) postponeJoins(x *queued, base *Cut, now Copies) {
	for source := range q.left {
		if !x.Omits(source) || base.Find(source) != nil || now.Local(source) == 0 {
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
		return t != nil && base.TimeOf(t) == newest && newest > base.Time
	})
}

type holdSet struct {
	list     []Hold
	has      map[wire.TopicID]bool
	all      bool           // no topic can advance, whether or not it is listed
	examined []wire.TopicID // in order; the others are the same in the base, and tied to nothing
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
	s.examined = cut.Distinct(slices.AppendSeq(slices.AppendSeq(x.Changed(base.Topics), maps.Keys(ties)), maps.Keys(s.has)))
	for _, id := range s.examined {
		t := x.Find(id)
		if t == nil {
			continue
		}
		switch old := base.For(t.Topic, t.Local); {
		case t.Local == 0 || old == nil:
			s.add(t, "it awaits its first cut")
		case !known:
			s.add(t, "the source cannot tell which topics share its transactions")
		case old.Rewound(), old.Encoded != nil && old.Lineage != t.Lineage:
			s.add(t, "the source may have lost records below its group offsets")
		case t.Routed && t.Routes != old.Routes:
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
	free := x.Len()
	for id := range s.has {
		if x.Find(id) != nil {
			free--
		}
	}
	s.all = !known || free == 0
	return s
}

func hasOffsets(tie *txn.Tie) bool { return slices.Contains(tie.Topics, coord.GroupsTopic) }
