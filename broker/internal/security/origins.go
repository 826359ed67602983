package security

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/node"
	"github.com/teralog/teralog/broker/internal/ownership"
	"github.com/teralog/teralog/broker/internal/work"
	"github.com/teralog/teralog/coord"
)

// An OriginRecorder stores whose records a topic holds, so that denials still cover them
// once the retry topic or the delay.target that shows it is gone. The controller does that,
// except for reading dead letters.
type OriginRecorder struct {
	service *Service
	node    *node.Node
	task    *work.Task // nil without logins
	busy    atomic.Bool
	letters letterReader
}

// NewOriginRecorder returns a recorder that is idle until Refresh.
func NewOriginRecorder(s *Service, n *node.Node, w *work.Set) *OriginRecorder {
	r := &OriginRecorder{service: s, node: n}
	if s.Enforced {
		queue := w.NewQueue("topic origins", 1, 1)
		r.task = queue.NewTask(r.record)
		r.letters.service, r.letters.node, r.letters.task = s, n, queue.NewTask(r.letters.step)
	}
	return r
}

// Refresh follows Service.Update.
func (r *OriginRecorder) Refresh() {
	if r.task != nil {
		r.task.Wake()
		r.letters.task.Wake()
	}
}

func (r *OriginRecorder) record() {
	g := r.service.guard.Load()
	ops := g.owners.Unrecorded(g.image)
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
