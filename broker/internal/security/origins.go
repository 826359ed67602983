package security

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Origins returns wire.TopicDescription.Origins for a caller.
func (s *Service) Origins(who *admission.Caller, image *coord.Image, topic string) []string {
	origins := s.ownersIn(image).Origins(topic)
	for i, origin := range origins {
		if !who.May(wire.OpDescribe, wire.ResourceTopic, origin) {
			origins[i] = wire.Wildcard
		}
	}
	slices.Sort(origins)
	return slices.Compact(origins)
}

// ownersIn returns the index of an image, with or without logins.
func (s *Service) ownersIn(image *coord.Image) *ownership.Index {
	g := s.guard.Load()
	if g.image != image {
		g = cmp.Or(s.indexed.Load(), g)
	}
	if g.image != image {
		g = &guard{image: image, owners: ownership.NewIndex(image, g.owners)}
		s.indexed.Store(g)
	}
	return g.owners
}

// An OriginRecorder stores whose records a topic holds, so that denials still cover them
// once the retry topic or the delay.target that shows it is gone. The controller does that,
// except for reading dead letters.
type OriginRecorder struct {
	service *Service
	node    *node.Node
	task    *work.Task
	busy    atomic.Bool
	letters letterReader
	owners  ownerSweep
}

// NewOriginRecorder returns a recorder that is idle until Refresh.
func NewOriginRecorder(s *Service, n *node.Node, w *work.Set) *OriginRecorder {
	r := &OriginRecorder{service: s, node: n}
	queue := w.NewQueue("topic origins", 1, 1)
	r.task = queue.NewTask(r.record)
	r.letters.service, r.letters.node, r.letters.task = s, n, queue.NewTask(r.letters.step)
	r.owners.node, r.owners.task = n, queue.NewTask(r.owners.step)
	return r
}

// Refresh follows Service.Update.
func (r *OriginRecorder) Refresh() {
	// Once origins are stored, they must stay complete through a period without logins.
	if r.service.Enforced || r.node.Image().TableVersion(ownership.OriginTable) != 0 {
		r.task.Wake()
	}
	if r.node.Image().TableVersion(ownership.Table) != 0 {
		r.owners.task.Wake()
	}
	if r.service.Enforced {
		r.letters.task.Wake()
	}
}

func (r *OriginRecorder) record() {
	image := r.node.Image()
	ops := r.service.ownersIn(image).Unrecorded(image)
	if len(ops) == 0 {
		return
	}
	r.task.WakeAt(r.node.Now().Mono + time.Second) // the write may fail, or this node become the controller
	if r.node.Coord().Controller() == r.node.ID() && r.busy.CompareAndSwap(false, true) {
		r.node.Submit(ownership.FirstPut(ops), func(_ coord.Result, err error) {
			r.busy.Store(false)
			if err == nil {
				r.task.Wake()
			}
		})
	}
}
