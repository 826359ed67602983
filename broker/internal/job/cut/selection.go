package cut

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// newFor is how long a topic counts as new. A mirror finds it well before that.
const newFor = 30 * time.Second

// coordinatorTopics are read by every cut.
var coordinatorTopics = []wire.TopicID{coord.GroupsTopic, coord.TransactionsTopic, coord.DelaysTopic}

// A selection says which topics of an image a caller's cut covers. It is immutable, and the
// next one costs what has changed. The zero value precedes the first.
type selection struct {
	image *coord.Image
	terms Hash // of the caller's rights and patterns

	asked   Set
	wanted  Set
	unasked Set // wanted only because they are new
	denied  Set // not wanted only for lack of the right, which may come a moment after the topic
	offline Set // wanted, but a partition has no leader
	copies  Set // asked for, but copies themselves
	others  Set // the halves of the topics that are not wanted
	// unwanted has those topics with the halves of their ids swapped, so that two with the same Half are neighbours.
	unwanted Set

	delayTopics Set
	routes      []delay.Route       // into wanted topics
	leaders     map[wire.NodeID]int // counts the partitions of wanted topics
	changed     []wire.TopicID      // since the selection before; ascending
}

// A selector has what a selection depends on besides the metadata.
type selector struct {
	who              *admission.Caller
	asked            Set
	patterns, groups []string
	time             int64
}

// next returns the selection for an image.
func (c selector) next(old *selection, image *coord.Image) *selection {
	s := *old
	s.image, s.asked, s.leaders = image, c.asked, map[wire.NodeID]int{}
	maps.Copy(s.leaders, old.leaders)
	s.terms = HashOf(fmt.Appendf(nil, "%v %q %q", RightsOf(c.who, image), c.patterns, c.groups))
	s.changed = slices.AppendSeq(c.asked.Since(old.asked).IDs(), old.unasked.All())
	s.changed = slices.AppendSeq(s.changed, old.denied.All())
	for before, after := range image.TopicChanges(old.image) {
		s.changed = append(s.changed, cmp.Or(after, before).ID)
	}
	if s.terms != old.terms {
		for t := range image.AllTopics() {
			s.changed = append(s.changed, t.ID)
		}
	}
	s.changed = Distinct(s.changed)
	c.classify(&s, old)
	s.findOthers()
	s.findRoutes()
	return &s
}

func (c selector) mayRead(t *coord.Topic) bool {
	return c.who.May(wire.OpRead, wire.ResourceTopic, t.Name)
}

func (c selector) wants(t *coord.Topic) bool {
	wanted := c.asked.Has(t.ID)
	if !wanted && max(c.time-t.Created, t.Created-c.time) < newFor.Milliseconds() {
		wanted = isHandlerTopic(t.Name) || MatchesTopic(c.patterns, t.Name)
	}
	original := !t.Internal() && !t.Trashed() && t.Config.Mirror < coord.MirrorTarget && t.Config.DelayTarget == ""
	return wanted && original
}

func isHandlerTopic(name string) bool { return wire.IsRetryTopic(name) || wire.IsDeadLetterTopic(name) }

func (c selector) classify(s, old *selection) {
	var wanted, denied, unasked, offline, copies, unwanted, delayTopics SetChange
	for _, id := range s.changed {
		t := s.image.TopicByID(id)
		matches := t != nil && c.wants(t)
		in := matches && c.mayRead(t)
		denied.Put(id, matches && !in)
		wanted.Put(id, in)
		unasked.Put(id, in && !c.asked.Has(id))
		offline.Put(id, in && slices.ContainsFunc(t.States, func(p *coord.Partition) bool { return p.Leader == wire.NoNode }))
		copies.Put(id, t != nil && c.asked.Has(id) && t.Config.Mirror == coord.MirrorTarget && c.mayRead(t))
		unwanted.Put(id<<32|id>>32, t != nil && !in)
		delayTopics.Put(id, t != nil && t.Config.DelayTarget != "")
		if old.wanted.Has(id) {
			s.countLeaders(old.image.TopicByID(id), -1)
		}
		if in {
			s.countLeaders(t, 1)
		}
	}
	s.wanted, s.unasked, s.offline = s.wanted.Apply(wanted), s.unasked.Apply(unasked), s.offline.Apply(offline)
	s.copies, s.unwanted, s.delayTopics = s.copies.Apply(copies), s.unwanted.Apply(unwanted), s.delayTopics.Apply(delayTopics)
	s.denied = s.denied.Apply(denied)
	maps.DeleteFunc(s.leaders, func(_ wire.NodeID, n int) bool { return n == 0 })
}

func (s *selection) countLeaders(t *coord.Topic, sign int) {
	for _, p := range t.States {
		if p.Leader != wire.NoNode {
			s.leaders[p.Leader] += sign
		}
	}
}

func (s *selection) findOthers() {
	var others SetChange
	for _, id := range s.changed {
		used := false
		for swapped := range cow.From(s.unwanted.ids, id<<32) {
			used = Half(swapped>>32) == Half(id)
			break
		}
		others.Put(Half(id), used)
	}
	s.others = s.others.Apply(others)
}

func (s *selection) findRoutes() {
	var topics []*coord.Topic
	for id := range s.delayTopics.All() {
		topics = append(topics, s.image.TopicByID(id))
	}
	s.routes = slices.DeleteFunc(coordinators.RoutesOf(s.image, slices.Values(topics)), func(r delay.Route) bool { return !s.wanted.Has(r.Target) })
}

// owner returns the wanted topic for which the cut reads a topic, or 0.
func (s *selection) owner(id wire.TopicID) wire.TopicID {
	if s.wanted.Has(id) {
		return id
	}
	i, routed := slices.BinarySearchFunc(s.routes, id, func(r delay.Route, id wire.TopicID) int { return cmp.Compare(r.Source.Topic, id) })
	if !routed {
		return 0
	}
	return s.routes[i].Target
}

// leaderless returns the wanted topics in which a partition, or one of a delay topic, has no leader.
func (s *selection) leaderless() Set {
	topics := s.offline
	for _, r := range s.routes {
		if s.image.Partition(r.Source).Leader == wire.NoNode {
			topics = topics.With(r.Target)
		}
	}
	return topics
}

// nodes returns the leaders that take part in a cut, in order. They may include wire.NoNode.
func (s *selection) nodes(routes []delay.Route) []wire.NodeID {
	nodes := slices.Collect(maps.Keys(s.leaders))
	for l := range leaderships(s.image, fixedLogs(routes)) {
		nodes = append(nodes, l.leader)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}

// overtaken returns the topics that s wants, and of which a cut under the selection before is void.
// all reports that it is void as a whole.
func (s *selection) overtaken(before *selection) (topics []wire.TopicID, all bool) {
	for _, id := range s.changed {
		old, t := before.image.TopicByID(id), s.image.TopicByID(id)
		moved := old != t && (old == nil || t == nil || !slices.EqualFunc(old.States, t.States, sameLeader))
		all = all || moved && slices.Contains(coordinatorTopics, id)
		if owner := s.owner(id); owner != 0 && (moved || before.owner(id) == 0) {
			topics = append(topics, owner)
		}
	}
	return topics, all || !slices.Equal(s.routes, before.routes)
}

func sameLeader(a, b *coord.Partition) bool {
	return a.Leader == b.Leader && a.LeaderEpoch == b.LeaderEpoch
}

// fixedLogs returns the topics that a cut reads whether or not they have changed.
func fixedLogs(routes []delay.Route) []wire.TopicID {
	ids := slices.Clone(coordinatorTopics)
	for _, r := range routes {
		ids = append(ids, r.Source.Topic)
	}
	return Distinct(ids)
}

// A leadership is a partition that a cut depends on.
type leadership struct {
	id     wire.PartitionID
	leader wire.NodeID
	epoch  wire.Epoch
}

func leaderships(image *coord.Image, topics []wire.TopicID) iter.Seq[leadership] {
	return func(yield func(leadership) bool) {
		for _, id := range topics {
			t := image.TopicByID(id)
			for n := 0; t != nil && n < len(t.States); n++ {
				if !yield(leadership{wire.PartitionID{Topic: id, Partition: int32(n)}, t.States[n].Leader, t.States[n].LeaderEpoch}) {
					return
				}
			}
		}
	}
}
