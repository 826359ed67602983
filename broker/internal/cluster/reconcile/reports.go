package reconcile

import (
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// retryAfter is the pause after a command failed, and before an unchanged report
// is repeated.
const retryAfter = 50 * time.Millisecond

// A sender has at most one command in flight.
type sender struct {
	busy      bool
	notBefore time.Duration
}

func (r *Reconciler) free(s *sender) bool { return !s.busy && r.Now().Mono >= s.notBefore }

// send submits cmd. done may be nil; it runs in a later pass.
func (r *Reconciler) send(s *sender, cmd coord.Command, done func(error)) {
	s.busy = true
	before := r.image.Version()
	r.Coord.Submit(cmd, func(_ coord.Result, err error) {
		r.post(func() {
			s.busy = false
			if err != nil || r.Coord.Image().Version() == before {
				s.notBefore = r.Now().Mono + retryAfter
				r.retryAt = s.notBefore
			}
			if done != nil {
				done(err)
			}
		})
	})
}

func (r *Reconciler) nextPass() time.Duration {
	now := r.Now().Mono
	if r.retryAt > now {
		return r.retryAt
	}
	return now.Truncate(checkEvery) + checkEvery
}

func (r *Reconciler) report() {
	r.sendProposals()
	r.reportDirs()
	r.reportReplicas()
}

type proposal struct {
	change repl.ISRChange
	done   func(error)
}

// ProposeISR sends a leader's ISR change to the controller, batched with those
// of other partitions. Each leader has at most one outstanding.
func (r *Reconciler) ProposeISR(c repl.ISRChange, done func(error)) {
	r.post(func() { r.proposals = append(r.proposals, proposal{c, done}) })
}

func (r *Reconciler) sendProposals() {
	if len(r.proposals) == 0 || !r.free(&r.senders.isr) {
		return
	}
	cmd := coord.AlterISR{Node: r.self, Epoch: r.Epoch()}
	included := idSet{}
	var batch []proposal
	r.proposals = slices.DeleteFunc(r.proposals, func(p proposal) bool {
		if len(batch) == coord.MaxBatch || included[p.change.ID] {
			return false
		}
		c := coord.ISRChange{ID: p.change.ID, LeaderEpoch: p.change.LeaderEpoch, PartitionEpoch: p.change.PartitionEpoch}
		for _, m := range p.change.ISR {
			c.ISR = append(c.ISR, coord.Member{Node: m.Node, Epoch: m.BrokerEpoch})
		}
		included[c.ID], batch, cmd.Changes = true, append(batch, p), append(cmd.Changes, c)
		return true
	})
	r.send(&r.senders.isr, cmd, func(err error) {
		if err != nil {
			// Never definite: an earlier attempt at the same change may yet commit.
			err = wire.Errorf(wire.CodeTimeout, "change the ISR: %v", err)
		}
		for _, p := range batch {
			p.done(err)
		}
	})
}

func (r *Reconciler) reportDirs() {
	cmd, differs := coord.SetFailedDirs{Node: r.self, Epoch: r.Epoch()}, false
	for _, dir := range r.image.Broker(r.self).Dirs {
		d := r.disk(dir.ID)
		failed := d == nil || d.unhealthy(r.Now().Mono)
		if failed {
			cmd.Dirs = append(cmd.Dirs, dir.ID)
		}
		if d != nil {
			d.unreported.Store(failed && !dir.Failed)
		}
		differs = differs || failed != dir.Failed
	}
	if differs && r.free(&r.senders.dirs) {
		r.send(&r.senders.dirs, cmd, nil)
	}
}

// FailureUnreported reports whether a directory has failed or stalled, and the metadata
// does not show that yet. It never will if the metadata log is on the same disk.
func (r *Reconciler) FailureUnreported(d *storage.Dir) bool {
	known := r.disk(d.ID())
	return known != nil && known.unreported.Load()
}

// reportReplicas takes broken replicas out of their ISR, and gives the log ends
// that an election is waiting for.
func (r *Reconciler) reportReplicas() {
	if !r.free(&r.senders.replicas) {
		return
	}
	var leave []wire.PartitionID
	var ends []coord.LogEnd
	var offers, late []coord.LogOffer
	var disputes []coord.Dispute
	for _, id := range sorted(r.reporting) {
		rep, state := r.replicas[id], r.image.Partition(id)
		switch {
		case max(len(leave), len(ends), len(offers), len(late), len(disputes)) == coord.MaxBatch || r.changing[id]:
		case rep == nil || state == nil || rep.busy || rep.p == nil && rep.err == nil:
			delete(r.reporting, id)
		case state.AwaitsLogEnd(r.self) || state.LacksLogEnd(r.self) && !rep.broken():
			if end, ok := r.logEnd(id, rep); ok {
				ends = append(ends, end)
			}
		case state.AwaitsOffer(r.self):
			if offer, ok := r.offer(rep, state); ok {
				offers = append(offers, offer)
			}
		case rep.disputes(state) && !rep.broken():
			if rep.dispute.Offset < 0 {
				late = append(late, coord.LateOffer(id, state.LeaderEpoch))
			} else {
				disputes = append(disputes, *rep.dispute)
			}
		case rep.unfit || rep.broken() && state.InSync(r.self) && len(state.ISR) > 1:
			leave = append(leave, id)
		case rep.broken() && state.InSync(r.self) && len(state.ELR) > 0:
			if !rep.gaveWay || !rep.resigned && r.hasSuccessor(id, state) {
				leave = append(leave, id)
			}
		default:
			delete(r.reporting, id)
		}
	}
	switch {
	case len(ends) > 0:
		r.send(&r.senders.replicas, coord.ReportLogEnds{Node: r.self, Epoch: r.Epoch(), Ends: ends}, nil)
	case len(offers) > 0:
		r.sendOffers(offers)
	case len(leave) > 0:
		r.leaveISR(leave)
	case len(disputes) > 0:
		r.send(&r.senders.replicas, coord.DisputeLeaders{Node: r.self, Epoch: r.Epoch(), Disputes: disputes}, nil)
	case len(late) > 0:
		r.send(&r.senders.replicas, coord.OfferLogs{Node: r.self, Epoch: r.Epoch(), Offers: late}, nil)
	}
}

// hasSuccessor reports whether an eligible replica fetches from this leader, which
// shows that its log is open, or runs behind a broken link, where only a try can tell.
func (r *Reconciler) hasSuccessor(id wire.PartitionID, state *coord.Partition) bool {
	return slices.ContainsFunc(state.ELR, func(n wire.NodeID) bool {
		cut := slices.Contains(r.image.Demotion(n).Peers, r.self) || slices.Contains(r.image.Demotion(r.self).Peers, n)
		return cut && r.image.Broker(n).Active() || r.Set.FetchedBy(id, n, state.LeaderEpoch)
	})
}

// leaveISR asks to take replicas out of their ISRs. The successor of the last member
// may be broken too, and would hand leadership straight back. So that member asks
// again only if it has a working successor, and at most once per sweep.
func (r *Reconciler) leaveISR(ids []wire.PartitionID) {
	before := r.image
	r.send(&r.senders.replicas, coord.LeaveISR{Node: r.self, Epoch: r.Epoch(), Partitions: ids}, func(err error) {
		for _, id := range ids {
			if rep := r.replicas[id]; rep != nil && err == nil {
				rep.unfit, rep.resigned = false, rep.broken() && len(before.Partition(id).ISR) == 1
				rep.gaveWay = rep.gaveWay || rep.resigned
			}
		}
	})
}

func (rep *replica) broken() bool { return rep.p == nil || rep.p.View().Err != nil }
