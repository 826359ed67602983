package reconcile

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A replica is this broker's copy of one partition.
type replica struct {
	id    wire.PartitionID
	topic *coord.Topic    // the version whose settings p has
	disk  *disk           // nil while its directory is not here
	p     *repl.Partition // nil unless open
	err   error           // why it is not open
	busy  bool            // a disk job runs for it
	keep  bool            // its removal moves the folder to quarantine

	assigned *coord.Partition // the state last given to p
	reassign bool             // p needs that state again
	leads    bool
	ledEpoch wire.Epoch
	unfit    bool // it leads, and asks to be relieved
	resigned bool // since the last sweep it has asked to leave an ISR of one
	gaveWay  bool // it has asked that since its log was last open

	dispute   *coord.Dispute // the last one since it was in sync, or nil; with the offset -1, only a doubt
	diverged  bool           // see coord.Dispute
	offeredAs *coord.Broker  // this one, when it took part in an election after that dispute; or nil

	interrupted bool // closed after a shortage, which the controller has yet to learn
}

// reconcile takes one replica a step towards what the image says.
func (r *Reconciler) reconcile(id wire.PartitionID) {
	rep := r.replicas[id]
	if rep != nil {
		r.unchecked[id] = true
	}
	if rep == nil || rep.busy {
		return // the end of its job marks it again
	}
	state := r.image.Partition(id)
	dir, wanted := wire.UUID{}, false
	if state != nil {
		dir, wanted = state.Dir(r.self)
	}
	r.reporting[id] = true
	switch d := r.disk(dir); {
	case rep.disk != nil && rep.disk != d:
		rep.keep = !wanted && r.mayHoldLostRecords(rep, state)
		r.stepDown(rep)
		r.enqueue(rep.disk, rep, remove)
	case !wanted:
		delete(r.replicas, id)
		r.setFailure(id, nil)
	case d == nil:
		// The controller finds a new directory for a replica that it can copy.
		if rep.err == nil && dir != (wire.UUID{}) && (len(state.Replicas) == 1 || r.registers(dir)) {
			r.opened(rep, fmt.Errorf("data directory %v of %s/%d is missing", dir, rep.topic.Name, id.Partition))
		}
	case rep.p != nil && r.mover.reopened[id]: // see checkReopened
	case rep.p != nil:
		r.assign(rep, state)
		if state.NextDir(r.self) != (wire.UUID{}) {
			r.mover.wanted[id] = true
		}
	case rep.err == nil || rep.disk == nil:
		r.open(d, rep)
	case r.assigns() && replaceable(rep.err) && state.Leader != wire.NoNode && !state.InSync(r.self) && !slices.Contains(state.ELR, r.self):
		r.enqueue(d, rep, replace) // the leader has every committed record
	}
}

// open schedules the recovery or creation of a log.
func (r *Reconciler) open(d *disk, rep *replica) {
	found, ok := d.found[place{rep.topic.Name, rep.id.Partition}]
	switch {
	case ok && found.Err != nil:
		rep.disk = d
		r.opened(rep, lostError{found.Err})
	case ok && found.ID == rep.id:
		r.enqueue(d, rep, reopen)
	case d.dir.Known(rep.id):
		rep.disk = d
		r.opened(rep, lostError{fmt.Errorf("the files of %s/%d are missing from %s, although it has a recovery point for them", rep.topic.Name, rep.id.Partition, d.dir.Path())})
	case r.assigns():
		// Not before registration has reported the log as missing: after another
		// crash, an empty log would pass for a complete one.
		r.enqueue(d, rep, create)
	}
}

// A lostError says that a replica's files are missing or unrecognizable.
type lostError struct{ error }

// replaceable reports whether only a new copy can cure a failure to open.
func replaceable(err error) bool {
	return errors.As(err, new(lostError)) || errors.Is(err, wire.ErrCorrupt)
}

func (r *Reconciler) opened(rep *replica, err error) {
	rep.p, rep.err, rep.assigned = nil, err, nil
	if err == nil {
		rep.p, rep.gaveWay = r.Set.Replica(rep.id), false
	}
	r.setFailure(rep.id, err)
	r.Opened(rep.topic.Name, rep.id, rep.p, err)
}

// assign gives an open replica its settings and role.
func (r *Reconciler) assign(rep *replica, state *coord.Partition) {
	t := r.image.TopicByID(rep.id.Topic)
	changed := t.Config != rep.topic.Config
	if rep.topic = t; changed {
		rep.p.Configure(r.Settings(t))
	}
	if !r.assigns() || rep.assigned == state && !changed && !rep.reassign {
		return
	}
	if state.Leader != r.self || state.LeaderEpoch != rep.ledEpoch {
		r.stepDown(rep)
	}
	if state.InSync(r.self) && !rep.disputes(state) {
		rep.dispute, rep.diverged, rep.offeredAs = nil, false, nil
	}
	doubts := r.doubtsLeader(rep, state)
	if !doubts && rep.disputes(state) && rep.dispute.Offset < 0 {
		rep.dispute = nil // it gives way
	}
	rep.assigned, rep.reassign = state, false
	rewindEpoch, rewindOffset := r.image.Rewind(rep.id)
	racks := t.MinRacks(state)
	followers := slices.DeleteFunc(slices.Clone(state.ISR), func(n wire.NodeID) bool { return n == state.Leader })
	var minLag time.Duration
	if r.image.HasTwoSides(t, state) { // the controller must know of a cut before a leader gives up the other side
		minLag = r.DetectionTime
	}
	r.Set.SetUnderReplicated(rep.id, state.UnderReplicated())
	rep.p.Assign(repl.Assignment{
		Leader: state.Leader, LeaderEpoch: state.LeaderEpoch, PartitionEpoch: state.PartitionEpoch,
		Replicas: state.Replicas, ISR: state.ISR, MinISR: int(t.Config.MinISR),
		TooFewRacks: !r.image.Spans(state.ISR, racks), RacksNeedLeader: !r.image.Spans(followers, racks), MinLagTime: minLag,
		Remote:       r.image.RemoteReplicas(t, state, r.Registration.Rack),
		UncleanEpoch: state.LossEpoch, Tiered: t.Config.Tiered,
		RewindEpoch: rewindEpoch, RewindOffset: rewindOffset, RewindRestart: r.image.RewindRestart(rep.id),
		Adding:   slices.Contains(state.Adding, r.self),
		HandOver: state.HandingOver(), UnverifiedEpoch: state.UnverifiedEpoch,
		DoubtsLeader: doubts,
	})
	r.changing[rep.id] = true
}

// confirmRoles finds the replicas whose new role has taken effect.
func (r *Reconciler) confirmRoles() {
	for _, id := range sorted(r.changing) {
		rep := r.replicas[id]
		v, leads := rep.p.View(), rep.assigned.Leader == r.self
		if v.Err == nil && (v.Leading != leads || leads && v.Epoch != rep.assigned.LeaderEpoch) {
			continue
		}
		delete(r.changing, id)
		if leads && v.Err == nil && !rep.leads {
			rep.leads, rep.ledEpoch = true, v.Epoch
		}
	}
}

// rolesSettled reports whether every new role has taken effect or waits for the object
// store, which must not hold up the broker's start.
func (r *Reconciler) rolesSettled() bool {
	for id := range r.changing {
		if rep := r.replicas[id]; !rep.p.AwaitsArchive(rep.assigned.LeaderEpoch) {
			return false
		}
	}
	return true
}

func (r *Reconciler) stepDown(rep *replica) {
	delete(r.changing, rep.id)
	rep.assigned, rep.unfit, rep.leads = nil, false, false
}

// Observe takes the events of the replica set.
func (r *Reconciler) Observe(e repl.Event) {
	switch e.Kind {
	case repl.BecameLeader, repl.SteppedDown, repl.DirectoryFailed:
		r.Wake()
	case repl.LeaderStale, repl.LeaderDoubted:
		r.post(func() {
			if rep := r.replicas[e.ID]; rep != nil {
				rep.dispute = &coord.Dispute{ID: e.ID, LeaderEpoch: e.Epoch, Offset: e.From, Diverged: rep.diverged}
				if e.Kind == repl.LeaderDoubted {
					rep.dispute.Offset = -1
				}
				r.reporting[e.ID] = true
			}
		})
	case repl.PartitionOffline, repl.LeaderUnfit:
		r.post(func() {
			if rep := r.replicas[e.ID]; rep != nil {
				rep.unfit = e.Kind == repl.LeaderUnfit && rep.assigned != nil && rep.assigned.Leader == r.self
				r.reporting[e.ID] = true
			}
		})
	}
}
