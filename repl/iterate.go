package repl

import (
	"time"

	"github.com/teralog/teralog/mem"
)

// iterate is one iteration of the event loop. It reports whether it has planned a flush.
// A panic takes only this partition offline.
func (p *Partition) iterate(due signals, now mem.Now) (flushDue bool) {
	defer p.recoverPanic()
	l := &p.loop
	l.withUpkeep = l.asksForUpkeep(due, now) || p.source.Changed() || p.dir.disk.Err() != nil
	p.writer.sample(l.tasks, now)
	moved := p.log.collectFlush(now)
	if l.withUpkeep {
		p.upkeep.applyChanges(now)
	}
	if due&dueResults != 0 && p.follower.cursor.Apply(now) {
		moved = true
	}
	if len(l.tasks) > 0 || l.withUpkeep { // omittedAborts must see each change of the settings
		p.stageWrites(now)
		p.writer.appendStaged(p.role.epoch, now)
	}
	if p.log.usable() {
		p.advance(moved, now)
	}
	return l.Err() == nil && p.plan(now)
}

// stageWrites passes each queued write to the writer, or refuses it.
func (p *Partition) stageWrites(now mem.Now) {
	tooDirty, settings := p.dir.flusher.OverDirtyLimit(), p.configured.Load()
	omitAborts := p.leader.omitted.due(settings.Sealed, p.View(), &p.log)
	for i := range p.loop.tasks {
		t := &p.loop.tasks[i]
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

// advance moves the offsets and publishes them. Only then does it acknowledge writes, report
// to the leader and wake fetches. moved says that a result or a flush may have changed a follower's position.
func (p *Partition) advance(moved bool, now mem.Now) {
	o, upkeep := &p.log.offsets, p.loop.withUpkeep
	oldStart, bound := o.start, p.follower.highWatermark
	if upkeep {
		p.upkeep.maintainLog(now)
	}
	if p.role.leading {
		bound = p.leader.commitBound(now)
		p.leader.completeFlushes(bound, now)
	}
	p.log.moveOffsets(max(o.highWatermark, bound), p.incomplete())
	p.publish()

	switch {
	case p.role.leading:
		p.writer.local.AwaitCommit = p.dir.stalled.Load() && len(p.role.current.ISR) > 1
		p.writer.acknowledge(p.leader.hasFollowers(), now)
		if upkeep {
			p.upkeep.superviseFollowers(now)
		}
	case moved || upkeep:
		p.follower.report(now)
	}
	if o.start > oldStart {
		p.publisher.emit(Event{Kind: LogTrimmed, From: oldStart, To: o.start})
		p.fetches.WakeAll() // the records that some have found may be gone
	}
	p.fetches.Advance(o.highWatermark, p.log.volume.committed)
}

// incomplete is repair.Repairer.Incomplete, which a settled partition need not ask.
func (p *Partition) incomplete() bool { return p.loop.withUpkeep && p.repairer.Incomplete() }

// plan sets the timer for the earliest deadline, and reports whether a flush is due.
func (p *Partition) plan(now mem.Now) (flushDue bool) {
	l, f := &p.loop, &p.follower
	var next time.Duration
	if l.withUpkeep {
		p.upkeep.planJob(now)
		next = earliest(now, f.cursor.Deadline(), f.backfill.turn.Deadline(), p.log.editor.Deadline(), p.repairer.Deadline())
		l.unsettled = !p.upkeep.settled(now)
	} else if l.rt.Manual() {
		p.upkeep.check(now)
	}
	awaited := f.needsFlush()
	if p.role.leading {
		awaited = p.writer.needsFlush(now)
		next = earliest(now, next, p.writer.deadline(now), p.leader.deadline(now))
	}
	flushDue, nextFlush := p.log.planFlush(awaited, now)
	l.setTimer(earliest(now, next, nextFlush), p.log.flush.Written() == 0, now)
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

// afterIteration sends the replication messages and responses that iterations made due, starts
// the flush and wakes the deferred fetches. It needs no ownership of the loop. The goroutine
// that iterated calls it at the end of its round, so that partitions share messages and fsyncs.
func (p *Partition) afterIteration() {
	p.source.Respond()
	if p.loop.TakeFlush() {
		p.log.flush.Start()
	}
	p.log.flush.StartExtension()
	p.follower.cursor.Send()
	p.sendResponses()
	if p.fetches.HasDeferred() {
		p.loop.guard.Run("wake", func() error {
			p.fetches.WakeDeferred()
			return nil
		})
	}
}
