package storage

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A logOwner uses one log as a partition's event loop does, and keeps its model up to date.
type logOwner struct {
	*logModel
	p       *process
	log     *Log // nil while it is closed
	editing bool // no flush may begin

	flushing bool
	job      *checkpointJob // nil while the checkpointer has no work for this log
	saved    *Point         // by the checkpointer, and not yet passed to Checkpointed

	rewriting bool
	apply     func() // what the rewriter waits for the owner to do
}

func (o *logOwner) run() {
	p := o.p
	maxDelay := int64(1000) << (3 * p.rand.IntN(5)) // from one disk call to a few checkpoints
	for ; p.steps < stepsPerProcess && !p.ended(); p.steps++ {
		p.tasks.sleep(p.rand.Int64N(maxDelay))
		if o.log == nil || o.log.broken != nil {
			o.reopen()
		} else {
			o.step()
		}
	}
	o.finishRewrite()
}

func (o *logOwner) step() {
	p := o.p
	switch n := p.rand.IntN(64); {
	case o.apply != nil && p.oneIn(2):
		o.apply()
	case o.saved != nil && p.oneIn(2):
		o.reclaim()
		if p.oneIn(2) {
			o.startRewrite()
		}
	case n < 20:
		o.append()
	case n < 31:
		p.startFlush()
	case n < 41:
		o.checkpoint()
	case n < 44:
		o.saveProgress()
	case n < 49:
		o.trim()
	case n < 52:
		o.truncate()
	case n < 57:
		o.startRewrite()
	case n < 59:
		o.print("ROLL")
		p.ok(o.log.Roll())
	case n < 60:
		o.epoch++
		o.print("LEAD", o.epoch)
		o.log.NoteEpoch(o.epoch)
	case n < 61:
		o.restart()
	case n < 62:
		_, err := p.dir.Purge() // refills the reserve
		p.ok(err)
	case n < 63:
		o.log.Rest()
	default:
		o.verify(o.log, o.check)
	}
}

func (o *logOwner) print(args ...any) {
	o.p.print(append([]any{"partition", o.id.Partition}, args...)...)
}

func (o *logOwner) verify(l *Log, check func(*Log) error) {
	if o.p.ended() {
		return
	}
	if err := o.p.disk.quietly(func() error { return check(l) }); err != nil {
		o.p.report(fmt.Errorf("%w (partition %d, open)", err, o.id.Partition))
	}
}

// beginEdit waits until no flush or checkpoint uses the log, and voids an undelivered point.
func (o *logOwner) beginEdit() {
	o.editing = true
	o.p.tasks.await(func() bool { return !o.flushing && o.job == nil })
	o.saved = nil
}

// endEdit allows flushes again. An interrupted edit takes the log offline instead.
func (o *logOwner) endEdit() { o.editing = o.log == nil || o.log.broken != nil }

func (o *logOwner) reopen() {
	p := o.p
	o.finishRewrite()
	o.beginEdit()
	defer o.endEdit()
	if o.log != nil {
		o.log.Close()
		o.log = nil
	}
	o.print("OPEN")
	l, err := o.open(p.dir)
	if !p.ok(err) {
		return
	}
	o.mayDistrust = o.mayDistrust || p.disk.failed
	o.verify(l, o.checkRecovered)
	if !p.ok(p.disk.quietly(l.ClearDistrust)) {
		return
	}
	o.cut(l.View().End())
	o.log, o.mayDistrust = l, false
	p.tasks.addLocks(l.home.syncs.token)
	if !slices.ContainsFunc(p.owners, func(o *logOwner) bool { return o.log == nil }) {
		p.ok(p.dir.Recovered())
	}
}

func (o *logOwner) append() {
	p, end := o.p, o.end()
	if p.oneIn(6) {
		o.epoch++
	}
	var batches []wire.Batch
	for range 1 + p.rand.IntN(4) {
		batches = append(batches, o.addRandom(p.rand))
	}
	o.print("APPEND", end, "to", o.end(), "in epoch", o.epoch)
	var err error
	if o.epoch%2 == 0 {
		_, err = o.log.Append(batches, o.epoch, at(1))
	} else {
		_, err = o.log.AppendReplicated(slices.Concat(batches...), o.epoch)
	}
	if !p.ok(err) && Shortage(err) {
		p.reached["append refused"]++
		o.records = o.records[:end]
	}
}

func (o *logOwner) checkpoint() {
	if o.job != nil || o.saved != nil {
		return
	}
	o.log.SetHighWatermark(o.highWatermark)
	c := o.log.Checkpoint(at(1))
	if c == nil {
		return
	}
	if o.p.oneIn(16) {
		o.print("DISCARD", c.point)
		c.Discard()
		return
	}
	o.print("CHECKPOINT", c.point)
	o.submit(&checkpointJob{checkpoint: c})
}

func (o *logOwner) saveProgress() {
	if g, ok := o.log.Progress(); ok && o.job == nil && o.saved == nil {
		g.Committed = o.highWatermark
		o.print("PROGRESS", g.durable.End())
		o.submit(&checkpointJob{progress: []Progress{g}})
	}
}

func (o *logOwner) reclaim() {
	o.print("CHECKPOINTED", o.saved.Offset)
	o.log.Checkpointed(*o.saved)
	o.saved = nil
	if doomed := o.log.TakeDoomed(1 << 30); len(doomed) > 0 {
		o.submit(&checkpointJob{doomed: doomed})
	}
}

// commit raises the high watermark and returns the last stable offset.
func (o *logOwner) commit() wire.Offset {
	o.highWatermark = o.p.between(o.highWatermark, o.durable)
	return o.log.Stable(o.highWatermark)
}

func (o *logOwner) trim() {
	o.start = o.p.between(o.start, o.commit())
	o.print("TRIM", o.start, "with high watermark", o.highWatermark)
	o.p.ok(o.log.Trim(o.start))
}

func (o *logOwner) truncate() {
	if o.highWatermark == o.end() {
		return
	}
	o.beginEdit()
	defer o.endEdit()
	to := o.p.between(o.highWatermark, o.end()-1)
	o.print("TRUNCATE", to)
	o.durable = min(o.durable, to)
	o.epoch++
	if o.p.ok(o.p.dir.TruncateLog(o.log, to)) {
		o.p.reached["truncated"]++
		o.cut(to)
	}
}

// restart empties the log, as a follower does whose leader has trimmed beyond its end.
func (o *logOwner) restart() {
	if o.durable < o.end() || len(o.log.View().OpenTxns()) > 0 {
		return
	}
	o.beginEdit()
	defer o.endEdit()
	before, to := *o.logModel, o.end()+1
	o.print("RESTART", to)
	o.add(modelRecord{batch: wire.EmptyBatch(o.id, to-1, to, o.epoch, 1)})
	o.start, o.highWatermark = to, to
	o.mayDistrust = true // it is giving up its records anyway
	err := o.p.dir.RestartLog(o.log, to, o.log.ProducersBefore(to))
	if o.p.ok(err) {
		o.p.reached["restarted"]++
		o.durable, o.savedStart, o.mayDistrust = to, to, false
	} else if Shortage(err) {
		*o.logModel = before
	}
}
