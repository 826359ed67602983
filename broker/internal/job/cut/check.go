package cut

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// maxRenewal is for how long checks can stand in for a cut that has a topic only because that is new,
// or after which a tiered log's start may have moved.
const maxRenewal = time.Minute

// HoldsTable has the tombstones and markers that a source keeps for its mirrors. A mirror must learn that one is gone.
const HoldsTable = "mirror.holds"

// A basis is what a cut was made from.
type basis struct {
	image   *coord.Image
	seen    *coord.Image // by the last check
	rights  Rights
	expires bool // see maxRenewal
	topics  *selection
	takenAt time.Duration

	// Any poll since the cut began belongs to this basis. A poll takes the cursor away, and a new one names every topic.
	cursor  *changes.Cursor
	changed bool
}

func newBasis(who *admission.Caller, s *selection, now time.Duration) basis {
	return basis{image: s.image, seen: s.image, rights: RightsOf(who, s.image), expires: s.unasked.Len() > 0, topics: s, takenAt: now}
}

// inherit must precede the cut's first round.
func (b *basis) inherit(old *basis) { b.cursor, old.cursor = old.cursor, nil }

// holds reports whether nothing in the cut had changed when it was called. The work follows the
// number of brokers and of changed topics.
func (b *basis) holds(co *task.Coro, s *Service, who *admission.Caller) bool {
	if b.changed || b.expires && s.Node.Now().Mono-b.takenAt > maxRenewal || co.Wait(s.Node.Barrier) != nil {
		return false
	}
	cursor := b.cursor
	if cursor == nil {
		cursor = s.Coordinators.Changes.NewCursor()
		cursor.Records = true
	}
	b.cursor = nil
	found := cursor.Await(co)
	b.cursor = cursor
	image := s.Node.Image()
	b.changed = b.changed || RightsOf(who, image) != b.rights || b.affectedBy(found, image)
	for id := range tier.Changed(b.seen, image) {
		b.expires = b.expires || b.has(id.Topic)
	}
	b.seen = image
	return !b.changed
}

func (b *basis) has(id wire.TopicID) bool {
	return b.topics.asked.Has(id) || b.topics.owner(id) != 0 || slices.Contains(coordinatorTopics, id)
}

func (b *basis) affectedBy(found changes.Topics, image *coord.Image) bool {
	if found.All || image.Level() != b.image.Level() || lostHold(b.seen, image) {
		return true
	}
	for before, after := range image.TopicChanges(b.seen) {
		switch {
		case before == nil: // a cut implies that a topic which it does not know was empty
			return true
		case after == nil || after.Trashed() && !before.Trashed():
			if b.has(before.ID) || isDependent(before) { // a mirror warns of those that it leaves out
				return true
			}
		case before.Trashed() != after.Trashed(), after.Config.DelayTarget != "", before.Config.DelayTarget != "":
			return true
		case b.has(before.ID) && !sameParts(before, after):
			return true
		}
	}
	return slices.ContainsFunc(found.IDs, func(id wire.TopicID) bool { return b.has(id) || b.image.TopicByID(id) == nil })
}

// sameParts reports whether the change of a topic from a to b leaves its parts of a cut as they are.
func sameParts(a, b *coord.Topic) bool {
	return a.Config.Mirror == b.Config.Mirror && a.Config.Cleanup == b.Config.Cleanup && slices.EqualFunc(a.States, b.States, sameLeader)
}

// isDependent reports whether a topic holds records for another.
func isDependent(t *coord.Topic) bool { return t.Config.DelayTarget != "" || isHandlerTopic(t.Name) }

func lostHold(old, image *coord.Image) bool {
	for key := range image.ChangedKeys(old, HoldsTable) {
		if _, held := image.Get(HoldsTable, key); !held {
			return true
		}
	}
	return false
}
