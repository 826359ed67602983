package repl

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Passes over damage that no replica could supply are repeated at doubling intervals.
const minRepairPause, maxRepairPause = time.Second, 10 * time.Minute

// The last in-sync replica asks this often, and at this interval, for an eligible one
// to take over before it gives up uncommitted records.
const maxSuccessorRequests, successorInterval = 10, 3 * time.Second

// A successorWait counts those requests.
type successorWait struct {
	committed wire.Offset // the high watermark, which stands still during one wait
	requests  int
	nextAt    time.Duration
}

// A repairState walks over a replica's damaged ranges in passes and repairs one
// segment at a time, while the partition stays in service. It belongs to the
// holder of the turn.
type repairState struct {
	running bool
	pass    []storage.CorruptRange // the damage when the last pass began
	epoch   int32                  // the partition epoch then
	next    wire.Offset            // where the pass continues
	unsure  bool                   // in this pass a donor was busy, or was in sync and did not answer
	retryAt time.Duration
	pause   time.Duration

	// lost is damage that no in-sync replica could supply. Followers skip it and it
	// keeps no replica out of the ISR; repair still tries.
	lost      []storage.CorruptRange
	successor successorWait

	missed     bool // the producer state was built without some damaged batches
	needReplay bool // and such batches were repaired
	replayed   *finishedReplay
}

func covers(ranges []storage.CorruptRange, r storage.CorruptRange) bool {
	return slices.ContainsFunc(ranges, func(k storage.CorruptRange) bool { return k.From <= r.From && r.To <= k.To })
}

// retainedDamage returns the damage between the log's start and end.
func retainedDamage(v *storage.View) (damage []storage.CorruptRange) {
	for _, d := range v.Damage() {
		if d.From, d.To = max(d.From, v.Start()), min(d.To, v.End()); d.From < d.To {
			damage = append(damage, d)
		}
	}
	return damage
}

// awaitsRepair reports whether the ISR may have records that this replica lacks.
func (p *Partition) awaitsRepair() bool {
	r := &p.repair
	return r.needReplay || slices.ContainsFunc(retainedDamage(p.log.View()), func(d storage.CorruptRange) bool { return !covers(r.lost, d) })
}

// planRepair starts the next step of the repair, if there is one.
func (p *Partition) planRepair(now mem.Now) {
	r := &p.repair
	if r.retryAt <= now.Mono {
		r.retryAt = 0
	}
	p.updateReplayMarker()
	if r.running || p.follower.paused || p.closing.Load() != nil || !p.installReplay(now) {
		return
	}
	if len(p.role.Replicas) < 2 { // there is no donor
		if r.needReplay && r.retryAt == 0 {
			p.startReplay()
		}
		return
	}
	damage := retainedDamage(p.log.View())
	news := r.epoch != p.role.PartitionEpoch || slices.ContainsFunc(damage, func(d storage.CorruptRange) bool { return !covers(r.pass, d) })
	if r.retryAt != 0 && !news {
		return
	}
	if r.next == 0 {
		if news { // a donor may be ready only a moment after the change
			r.pause = 0
		}
		r.pass, r.epoch, r.unsure, r.retryAt = damage, p.role.PartitionEpoch, false, 0
	}
	switch i := slices.IndexFunc(damage, func(d storage.CorruptRange) bool { return d.To > r.next }); {
	case i >= 0:
		p.startRepair(storage.CorruptRange{From: max(damage[i].From, r.next), To: damage[i].To}, now)
	case r.needReplay:
		p.startReplay()
	case len(damage) == 0:
		*r = repairState{}
	default:
		if !r.unsure {
			r.lost = slices.DeleteFunc(damage, func(d storage.CorruptRange) bool { return !covers(r.pass, d) })
		}
		r.backOff(now)
	}
}

func (r *repairState) backOff(now mem.Now) {
	r.pause = min(max(2*r.pause, minRepairPause), maxRepairPause)
	if r.unsure {
		r.pause = min(r.pause, defaultLagTime)
	}
	r.next, r.retryAt = 0, now.Mono+r.pause
}

// startRepair repairs the segment at the start of damage, once it is sealed and
// below the recovery point.
func (p *Partition) startRepair(damage storage.CorruptRange, now mem.Now) {
	if damage.From >= p.log.View().ActiveBase() {
		if err := p.log.Roll(); err != nil {
			p.repairFailed(err)
			p.repair.backOff(now)
			return
		}
		p.changed.Store(true)
	}
	if damage.From >= p.log.CheckpointedBase() || !p.log.EpochsCheckpointed() {
		return
	}
	p.repair.running = true
	job := &repairJob{p: p, role: p.role, view: p.log.View(), edits: p.edits.Load(), damage: damage}
	job.step(job.begin)
}

// repairFailed fails the directory if err leaves its state unknown.
func (p *Partition) repairFailed(err error) {
	p.repair.unsure = true
	switch {
	case errors.Is(err, storage.ErrInterrupted):
		p.goOffline(err)
	case errors.Is(err, storage.ErrSync), errors.Is(err, storage.ErrBroken):
		p.dir.fail(fmt.Errorf("repair of %s %d: %w", p.topic, p.id.Partition, err))
	case !errors.Is(err, storage.ErrStale):
		p.set.config.Log.Warn("repair failed and will be retried", "topic", p.topic, "part", p.id.Partition, "err", err)
	}
}

// skippable returns how far a follower at offset from, which is damaged on this
// leader, may skip. Uncommitted records are given up only if no other replica can
// take over, and are never acknowledged to the requests that wait for them.
func (p *Partition) skippable(from wire.Offset) (epoch wire.Epoch, to wire.Offset, ok bool) {
	i := slices.IndexFunc(p.repair.lost, func(d storage.CorruptRange) bool { return d.From <= from && from < d.To })
	if i < 0 {
		return 0, 0, false
	}
	lost, log := p.repair.lost[i], p.log.View()
	if lost.To > p.offsets.committed {
		if len(p.role.ISR) > 1 || p.role.MinISR > 1 && p.awaitSuccessor() {
			p.reportUnfit(&lost)
			return 0, 0, false
		}
		p.leader.commits.fail(wire.Errorf(wire.CodeStorageError, "%v", &lost))
	}
	epoch, end := log.EpochEnd(log.EpochBefore(from + 1))
	return epoch, min(end, lost.To), true
}

// awaitSuccessor reports whether the wait for another leader goes on. It advances
// only while a follower asks for the damaged records: until then it delays no one.
func (p *Partition) awaitSuccessor() bool {
	w, now := &p.repair.successor, p.set.mono()
	if w.committed != p.offsets.committed {
		*w = successorWait{committed: p.offsets.committed}
	}
	if now >= w.nextAt && w.requests < maxSuccessorRequests {
		w.requests, w.nextAt = w.requests+1, now+successorInterval
		p.unfitIn = nil // an eligible replica may have returned
	}
	return now < w.nextAt
}

// skip moves a follower's log end past records that the leader has lost.
func (p *Partition) skip(to wire.Offset, epoch wire.Epoch) {
	if to > p.offsets.end {
		p.editLog(to, func() error { return p.dir.dir.SkipLog(p.log, to, epoch) })
	}
}
