package export

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// unnamedMirror stands for the mirrors of release 0.7.0, which neither erase nor tell their names.
// It is replaced when a mirror of the same user registers.
const unnamedMirror = "unnamed@0.7.0"

// registerUnnamed makes the receipts name such a mirror for the topics that it has read. If that fails, a later fetch repeats it.
func (s *Source) registerUnnamed(who *admission.Caller, results []wire.FetchResult) {
	image, seen := s.Image(), map[wire.TopicID]bool{}
	var ops []coord.Op
	for _, r := range results {
		t := image.TopicByID(r.Topic)
		if r.Code != wire.CodeOK || seen[r.Topic] || r.Topic < wire.FirstUserTopic || t == nil {
			continue
		}
		seen[r.Topic] = true
		op := meta.Follower{Topic: t.ID, TopicName: t.Name, Mirror: unnamedMirror, Role: wire.FollowerTooOld, User: who.Principal}.Op()
		if _, known := image.Get(op.Table, op.Key); !known {
			ops = append(ops, op)
		}
	}
	if len(ops) > 0 && image.Level() >= feature.Erasures && !s.registering.Swap(true) {
		s.Submit(coord.Put{Ops: erased.Fitting(ops)}, func(coord.Result, error) { s.registering.Store(false) })
	}
}

// mayLackRegistration reports whether such a mirror's session must end between two images, so that it names its topics again.
func mayLackRegistration(old, image *coord.Image) bool {
	return image.Level() != old.Level() || image.TableVersion(meta.FollowersTable) != old.TableVersion(meta.FollowersTable)
}
