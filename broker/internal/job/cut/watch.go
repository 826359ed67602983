package cut

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	maxWatchedNames = 1024             // in one TopicChanges
	watchLifetime   = 10 * time.Minute // a mirror may describe all topics between two requests
)

// TopicChanges says how the topics that a mirror may describe have changed between two
// WatchRequests to one broker. It includes every change that was made before the second.
type TopicChanges struct {
	Session wire.UUID
	All     bool     `json:",omitzero"`  // any topic's description may have changed
	Grown   bool     `json:",omitzero"`  // a topic or a partition was added
	Altered []string `json:",omitempty"` // these may have other settings
	Deleted []string `json:",omitempty"`
}

// watch gives each response a new session, so the loss of one is noticed.
func (s *Service) watch(co *task.Coro, who *admission.Caller, id wire.UUID) (*wire.MirrorCutResponse, error) {
	if err := co.Wait(s.Node.Barrier); err != nil {
		return nil, err
	}
	image, now := s.Node.Image(), s.Node.Now().Mono
	old := s.watches.use(id, who, now)
	next := &session{id: s.NewID(), user: userOf(who), usedAt: now, basis: basis{image: image, rights: RightsOf(who, image)}}
	found := TopicChanges{All: true}
	if old != nil && old.basis.rights == next.basis.rights {
		found = topicChanges(old.basis.image, image, func(name string) bool { return who.May(wire.OpDescribe, wire.ResourceTopic, name) })
	} else if !readsAny(who, image) {
		return NewResponse(found), nil
	}
	if old == nil && len(s.watches) == maxRequests {
		old = s.watches[0] // unused for longest
	}
	if s.watches.replace(old, next) {
		found.Session = next.id
		s.expireSessions()
	}
	return NewResponse(found), nil
}

func readsAny(who *admission.Caller, image *coord.Image) bool {
	for t := range image.AllTopics() {
		if !t.Internal() && who.May(wire.OpRead, wire.ResourceTopic, t.Name) {
			return true
		}
	}
	return false
}

func topicChanges(old, image *coord.Image, visible func(name string) bool) (c TopicChanges) {
	if old.Level() != image.Level() {
		return TopicChanges{All: true}
	}
	for before, after := range image.TopicChanges(old) {
		t := cmp.Or(after, before)
		was, is := before != nil && !before.Trashed(), after != nil && !after.Trashed()
		retyped := was && is && (before.Config.DelayTarget != t.Config.DelayTarget || before.Config.Mirror != t.Config.Mirror)
		switch {
		case retyped, was != is && isDependent(t): // the origins of other topics may follow from it
			return TopicChanges{All: true}
		case t.Internal() || !visible(t.Name):
		case was && !is:
			c.Deleted = append(c.Deleted, t.Name)
		case is:
			c.Grown = c.Grown || !was || len(t.States) != len(before.States)
			c.Altered = append(c.Altered, t.Name) // also with equal settings: the mirror may have seen others in between
		}
		if len(c.Altered)+len(c.Deleted) > maxWatchedNames {
			return TopicChanges{All: true}
		}
	}
	return c
}
