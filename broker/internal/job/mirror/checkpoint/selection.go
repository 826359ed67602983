package checkpoint

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// A selection reduces the source's cuts to the topics that the mirror copies, or is about to.
// All its ids are the source's. The zero value is empty.
type selection struct {
	topics   standby.Topics
	running  cut.Set // linked, and not failed
	missing  cut.Set // linked, but not in topics
	unwanted cut.Set // in the source's cut, but not in topics
	unlinked cut.Set // in the source's cut, without a copy

	// What those are made of.
	source   cow.Map[wire.TopicID, *cut.State]
	links    links
	version  int64
	handlers map[string]int // by the names of their groups' retry and dead-letter topics, counts the GroupParts in source
}

// update looks at the topics that have changed in the source or here.
func (s *selection) update(source cow.Map[wire.TopicID, *cut.State], linked links, r *meta.Record, image *coord.Image) {
	if s.handlers == nil {
		s.handlers = map[string]int{}
	}
	due := slices.AppendSeq(changedLinks(linked, s.links), s.unlinked.All())
	if r.Version != s.version {
		s.version, s.topics, due = r.Version, standby.Topics{}, append(due, changedLinks(linked, links{})...)
	}
	for old, t := range cow.Diff(source, s.source) {
		due = append(due, cmp.Or(t, old).Topic)
		s.countHandlers(old, t, -1)
		s.countHandlers(t, old, 1)
	}
	s.source, s.links, s.topics = source, linked, s.topics.Fork()
	var running, missing, unwanted, unlinked cut.SetChange
	for _, id := range cut.Distinct(due) {
		t, l := cow.Get(source, id), cow.Get(linked, id)
		runs := l != nil && r.FailureOf(wire.PartitionID{Topic: l.Topic.ID}) == nil
		switch {
		case t != nil && runs:
			s.put(t, l.Topic.ID)
		case t != nil && l == nil && image.Topic(t.Name) == nil && (r.MatchesTopic(t.Name) || s.handlers[t.Name] > 0):
			s.put(t, 0)
		default:
			s.topics.Put(id, nil)
		}
		running.Put(id, runs)
		missing.Put(id, l != nil && s.topics.Find(id) == nil)
		unwanted.Put(id, t != nil && s.topics.Find(id) == nil)
		unlinked.Put(id, t != nil && l == nil)
	}
	s.running, s.missing = s.running.Apply(running), s.missing.Apply(missing)
	s.unwanted, s.unlinked = s.unwanted.Apply(unwanted), s.unlinked.Apply(unlinked)
}

func (s *selection) put(t *cut.State, local wire.TopicID) {
	if old := s.topics.Find(t.Topic); old == nil || old.Local != local || !cut.SameParts(old.Parts(), t.Parts()) {
		s.topics.Put(t.Topic, &standby.Topic{State: *t, Local: local, Version: s.version})
	}
}

// countHandlers counts the groups that t has, and other lacks. Either may be nil.
func (s *selection) countHandlers(t, other *cut.State, sign int) {
	for _, p := range cmp.Or(t, new(cut.State)).Groups {
		if other.Group(p.Group) != nil && other.Name == t.Name {
			continue
		}
		for _, name := range []string{wire.DeadLetterTopic(p.Group), wire.RetryTopic(p.Group, t.Name)} {
			s.handlers[name] += sign
			if s.handlers[name] == 0 {
				delete(s.handlers, name)
			}
		}
	}
}
