package storage

import (
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// startFlush flushes most of the logs that are not being flushed or edited.
func (p *process) startFlush() {
	if p.flushers == 2 {
		return
	}
	var owners []*logOwner
	for _, o := range p.owners {
		if o.log != nil && !o.flushing && !o.editing && !p.oneIn(5) {
			o.flushing = true
			owners = append(owners, o)
		}
	}
	if len(owners) == 0 {
		return
	}
	p.flushers++
	p.tasks.start(func() {
		p.disk.delay(4)
		p.flush(owners)
		p.flushers--
	})
}

func (p *process) flush(owners []*logOwner) {
	var logs []*Log
	var views []*View
	for _, o := range owners {
		logs = append(logs, o.log)
		views = append(views, o.log.View())
	}
	extended := p.oneIn(3)
	if extended {
		p.tasks.start(func() {
			p.extendFlush(owners, logs)
			extended = false
		})
	}
	method, ends := p.flushTogether(logs)
	shared, overtaken := 0, false
	for i, end := range ends {
		if end >= 0 {
			shared++
			overtaken = overtaken || logs[i].View().End() > end
		}
	}
	p.countIf(shared > 1 && overtaken, "append inside a shared "+method)
	p.tasks.await(func() bool { return !extended })
	for i, end := range ends {
		if end >= 0 {
			owners[i].flushed(method, views[i], end)
		}
	}
	for i, o := range owners {
		if ends == nil || ends[i] < 0 {
			o.flushAlone()
		}
	}
}

// extendFlush commits logs in a round of their own while their flush is under way, and probes what that has made durable.
func (p *process) extendFlush(owners []*logOwner, logs []*Log) {
	p.disk.delay(1)
	ends := make([]wire.Offset, len(logs))
	if !p.ok(p.dir.Journal().Commit(logs, ends)) {
		return
	}
	for i, o := range owners {
		if ends[i] > o.durable {
			o.print("FLUSHED to", ends[i], "by an extension")
			p.countIf(true, "extended flush")
			o.durable = ends[i]
			p.probe(o.id.Partition)
		}
	}
}

// flushTogether may flush logs with one call. ends is nil if it has not.
func (p *process) flushTogether(logs []*Log) (method string, ends []wire.Offset) {
	switch p.rand.IntN(4) {
	case 0:
		return "", nil
	case 1:
		ends, _ = p.dir.FlushLogs(logs, claimAll)
		return "syncfs", ends
	}
	ends = make([]wire.Offset, len(logs))
	if !p.ok(p.dir.Journal().Commit(logs, ends)) {
		return "", nil
	}
	p.maintainJournal()
	return "journal round", ends
}

func (o *logOwner) flushAlone() {
	if o.p.oneIn(4) {
		_, err := o.log.WriteBack()
		o.p.ok(err)
	}
	before := o.log.View()
	end, err := o.log.Flush()
	if o.p.ok(err) {
		o.flushed("fsync", before, end)
	}
	o.flushing = false
}

// flushed checks a flush that began after the view before, and has reported end.
func (o *logOwner) flushed(method string, before *View, end wire.Offset) {
	p := o.p
	o.print("FLUSHED to", end, "by", method)
	o.flushing = false
	if end < before.End() {
		p.report(fmt.Errorf("short flush: to %d, not %d", end, before.End()))
	}
	if before.unmarked() && !p.disk.markerRefused {
		p.report(fmt.Errorf("flushed segment has no marker: %d", before.active.base))
	}
	end = max(end, o.log.Flushed())
	if v := o.log.flush.durable.Load(); v != nil && v.active == o.log.View().active {
		end = max(end, v.End()) // what a Progress would claim
	}
	if end > o.durable {
		o.durable = end
		if end > before.End() || p.oneIn(2) {
			p.probe(o.id.Partition)
		}
	}
}

func (p *process) maintainJournal() {
	j := p.dir.Journal()
	if p.maintaining || !j.MaintenanceDue() && !j.WipeDue() {
		return
	}
	p.maintaining = true
	p.tasks.start(func() {
		if p.oneIn(3) { // else fences last longer
			j.StartWipe()
		}
		p.ok(j.Maintain())
		p.maintaining = false
	})
}

// A checkpointJob is an owner's request to the checkpointer. One of its fields is set.
type checkpointJob struct {
	checkpoint *Checkpoint
	progress   []Progress
	doomed     Doomed
}

func (o *logOwner) submit(job *checkpointJob) {
	p := o.p
	o.job = job
	if p.checkpointing {
		return
	}
	p.checkpointing = true
	p.tasks.start(func() {
		for p.checkpointing {
			p.disk.delay(8)
			p.checkpointing = p.checkpointRound()
		}
	})
}

// mergeCheckpoints sometimes lets the waiting checkpoints share their fsyncs.
func (p *process) mergeCheckpoints() {
	var all []*Checkpoint
	for _, o := range p.owners {
		if o.job != nil && o.job.checkpoint != nil {
			all = append(all, o.job.checkpoint)
		}
	}
	if len(all) == 0 || !p.oneIn(2) {
		return
	}
	p.dir.MergeCheckpoints(slices.Values(all))
	for _, c := range all {
		p.countIf(c.merged && c.Mergeable() && c.epochs != nil, "epochs in a merged checkpoint")
	}
}

// checkpointRound does the waiting jobs, with one write of all their recovery points. It
// reports whether there were any.
func (p *process) checkpointRound() bool {
	var served []*logOwner
	var points []Point
	var progress []Progress
	p.mergeCheckpoints()
	for _, o := range p.owners {
		if o.job == nil {
			continue
		}
		served = append(served, o)
		progress = append(progress, o.job.progress...)
		n, err := o.job.doomed.Unlink()
		p.countIf(p.ok(err) && n > 0, "segments unlinked")
		if o.job.checkpoint == nil {
			continue
		}
		point, err := o.job.checkpoint.Run()
		if p.ok(err) {
			points = append(points, point)
			o.durable = max(o.durable, point.Offset)
		} else if isDiskFull(err) {
			p.dir.Relieve()
		}
	}
	if len(points)+len(progress) > 0 {
		p.savePoints(points, progress)
	}
	for _, o := range served {
		o.job = nil
	}
	return len(served) > 0
}

func (p *process) savePoints(points []Point, progress []Progress) {
	if _, err := p.dir.SaveProgress(points, progress); !p.ok(err) {
		return
	}
	for _, point := range points {
		o := p.owners[point.ID.Partition]
		o.saved, o.savedStart = &point, point.Start
	}
	for _, g := range progress {
		p.probe(g.ID.Partition)
	}
}

// A rewriter is a Compaction or a Purge.
type rewriter interface {
	Step(bytes int64) (ready bool, err error)
	Close()
}

// startRewrite compacts the log or purges its trimmed records, if that is due.
func (o *logOwner) startRewrite() {
	p, l := o.p, o.log
	if o.rewriting {
		return
	}
	if !o.compacted || p.oneIn(4) {
		purge, err := l.PlanPurge(l.durableStart)
		if p.ok(err) && purge != nil {
			o.print("PURGE", l.durableStart)
			o.rewrite(purge, func() (bool, error) { return true, purge.Apply() })
		}
		return
	}
	options := CompactOptions{Stable: o.commit(), CleanedByAll: l.View().Cleaned(), Incremental: p.oneIn(2)}
	c := l.PlanCompaction(options, at(1))
	if c == nil {
		return
	}
	o.print("COMPACT below", options.Stable)
	o.compactable = max(o.compactable, options.Stable)
	o.rewrite(c, func() (bool, error) {
		done, err := c.Apply(at(1))
		p.countIf(done && c.Stats().RemovedRecords > 0, "records compacted")
		return done, err
	})
}

// rewrite runs the steps of w beside the owner, and has the owner call apply between them.
func (o *logOwner) rewrite(w rewriter, apply func() (done bool, err error)) {
	p := o.p
	o.rewriting = true
	p.tasks.start(func() {
		for more := true; more; {
			ready, err := w.Step(4000)
			if errors.Is(err, ErrSync) { // other errors only end the rewrite
				p.ok(err)
			}
			more = err == nil && (!ready || o.awaitApply(apply))
		}
		w.Close()
		o.rewriting = false
	})
}

func (o *logOwner) awaitApply(apply func() (done bool, err error)) (more bool) {
	o.apply = func() {
		if o.log.broken == nil {
			o.print("APPLY")
			done, err := apply()
			more = o.p.ok(err) && !done
		}
		o.apply = nil
	}
	o.p.tasks.await(func() bool { return o.apply == nil })
	return more
}

// finishRewrite serves the rewriter until it has ended.
func (o *logOwner) finishRewrite() {
	for o.rewriting {
		o.p.tasks.await(func() bool { return o.apply != nil || !o.rewriting })
		if o.apply != nil {
			o.apply()
		}
	}
}
