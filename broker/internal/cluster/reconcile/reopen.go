package reconcile

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// reopenInterrupted makes the next reconcile recover a replica from its files.
func (r *Reconciler) reopenInterrupted(rep *replica) {
	r.stepDown(rep)
	rep.disk.found[place{rep.topic.Name, rep.id.Partition}] = storage.FoundPartition{Topic: rep.topic.Name, ID: rep.id}
	rep.p, rep.interrupted, r.mover.reopened[rep.id] = nil, true, true
}

// checkReopened releases the replicas that have opened again. One that was
// interrupted or did not recover whole first leaves its ISR, as it would at a restart.
func (r *Reconciler) checkReopened() {
	for _, id := range sorted(r.mover.reopened) {
		rep := r.replicas[id]
		release := func(err error) {
			if err == nil {
				delete(r.mover.reopened, id)
				rep.interrupted, r.dirty[id] = false, true
				r.Wake()
			}
		}
		switch {
		case rep == nil:
			delete(r.mover.reopened, id)
		case rep.p == nil:
		case rep.p.Trusted() && !rep.interrupted:
			release(nil)
		case r.free(&r.mover.sender):
			r.send(&r.mover.sender, coord.LeaveISR{Node: r.self, Epoch: r.Epoch(), Partitions: []wire.PartitionID{id}, Untrusted: !rep.p.Trusted(), Reopened: true}, release)
		}
	}
}
