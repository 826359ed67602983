package repl

import (
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
)

// An upkeep is the rare part of an iteration: roles, settings, repairs, trims, drains,
// backfills, ISR changes and log edits. It runs when something asks for it, and then with
// every iteration until the partition is settled again. The event loop owns it.
type upkeep struct {
	p               *Partition
	runs            int64 // iterations that have begun with it
	copiesUnsettled bool  // localLog.settleCopies has failed
}

// settled reports whether appends, flushes and commits give the upkeep nothing to do.
// Whatever else can make it false must wake the loop or, within an iteration, set eventLoop.withUpkeep.
func (u *upkeep) settled(now mem.Now) bool {
	p := u.p
	switch {
	case !p.log.usable() || p.loop.Closing():
		return false
	case p.role.current != p.role.newest.Load() || p.log.settings != p.configured.Load():
		return false
	case !p.log.editor.Idle(now) || !p.repairer.Idle() || u.copiesUnsettled || p.log.trimNeedsFlush:
		return false
	case p.role.leading:
		return p.leader.settled()
	}
	return p.follower.settled(now)
}

// check lets the simulator find work that has not asked for the upkeep.
func (u *upkeep) check(now mem.Now) {
	p := u.p
	if p.loop.pending()&dueUpkeep == 0 && !p.loop.Closing() && !u.settled(now) {
		panic("BUG: an iteration has left out the upkeep of an unsettled partition")
	}
}

// applyChanges is the upkeep before the appends.
func (u *upkeep) applyChanges(now mem.Now) {
	p := u.p
	u.runs++
	p.checkFailure()
	p.applyAssignment(now)
	p.loop.completions.run(now)
	p.applyAssignment(now) // an edit may have ended
	p.applySettings()
	u.handleRequests(now)
}

// handleRequests handles the trims and the checkpointer's messages.
func (u *upkeep) handleRequests(now mem.Now) {
	p := u.p
	for i := range p.loop.tasks {
		r := p.loop.tasks[i].request
		if r == nil {
			continue
		}
		p.loop.tasks[i].request = nil
		switch {
		case r.trim != nil:
			p.leader.addTrim(*r.trim, p.configured.Load(), now)
		case r.message.Kind == checkpoint.Retain:
			p.ager.run(now)
		case !p.log.usable():
		case r.message.Kind == checkpoint.Capture:
			p.log.capture(p.set.config.PointEvery, now)
		case r.message.Kind == checkpoint.Saved:
			p.log.checkpoints.Saved(r.message)
			p.set.notifyExcept(p, p.set.watches.noPoints.Load()) // compaction and purges wait for recovery points
		}
	}
}

// maintainLog is the upkeep between the appends and the publication of the offsets.
func (u *upkeep) maintainLog(now mem.Now) {
	p := u.p
	l, f := &p.log, &p.follower
	p.repairer.Plan(f.paused || p.loop.Closing(), now)
	u.copiesUnsettled = (p.role.leading || !f.behind && p.role.inSync()) && !l.settleCopies()
	if u.copiesUnsettled {
		p.set.aging.Add(p)
	}
	l.applyTrims(min(f.leaderStart, max(l.offsets.highWatermark, f.highWatermark)), p.leader.trims.All())
	f.paceBackfill(now)
	if changed := p.source.TakeChanged(); p.role.leading {
		l.cleanedByAll = p.leader.readPositions(changed)
	}
}

// superviseFollowers is a leader's upkeep after the publication.
func (u *upkeep) superviseFollowers(now mem.Now) {
	p := u.p
	if suspended := p.leader.failUnreachable(); suspended {
		p.fetches.WakeAll()
	}
	p.leader.advance(p.View().Ready(), now)
}

// planJob ends the upkeep. It starts a scheduled log edit, or else a change of the sync marker.
func (u *upkeep) planJob(now mem.Now) {
	p := u.p
	switch editor := p.log.editor; {
	case !editor.Ready(now) || p.loop.Closing():
	case editor.Scheduled():
		p.log.flush.Withdraw()
		if editor.Quiesce(p.log.flush.Running()) {
			p.publisher.detach(p.log.storage)
			editor.StartEdit(u.editEnded)
		}
	default:
		p.log.updateSyncMarker(p.configured.Load())
	}
}

// editEnded takes the log back from an edit, and resets what was derived from it.
func (u *upkeep) editEnded(edited bool) {
	p := u.p
	p.publisher.attach(p.log.storage)
	p.follower.resume(edited)
	if !edited {
		return
	}
	p.donor.Edited()
	p.repairer.StateRebuilt()
	p.log.edited(p.repairer.Incomplete())
	p.publisher.setLog(p.log.view())
	p.publish()
	p.fetches.WakeAll()
}
