package security

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
)

// An ownerSweep has the controller remove the ownership of deleted dead-letter topics.
type ownerSweep struct {
	service *Service
	node    *node.Node
	task    *work.Task
	busy    atomic.Bool

	// These belong to step.
	clean     ownership.Revision // the last one without garbage
	restoring changes.Selection
}

func (s *ownerSweep) step() {
	image := s.node.Image()
	owners := s.service.OwnersIn(image)
	restoring := s.restoring.Update(image, func(t *coord.Topic) bool { return t.Config.Mirror == coord.MirrorRestoring })
	if len(restoring) > 0 { // the restore would write the records again
		return
	}
	if owners.Revision() == s.clean {
		return
	}
	ops := owners.Garbage()
	if len(ops) == 0 {
		s.clean = owners.Revision()
		return
	}
	s.task.WakeAt(s.node.Now().Mono + time.Second) // the write may fail, or this node become the controller
	if s.node.Coord().Controller() == s.node.ID() && s.busy.CompareAndSwap(false, true) {
		s.node.Submit(coord.Put{Ops: ops}, func(coord.Result, error) { s.busy.Store(false) })
	}
}
