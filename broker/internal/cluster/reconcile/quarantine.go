package reconcile

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// doubtfulEpoch returns the newest leader epoch whose election may have given up committed
// records, or 0. LossOffset does not bound them: a replica can have missed several such elections.
func doubtfulEpoch(state *coord.Partition) wire.Epoch {
	return max(state.LossEpoch, state.UnverifiedEpoch)
}

// mayHoldLostRecords reports whether a replica that is being removed may have records that
// an election gave up. As a follower it would have quarantined them. state may be nil.
func (r *Reconciler) mayHoldLostRecords(rep *replica, state *coord.Partition) bool {
	switch known := rep.assigned; {
	case state == nil || doubtfulEpoch(state) == 0:
		return false
	case known != nil && doubtfulEpoch(known) == doubtfulEpoch(state) && known.InSync(r.self):
		return false
	case rep.p == nil:
		return true
	}
	log := rep.p.View().Log
	return log.End() > log.Start() && log.EpochBefore(log.End()) < doubtfulEpoch(state)
}

// quarantine keeps the folder of a closed replica. It waits for the disk.
func (r *Reconciler) quarantine(dir *storage.Dir, topic string, id wire.PartitionID) error {
	err := dir.Quarantine(id)
	if err == nil && r.Quarantined != nil {
		r.Quarantined(topic, id, dir)
	}
	return err
}
