package cut

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/security/acl"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// maxRenewal is for how long checks can stand in for cuts. They do not see a token's roles change,
// a tiered log's start move, or a topic cease to be new.
const maxRenewal = time.Minute

// A basis is what a cut was made from.
type basis struct {
	image   *coord.Image
	topics  []wire.TopicID // ascending
	takenAt time.Duration

	// Any poll since the cut began belongs to this basis. A poll takes the cursor away, and a new one names every topic.
	cursor           *changes.Cursor
	checked, changed bool
}

func newBasis(image *coord.Image, covered scope, asked []wire.TopicID, now time.Duration) basis {
	topics := append(covered.logs(), asked...)
	slices.Sort(topics)
	return basis{image: image, topics: slices.Compact(topics), takenAt: now}
}

// inherit must precede the cut's first round. An unused cursor would only keep an old image alive.
func (b *basis) inherit(old *basis) {
	if old.checked {
		b.cursor, old.cursor = old.cursor, nil
	}
}

// holds reports whether nothing in the cut had changed when it was called. The work follows the
// number of brokers and of changed topics.
func (b *basis) holds(co *task.Coro, s *Service) bool {
	b.checked = true
	if b.changed || s.Node.Now().Mono-b.takenAt > maxRenewal || co.Wait(s.Node.Barrier) != nil {
		return false
	}
	cursor := b.cursor
	if cursor == nil {
		cursor = s.Coordinators.Changes.NewCursor()
		cursor.Internal = true
	}
	b.cursor = nil
	found := cursor.Await(co)
	b.cursor = cursor
	b.changed = b.changed || b.affectedBy(found, s.Node.Image())
	return !b.changed
}

func (b *basis) affectedBy(found changes.Topics, image *coord.Image) bool {
	written := func(table string) bool { return image.TableVersion(table) != b.image.TableVersion(table) }
	if found.All || written(acl.Table) || written(ownership.Table) || written(ownership.OriginTable) {
		return true
	}
	return slices.ContainsFunc(found.IDs, func(id wire.TopicID) bool {
		if _, in := slices.BinarySearch(b.topics, id); in {
			return true
		}
		// A cut implies that a topic which it does not know was empty.
		before, after := b.image.TopicByID(id), image.TopicByID(id)
		if before == nil || after == nil {
			return true
		}
		return before != after && (after.Config.DelayTarget != "" || before.Config.DelayTarget != "" || before.Trashed() != after.Trashed())
	})
}
