package repl

import (
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
)

// iterate is one iteration of the event loop. If it reports that a flush is due,
// the caller must start it. A panic takes only this partition offline.
func (p *Partition) iterate(tasks []task, now mem.Now) (flushDue bool) {
	p.tasks = tasks
	defer p.recoverPanic()
	p.writer.sample(tasks, now)

	p.log.collectFlush(now)
	p.checkFailure()
	p.applyAssignment(now)
	p.loop.completions.run(now)
	p.applyAssignment(now) // an edit may have ended
	p.applySettings()
	p.handleRequests(now)

	p.stageWrites(now)
	p.writer.appendStaged(p.role.epoch, now)
	p.advance(now)
	flushDue = p.plan(now)

	clear(tasks) // do not keep the writers' memory alive
	p.tasks = nil
	return flushDue
}

// handleRequests handles the trims and the checkpointer's messages.
func (p *Partition) handleRequests(now mem.Now) {
	for i := range p.tasks {
		r := p.tasks[i].request
		if r == nil {
			continue
		}
		p.tasks[i].request = nil
		switch {
		case r.trim != nil:
			p.leader.addTrim(*r.trim, p.configured.Load(), now)
		case r.message.Kind == checkpoint.Retain:
			p.ager.run(now)
		case !p.log.usable():
		case r.message.Kind == checkpoint.Capture:
			p.log.capture(p.role.replicated, p.set.config.PointEvery, now)
		case r.message.Kind == checkpoint.Saved:
			p.log.checkpoints.Saved(r.message)
			p.set.Notify(p) // compaction and purges wait for recovery points
		}
	}
}

// stageWrites passes each queued write to the writer, or refuses it.
func (p *Partition) stageWrites(now mem.Now) {
	tooDirty, settings := p.dir.flusher.OverDirtyLimit(), p.configured.Load()
	omitAborts := p.leader.omitted.due(settings.Sealed, p.View(), &p.log)
	for i := range p.tasks {
		t := &p.tasks[i]
		p.loop.dequeued(t)
		p.writer.recordQueueTime(t.writes)
		for len(t.writes) > 0 {
			w := &t.writes[0]
			err := p.leader.refusal(w)
			readOnly, readOnlyErr := settings.readOnly(w.Batch)
			switch {
			case err != nil:
			case readOnly:
				err = readOnlyErr
			case omitAborts && p.leader.omitted.add(w.Batch):
				readOnly = true
			case p.leader.omitted.ended(w):
				err = errTxnAborted
			case tooDirty:
				err = errDirty
			default:
				err = p.writer.stage(w, now)
			}
			t.writes = t.writes[1:]
			if err != nil || readOnly {
				w.refuse(err)
			}
		}
	}
}

// advance moves the offsets and publishes them. Only then does it acknowledge
// writes and wake fetches.
func (p *Partition) advance(now mem.Now) {
	if !p.log.usable() {
		return
	}
	o := &p.log.offsets
	oldStart := o.start
	p.repairer.Plan(p.follower.paused || p.loop.Closing(), now)
	if (p.role.leading || !p.follower.behind && p.role.inSync()) && !p.log.settleCopies() {
		p.set.aging.Add(p)
	}
	p.moveOffsets(now)
	p.publish()

	p.writer.local.AwaitCommit = p.dir.stalled.Load() && len(p.role.current.ISR) > 1
	p.writer.acknowledge(p.leader.hasFollowers(), now)
	mayFetch := p.follower.paceBackfill(now)
	if p.role.leading {
		if suspended := p.leader.failUnreachable(); suspended {
			p.fetches.WakeAll()
		}
		p.leader.advance(p.View().Ready(), now)
	} else if mayFetch {
		p.follower.report(now)
	}
	if o.start > oldStart {
		p.publisher.emit(Event{Kind: LogTrimmed, From: oldStart, To: o.start})
		p.fetches.WakeAll() // the records that some have found may be gone
	}
	p.fetches.Advance(o.highWatermark, p.log.volume.committed)
}

// moveOffsets advances the high watermark and the log start as the role allows.
func (p *Partition) moveOffsets(now mem.Now) {
	bound := p.follower.highWatermark
	if p.role.leading {
		bound = p.leader.commitBound(now)
		p.leader.completeFlushes(bound, now)
	}
	highWatermark := max(p.log.offsets.highWatermark, bound)
	p.log.applyTrims(min(p.follower.leaderStart, highWatermark), p.leader.trims.All())
	p.log.moveOffsets(highWatermark, p.repairer.Incomplete())
	if p.role.leading {
		p.log.cleanedByAll = p.leader.tracker.Cleaned(p.log.view().Cleaned())
	}
}

// plan starts the job that is due, sets the timer for the earliest deadline, and
// reports whether a flush is due.
func (p *Partition) plan(now mem.Now) (flushDue bool) {
	if p.loop.Err() != nil {
		return false
	}
	p.planJob(now)
	flushDue, nextFlush := p.log.planFlush(p.writer.needsFlush(now) || p.follower.needsFlush(), now)
	next := earliest(now,
		nextFlush,
		p.writer.deadline(now),
		p.leader.deadline(now),
		p.follower.cursor.Deadline(),
		p.follower.backfill.turn.Deadline(),
		p.log.editor.Deadline(),
		p.repairer.Deadline(),
	)
	p.loop.setTimer(next, p.log.flush.Written() == 0, now)
	return flushDue
}

// earliest returns the first of the deadlines after now, or 0.
func earliest(now mem.Now, deadlines ...time.Duration) (first time.Duration) {
	for _, at := range deadlines {
		if at > now.Mono && (first == 0 || at < first) {
			first = at
		}
	}
	return first
}

// planJob starts a scheduled log edit, or else a change of the sync marker.
func (p *Partition) planJob(now mem.Now) {
	switch editor := p.log.editor; {
	case !editor.Ready(now) || p.loop.Closing():
	case editor.Scheduled():
		if editor.Quiesce(p.log.flush.Running()) {
			p.publisher.detach(p.log.storage)
			editor.StartEdit(p.editEnded)
		}
	case p.role.replicated:
		p.log.updateSyncMarker(p.configured.Load())
	}
}

// editEnded takes the log back from an edit, and resets what was derived from it.
func (p *Partition) editEnded(edited bool) {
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

// afterIteration sends the replication messages and responses that iterations made due,
// and wakes the deferred fetches. It needs no ownership of the loop. The goroutine
// that iterated calls it once its own responses are on their way.
func (p *Partition) afterIteration() {
	p.source.Respond()
	p.follower.cursor.Send()
	p.sendResponses()
	if p.fetches.HasDeferred() {
		p.loop.guard.Run("wake", func() error {
			p.fetches.WakeDeferred()
			return nil
		})
	}
}
