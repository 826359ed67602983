package reconcile

import (
	"errors"
	"io/fs"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// sweep does the periodic work: it retries replicas that lacked disk space, descriptors
// or permission, and tells the controller which deleted topics are gone from here.
func (r *Reconciler) sweep() {
	now := r.Now().Mono
	if now < r.nextSweep || r.phase != serving {
		return
	}
	r.nextSweep = now + sweepEvery
	interrupted := map[wire.PartitionID]*replica{}
	if r.watch == nil {
		r.watch = r.Set.Watch()
	}
	for _, p := range r.watch.Take(nil, r.Now()) {
		r.unchecked[p.ID()] = true
	}
	for id := range r.unchecked {
		if rep := r.replicas[id]; rep == nil || !rep.busy && !rep.broken() {
			delete(r.unchecked, id)
		} else if !rep.busy {
			r.dirty[id], rep.resigned = true, false
			if curable(rep.err) {
				rep.err = nil
			} else if rep.p != nil && rep.p.Interrupted() {
				interrupted[id] = rep
			}
		}
	}
	for _, id := range sorted(interrupted) {
		r.reopenInterrupted(interrupted[id])
	}
	s, image := &r.senders.deletions, r.image
	topics := slices.DeleteFunc(slices.Clone(image.DeletedTopics()), func(t *coord.Topic) bool { return !r.mayConfirm(t) })
	if len(topics) == 0 || !r.free(s) {
		return
	}
	s.busy = true
	r.disks.Values()[0].queue.Submit(func() {
		var gone []wire.TopicID
		for _, t := range topics {
			if len(gone) < coord.MaxBatch && !r.holds(t) {
				gone = append(gone, t.ID)
			}
		}
		r.post(func() { r.confirmDeleted(gone) })
	}, nil)
}

// curable reports whether a failure to open a log may pass while the broker runs, and
// says nothing against the disk.
func curable(err error) bool {
	return storage.Shortage(err) || errors.Is(err, fs.ErrPermission) && !errors.Is(err, storage.ErrBroken)
}

// mayConfirm reports whether the controller is waiting for this broker to
// confirm the deletion of t, and no log of t is open or being opened.
func (r *Reconciler) mayConfirm(t *coord.Topic) bool {
	for n := range t.States {
		if r.replicas[wire.PartitionID{Topic: t.ID, Partition: int32(n)}] != nil {
			return false
		}
	}
	return slices.Contains(t.Holders, r.self)
}

// holds reports whether a directory may still hold files of t. A directory that
// is absent may, unless it is lost for good.
func (r *Reconciler) holds(t *coord.Topic) bool {
	checked := map[wire.UUID]bool{}
	for _, p := range t.States {
		id, ok := p.Dir(r.self)
		if !ok || checked[id] {
			continue
		}
		checked[id] = true
		if d := r.disk(id); d != nil {
			if d.dir.Failed() != nil {
				return true
			}
			if held, err := d.dir.Holds(t.ID); held || err != nil {
				return true
			}
		} else if r.registers(id) {
			return true
		}
	}
	return false
}

// registers reports whether a directory is this broker's, open or not.
func (r *Reconciler) registers(id wire.UUID) bool {
	return slices.ContainsFunc(r.Registration.Dirs, func(d coord.BrokerDir) bool { return d.ID == id })
}

func (r *Reconciler) confirmDeleted(gone []wire.TopicID) {
	s := &r.senders.deletions
	s.busy = false
	if len(gone) > 0 {
		r.send(s, coord.ConfirmDeleted{Node: r.self, IDs: gone}, nil)
	}
}
