package erasure

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A review takes back what this broker has confirmed before its start, if its files disprove that. A disk
// snapshot that was put back cannot always be recognized, but its metadata log ends where it was taken.
// So only the erasures that had not ended by then are reviewed. It belongs to Service.reviewLoop.
type review struct {
	replicaWorker
	begun bool
	left  []string // ids
	done  atomic.Bool
}

func (r *review) needed() bool { return !r.done.Load() }

func (r *review) pass(co *task.Coro) (again bool) {
	if co.Wait(r.Node.Barrier) != nil {
		return false
	}
	if known := r.Node.EntriesAtStart(); !r.begun && known > 0 {
		for h := range erased.Headers(r.Node.Image()) {
			if h.Phase < erased.Swept || h.SweptAt >= known {
				r.left = append(r.left, h.ID)
			}
		}
	}
	r.begun = true
	r.left = slices.DeleteFunc(r.left, func(id string) bool { return r.one(co, id) == nil })
	r.done.Store(len(r.left) == 0)
	return false
}

// one reviews an erasure. After an error it must be repeated.
func (r *review) one(co *task.Coro, id string) error {
	image := r.Node.Image()
	var ops []coord.Op
	var failure error
	for p := range erased.Parts(image, id) {
		some, err := r.part(co, image, p)
		ops, failure = append(ops, some...), errors.Join(failure, err)
	}
	// The parts that remove copies from the files are not kept, so a new search has to add them again.
	if h, _ := erased.Find(image, id); h.Phase > erased.Sweeping && failure == nil {
		h.Phase = erased.Sweeping
		ops = append([]coord.Op{h.Op()}, ops...)
	}
	return errors.Join(failure, r.Put(co, ops))
}

// part returns the operations that reopen a part whose records the local replica has, and that name its quarantined files.
func (r *review) part(co *task.Coro, image *coord.Image, p erased.Part) ([]coord.Op, error) {
	x, self := erased.ProgressOf(image, p), r.Node.ID()
	if x.State == nil || !slices.Contains(x.State.Replicas, self) || !p.Finished && x.Of(erased.Replica(x.State, self)).Stage < erased.Cleaned {
		return nil, nil
	}
	replica := r.Node.Set().Replica(p.Partition)
	if replica == nil || replica.View().Err != nil {
		return nil, wire.CodeOffline
	}
	rest, err := r.find(co, replica, p.Records().Stored())
	switch {
	case err != nil:
		return nil, err
	case len(rest) == 0:
		return r.quarantineNotes(image, p)
	case p.Finished:
		return erased.UnfinishOps(p), nil
	}
	return x.ReopenOps(self), errNotYet // the controller may finish the part first
}
