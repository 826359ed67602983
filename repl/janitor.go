package repl

import (
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
)

// A janitor does for one directory what need not happen while anybody waits:
// recovery points, and with them the end of trims and the unlinking of old
// segments; retention, rolls of idle segments, deleted topics, the reserve.
//
// What belongs to the holder of a partition's turn it asks for by a chore; the
// disk work in between it does itself. A partition that is busy does its part
// when it comes to it, and the janitor picks it up on its next round.
type janitor struct {
	dir    *directory
	round  time.Duration // when the next one is due
	last   time.Duration // when the last one was; long ago before the first
	saved  bool          // recovery points were written
	asks   int           // who is asked for a checkpoint next, in the list of partitions
	next   int           // whose checkpoint is made durable next
	urgent int           // likewise, among the trimmed partitions
	sweeps int           // whose old segments are next
	proofs []proof       // to be written with the recovery points, and told

	// These spare idle partitions a visit in every round.
	schedule               schedule
	anyDue                 bool        // a partition may have pointDue set
	anyCaptured, anyDoomed atomic.Bool // a partition may have left a checkpoint, or old segments
}

// A proof is a recovery point whose bytes are durable.
type proof struct {
	p     *Partition
	point storage.Point
	edits int64 // Partition.edits when it was made
	saved bool  // it stands in the recovery points
}

// A chore is a rare task.
type chore struct {
	kind  choreKind
	trim  trim
	edits int64
	point storage.Point
}

type choreKind uint8

const (
	choreTrim   choreKind = iota + 1
	choreTidy             // retention, idle roll
	chorePoint            // leave a checkpoint for the janitor
	choreProved           // point is in the recovery points
)

func (j *janitor) due(now mem.Now) bool { return now.Mono >= j.round && j.dir.failure() == nil }

// rounds is how many a janitor makes in PointEvery. Each is for the partitions whose
// place has come since the last one.
const rounds = 8

// turn makes one round, if it is due. What panics in it outside of the work for
// one partition leaves nobody to write recovery points, so it ends the directory.
func (j *janitor) turn(now mem.Now) {
	if !j.due(now) {
		return
	}
	defer j.dir.endOnPanic("janitor")
	c := &j.dir.set.config
	last := j.last
	j.last = now.Mono
	all := j.dir.set.Partitions()
	j.schedule.update(all, j.dir)
	for p := range j.schedule.passed(last, now.Mono, c.TidyEvery) {
		p.tellDamage()
		p.ask(&chore{kind: choreTidy})
	}
	// One round after the partition's flush, which then need not be repeated.
	for p := range j.schedule.passed(last-c.PointEvery/rounds, now.Mono-c.PointEvery/rounds, c.PointEvery) {
		switch {
		case !p.changed.Load() || p.captured.Load() != nil:
		case p.trimmed.Load(): // see proveTrimmed
			p.pointDue = false
			p.ask(&chore{kind: chorePoint})
		default:
			p.pointDue, j.anyDue = true, true
		}
	}
	if j.anyDue {
		j.capture(all)
	}
	began := j.dir.set.mono()
	j.proveTrimmed(all)
	j.each(all, &j.anyCaptured, &j.next, c.PointEvery/rounds/4, func(p *Partition) bool { return p.captured.Load() != nil }, j.prove)
	// What recovery scanned is proved soon, else a node that dies young scans ever more.
	if !j.saved || place(0).passed(last, now.Mono, c.PointEvery) {
		j.save()
	}
	proved := j.dir.set.mono()
	j.each(all, &j.anyDoomed, &j.sweeps, c.PointEvery/rounds/2, func(p *Partition) bool { return p.doomed.Load() != nil }, j.sweep)
	if place(0).passed(last, now.Mono, c.TidyEvery) {
		j.purge()
	}
	end := j.dir.set.mono()
	// The disk is there for the producers.
	j.round = end + roundPause(c.PointEvery, proved-began, end-proved)
}

// maxRoundPause keeps a disk that hung from being idle for three times as long
// afterwards. Trims, and followers that rejoin a trimmed log, wait for the next round.
const maxRoundPause = 5 * time.Second

// roundPause returns the pause after a round that took so long for its two parts.
func roundPause(pointEvery, checkpoints, deletions time.Duration) time.Duration {
	return max(pointEvery/rounds, min(max(3*checkpoints, deletions), maxRoundPause))
}

// proveTrimmed lets partitions with a new log start go first. A trim is answered, and
// a follower joins the ISR, only once that start is durable, while one pass over all
// busy partitions can take minutes.
func (j *janitor) proveTrimmed(all []*Partition) {
	var pending atomic.Bool
	pending.Store(j.anyCaptured.Load())
	j.each(all, &pending, &j.urgent, j.dir.set.config.PointEvery/4, func(p *Partition) bool { return p.trimmed.Load() && p.captured.Load() != nil }, j.prove)
}

// maxCaptured is how many checkpoints may wait for the janitor, who proves some hundred a
// second. More would be old by the time he comes, and to capture the first of a segment
// makes its index files: for thousands of partitions at once that took a processor for seconds.
const maxCaptured = 256

// capture asks the partitions that are due for a checkpoint, round-robin, until
// maxCaptured are waiting.
func (j *janitor) capture(all []*Partition) {
	room := maxCaptured
	for _, p := range all {
		if p.dir == j.dir && p.captured.Load() != nil && !p.trimmed.Load() {
			room--
		}
	}
	for n := len(all); n > 0 && room > 0; n-- {
		j.asks = (j.asks + 1) % len(all)
		if p := all[j.asks]; p.dir == j.dir && p.pointDue {
			p.pointDue = false
			p.ask(&chore{kind: chorePoint})
			room--
		}
	}
	j.anyDue = room <= 0
}

// endOnPanic is deferred by work for no partition alone, of whom. It ends the
// directory if that panics.
func (d *directory) endOnPanic(whom string) {
	if v := recover(); v != nil {
		d.set.config.Log.Error("panic in a directory's "+whom, "dir", d.dir.Path(), "err", v, slog.String("stack", string(debug.Stack())))
		d.fail(fmt.Errorf("panic in its %s: %v", whom, v))
	}
}

// each calls f with the partitions of the directory that have left something, for
// so long at most: the disk is there for the producers. The next round begins where
// this one stopped, which is next. pending stays set while work may remain.
func (j *janitor) each(all []*Partition, pending *atomic.Bool, next *int, long time.Duration, left func(*Partition) bool, f func(*Partition)) {
	if !pending.Swap(false) {
		return
	}
	until := j.dir.set.mono() + long
	for range all {
		*next = (*next + 1) % len(all)
		if p := all[*next]; p.dir == j.dir && left(p) {
			f(p)
			late := j.dir.set.mono() > until
			if late || left(p) {
				pending.Store(true)
			}
			if late {
				return
			}
		}
	}
}

// prove makes the checkpoint that p has left durable. It leaves the next one
// until p has heard of the last.
func (j *janitor) prove(p *Partition) {
	if p.unheard {
		return
	}
	c := j.dir.beginProof(p, j.dir.set.mono())
	if c == nil {
		return
	}
	var point storage.Point
	err := p.aside("recovery point", func() (err error) {
		point, err = c.Run()
		return err
	})
	edits := p.edits.Load()
	j.dir.endProof()
	switch {
	case errors.Is(err, errPanic):
		return
	case err != nil:
		p.changed.Store(true) // if the disk was full, a later checkpoint may do
		if full(err) {
			j.dir.dir.Relieve() // nothing of this log can be deleted without one
		}
		j.failed(fmt.Errorf("recovery point of %s %d: %w", p.topic, p.id.Partition, err))
		return
	}
	p.unheard = true
	j.proofs = append(j.proofs, proof{p: p, point: point, edits: edits})
}

// save writes the recovery points, in one file for all, and tells their
// partitions. What the disk or a mailbox has no room for, the next round tries
// again.
func (j *janitor) save() {
	if err := j.writePoints(); err != nil {
		j.failed(fmt.Errorf("recovery points: %w", err))
		return
	}
	j.proofs = slices.DeleteFunc(j.proofs, func(proved proof) bool { return j.told(proved) })
	for i := range j.proofs {
		j.proofs[i].saved = true
	}
}

func (j *janitor) writePoints() error {
	j.dir.saving <- struct{}{}
	defer func() { <-j.dir.saving }()
	var points []storage.Point
	for _, proved := range j.proofs {
		if !proved.saved && proved.edits == proved.p.edits.Load() {
			points = append(points, proved.point)
		}
	}
	if len(points) == 0 {
		return nil
	}
	err := j.dir.dir.SavePoints(points)
	j.saved = j.saved || err == nil
	return err
}

// told tells a partition that its point stands, unless its mailbox is full.
func (j *janitor) told(proved proof) bool {
	p := proved.p
	if !p.ask(&chore{kind: choreProved, point: proved.point, edits: proved.edits}) && p.closing.Load() == nil {
		return false
	}
	p.unheard = false
	return true
}

// sweep unlinks the old segments that p has left. That takes a processor 10 ms
// and more a segment, since its pages leave memory, so no partition does it in its
// turn.
func (j *janitor) sweep(p *Partition) {
	d := j.dir.beginSweep(p)
	if d == nil {
		return
	}
	defer j.dir.endSweep()
	if _, err := d.Unlink(); err != nil {
		j.unlinked(err)
	}
}

// maxDoomed is about how many bytes of segments a partition leaves at once to be
// unlinked, which bounds how long the janitor is away from others.
const maxDoomed = 1 << 30

// leaveDoomed leaves old segments for the janitor to unlink, unless it has not
// come for the last ones. Holder only.
func (p *Partition) leaveDoomed() {
	if p.doomed.Load() != nil {
		p.changed.Store(true) // what is left comes with the next recovery point
		return
	}
	d := p.log.TakeDoomed(maxDoomed)
	if len(d) > 0 {
		p.changed.Store(true) // likewise
		p.doomed.Store(&d)
		p.dir.janitor.anyDoomed.Store(true)
	}
}

// purge unlinks what nobody needs any more.
func (j *janitor) purge() {
	if _, err := j.dir.dir.Purge(); err != nil {
		j.unlinked(fmt.Errorf("purge: %w", err))
	}
}

// failed judges an error of writing: all that may not pass end the directory.
func (j *janitor) failed(err error) {
	if passes(err) {
		j.dir.set.config.Log.Warn("out of disk space", "dir", j.dir.dir.Path(), "err", err)
		return
	}
	j.dir.fail(err)
}

// unlinked judges an error of deleting, which takes nothing from anybody but
// space, unless an fsync failed.
func (j *janitor) unlinked(err error) {
	if errors.Is(err, storage.ErrSync) {
		j.dir.fail(err)
		return
	}
	j.dir.set.config.Log.Warn("delete", "dir", j.dir.dir.Path(), "err", err)
}

// full reports whether the disk had no room for what was asked. One that only an
// fsync tells of is not: that is a failed fsync.
func full(err error) bool {
	return !errors.Is(err, storage.ErrSync) &&
		(errors.Is(err, storage.ErrDiskFull) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT))
}

// passes reports whether what failed undid itself, and may succeed another time:
// the disk was full, or the process had too many files open.
func passes(err error) bool {
	return storage.Shortage(err)
}

// do does a chore in the partition's turn.
func (p *Partition) do(c *chore, now mem.Now) {
	if c.kind != choreTrim && (p.down != nil || p.job.ownsLog) {
		return
	}
	switch c.kind {
	case choreTrim:
		p.trim(c.trim)
	case choreTidy:
		p.tidy(now)
	case chorePoint:
		if p.captured.Load() != nil {
			return // the janitor has not come for the last one
		}
		// One that will be cheaper is put off to the next second, but never twice: what
		// waits for it are trims, and the space of old segments.
		if p.putOff = !p.putOff && p.leader.flush.comes(p.set.config.PointEvery); p.putOff {
			return
		}
		p.changed.Store(false)
		p.noteHighWatermark()
		p.captured.Store(p.log.Checkpoint(now))
		p.dir.janitor.anyCaptured.Store(true)
	case choreProved:
		if c.edits == p.edits.Load() {
			p.proved(c.point)
		}
	}
}

// noteHighWatermark gives the log the high watermark for its next recovery point.
func (p *Partition) noteHighWatermark() {
	if p.replicated {
		p.log.SetHighWatermark(p.offsets.committed)
		p.pointBehind = p.offsets.committed < p.leader.flush.end
	}
}

// retain gives up old segments. A roll has it done, too: one goes as one comes, else a
// fast log is gigabytes above its size, and loses them all at once.
func (p *Partition) retain(now mem.Now) {
	if !p.leading {
		return // followers take their log start from the leader
	}
	if p.log.Retain(now, min(p.offsets.stable, p.leader.flush.flushed)) { // see trimLog
		p.changed.Store(true)
	}
	if held := p.log.Withheld(); p.leader.count.withheld.Swap(held) == 0 && held > 0 {
		p.set.event(Event{Kind: RetentionHeld, Dir: p.dir.dir, ID: p.id, Bytes: held})
	}
}

// tidy gives up old segments, and of an idle log unused space; it rolls an idle segment.
func (p *Partition) tidy(now mem.Now) {
	p.retain(now)
	p.log.Rest()
	rolled, err := p.log.RollIdle(now)
	if err != nil && !passes(err) {
		p.dir.fail(fmt.Errorf("roll of %s %d: %w", p.topic, p.id.Partition, err))
	}
	if rolled {
		p.tellRolled()
		p.changed.Store(true)
	}
}

// proved hears that a recovery point is durable: no crash brings back what lies
// below its start, so its files may go.
func (p *Partition) proved(point storage.Point) {
	p.log.Checkpointed(point)
	p.provedStart = point.Start
	p.trimmed.Store(point.Start < p.log.View().Start())
	p.leaveDoomed()
}
