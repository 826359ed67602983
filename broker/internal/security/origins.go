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
	visible := func(name string) bool { return who.May(wire.OpDescribe, wire.ResourceTopic, name) }
	owners := s.OwnersIn(image)
	origins := owners.Origins(topic)
	for i, origin := range origins {
		if !visible(origin) {
			origins[i] = wire.Wildcard
		}
	}
	if who.May(wire.OpRead, wire.ResourceTopic, topic) { // the letters name their sources anyway
		origins = append(origins, owners.UnlistedSources(topic, visible)...)
	}
	slices.Sort(origins)
	return slices.Compact(origins)
}

// OwnersIn returns the index of an image, with or without logins.
func (s *Service) OwnersIn(image *coord.Image) *ownership.Index {
	g := cmp.Or(s.guard.Load(), new(guard))
	if g.image != image {
		g = cmp.Or(s.indexed.Load(), g)
	}
	if g.image != image {
		g = &guard{image: image, owners: ownership.NewIndex(image, g.owners)}
		s.indexed.Store(g)
	}
	return g.owners
}

// lastOwners returns the index that s decides by, or nil. s may be nil.
func (s *Service) lastOwners() *ownership.Index {
	if s == nil {
		return nil
	}
	return s.guard.Load().owners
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
	r.letters.scans = map[wire.TopicID]*letterScan{}
	r.owners.service, r.owners.node, r.owners.task = s, n, queue.NewTask(r.owners.step)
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
	ops := r.service.OwnersIn(r.node.Image()).Unrecorded()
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
