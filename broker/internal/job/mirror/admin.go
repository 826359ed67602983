package mirror

import (
	"strings"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/reconcile"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// Alter carries out a user's request. submit decides its commands in that user's name.
func (s *Service) Alter(req *wire.AlterMirrorRequest, submit host.Submit, done func(error)) {
	s.Request(done, func(co *task.Coro) error {
		image := s.Image()
		if req.Action == wire.MirrorDelete && strings.Contains(req.Spec.Name, "@") {
			return s.Source.DropHolds(co, image, req.Spec.Name, submit)
		}
		if req.Action == wire.MirrorAcceptGaps {
			return s.acceptGaps(co, image, req, submit)
		}
		if req.Action == wire.MirrorRewind { // Altered then resumes the mirror
			if err := reconcile.RewindDiverged(co, s.Host, req.Spec.Name); err != nil {
				return err
			}
			image = s.Image()
		}
		rec, changed, err := meta.Altered(image, req, s.Keys)
		if err != nil || !changed {
			return err
		}
		planned := req.Action == wire.MirrorPromote || req.Action == wire.MirrorPromoteTopics
		if planned || req.Action <= wire.MirrorSetAccess {
			if err := reconcile.CheckSource(co, s.Host, &rec); err != nil {
				return err
			}
		}
		if req.Action <= wire.MirrorSetAccess {
			if rec, err = (meta.Vault{Keys: s.Keys}).Encrypt(rec); err != nil {
				return host.Invalid("%v", err)
			}
		}
		return s.Commit(co, submit, coord.Put{Ops: []coord.Op{rec.Op()}})
	})
}

// acceptGaps forgets the gaps of a mirror and passes its unstorable records,
// unless one is newer than the status that the operator saw.
func (s *Service) acceptGaps(co *task.Coro, image *coord.Image, req *wire.AlterMirrorRequest, submit host.Submit) error {
	name := req.Spec.Name
	ops := meta.DropGaps(image, name)
	switch rec, exists := meta.Find(image, name); {
	case !exists:
		return host.UnknownMirror(name)
	case meta.GapsNumber(rec, ops) > req.Gaps:
		return host.Invalid("a gap has arisen or widened since number %d; see `teralog mirror status %s`", req.Gaps, name)
	default:
		ops = append(ops, rec.AcceptSplits(image)...)
		if rec.Pulls() && !rec.HasFailed() && rec.Failure != "" { // why a promotion was refused
			rec.Failure = ""
			ops = append(ops, rec.Op())
		}
		return s.PutAll(co, submit, ops)
	}
}
