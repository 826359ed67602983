package reconcile

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// logEnd returns a replica's report for a pending election, or false while other
// replicas must report first. See coord.Image.ElectionBaseline.
func (r *Reconciler) logEnd(id wire.PartitionID, rep *replica) (coord.LogEnd, bool) {
	own := coord.LogEnd{ID: id, LeaderEpoch: r.image.Partition(id).LeaderEpoch, LastEpoch: wire.NoEpoch, End: -1}
	if rep.broken() {
		return own, true
	}
	if r.copied && r.awaitsReplicas(r.image.Partition(id)) {
		return own, false
	}
	epoch, end, ok := r.image.ElectionBaseline(id, r.self)
	log := rep.p.View().Log
	own.LastEpoch, own.End = rep.p.IntactEnd()
	contains := own.End >= end && (end <= log.Start() || epoch == wire.NoEpoch || log.EpochBefore(end) == epoch)
	if !contains && own.LastEpoch > epoch && !r.image.BeyondBaseline(id, own.LastEpoch) {
		own.LastEpoch, own.End = log.EpochEnd(epoch)
	}
	return own, ok
}
