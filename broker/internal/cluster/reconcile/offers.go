package reconcile

import (
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// offerPatience is how long after its registration a broker holds up an election for
// the sake of replicas that may be starting too.
const offerPatience = 5 * time.Second

// offer returns a replica's part in the election of an unverified replica, or false
// while it must wait for others.
func (r *Reconciler) offer(rep *replica, state *coord.Partition) (coord.LogOffer, bool) {
	o := coord.LogOffer{ID: rep.id, LeaderEpoch: state.LeaderEpoch, Log: coord.LogRange{LastEpoch: wire.NoEpoch, End: -1}}
	if rep.broken() {
		return o, true
	}
	v := rep.p.View()
	own := coord.LogRange{LastEpoch: v.Log.EpochBefore(v.End), Start: v.Start, End: v.End}
	if slices.Contains(state.ELR, r.self) {
		o.Log = own
		return o, r.countActive(state.ELR) > 1 || !r.awaitsReplicas(state)
	}
	longest, eligible := r.image.EligibleOffer(state)
	if eligible == 0 {
		return o, false
	}
	// Two eligible replicas vouch for each other, unless this one knows better.
	needed := eligible == 1 || v.Committed > longest.End
	rewindEpoch, _ := r.image.Rewind(rep.id)
	abandoned := own.LastEpoch < max(state.LossEpoch, rewindEpoch)
	if needed && !abandoned && contains(v, longest, rep.topic.Config.Flush == coord.FlushSync) {
		o.Log = own
	} else {
		rep.diverged = rep.dispute != nil && rep.dispute.Offset >= 0
	}
	return o, true
}

func (r *Reconciler) sendOffers(offers []coord.LogOffer) {
	for _, o := range offers {
		if rep, self := r.replicas[o.ID], r.image.Broker(r.self); rep.dispute != nil && !rep.broken() && self.Active() {
			rep.offeredAs = self
		}
	}
	r.send(&r.senders.replicas, coord.OfferLogs{Node: r.self, Epoch: r.Epoch(), Offers: offers}, nil)
}

// contains reports whether an undamaged log has all records of another, and none that
// the other has deleted.
func contains(v *repl.View, other coord.LogRange, flushedOnly bool) bool {
	end := v.End
	if flushedOnly {
		end = v.Flushed
	}
	matches := other.End <= v.Start || v.Log.EpochBefore(other.End) == other.LastEpoch
	return other.End >= 0 && end >= other.End && v.Start >= other.Start && matches && len(v.Log.Damage()) == 0
}

// awaitsReplicas reports whether a replica that is down may yet come in time for an election.
func (r *Reconciler) awaitsReplicas(state *coord.Partition) bool {
	return r.countActive(state.Replicas) < len(state.Replicas) && r.Now().Mono < r.registeredAt+offerPatience
}

// isCopy reports whether a directory is known to be a copy, given the broker's previous
// registration, which may be nil.
func isCopy(d *storage.Dir, previous *coord.Broker) bool {
	return d.Restored() || previous != nil && slices.ContainsFunc(previous.Dirs, func(before coord.BrokerDir) bool {
		return before.ID == d.ID() && before.Start >= d.Start().Number
	})
}

func (r *Reconciler) countActive(nodes []wire.NodeID) (count int) {
	for _, node := range nodes {
		if r.image.Broker(node).Active() {
			count++
		}
	}
	return count
}

// disputes reports whether the replica has records that the current leader lacks and should have.
func (rep *replica) disputes(state *coord.Partition) bool {
	return rep.dispute != nil && state.Leader != wire.NoNode && rep.dispute.LeaderEpoch == state.LeaderEpoch &&
		(rep.dispute.Offset >= 0 || state.LeaderUnverified())
}

// doubtsLeader computes repl.Assignment.DoubtsLeader. A replica cannot tell whether an earlier offer
// has counted, so it gives way only after an election that it has asked for, and during which its
// broker has not been fenced or changed otherwise.
func (r *Reconciler) doubtsLeader(rep *replica, state *coord.Partition) bool {
	heard := rep.offeredAs != nil && rep.offeredAs == r.image.Broker(r.self)
	return state.LeaderUnverified() && !heard
}
