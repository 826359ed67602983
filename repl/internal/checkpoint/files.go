package checkpoint

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
)

// A point is a recovery point whose records are durable.
type point struct {
	storage.Point
	log        *Log
	generation int64 // of log, when the point was made
	saved      bool  // it is in the directory's file
}

// sync fsyncs l's captured checkpoint, unless its last point is undelivered.
func (c *Checkpointer) sync(l *Log) {
	if l.undelivered {
		return
	}
	if captured := c.BeginSync(l); captured != nil {
		c.FinishSync(l, captured)
	}
}

// syncYielding is sync, but serves the trims of other logs while it takes long.
func (c *Checkpointer) syncYielding(l *Log) {
	if l.undelivered {
		return
	}
	captured := c.BeginSync(l)
	if captured == nil {
		return
	}
	var p point
	err := sched.ErrPanic // unless the other goroutine returns
	// Until its point is kept, a trim must not start another checkpoint of l.
	l.undelivered = true
	trimmed := func(other *Log) bool { return other != l && other.trimmed.Load() }
	c.meanwhile(func() { p, err = c.runSync(l, captured) }, c.config.PointEvery/rounds, func() {
		if slices.ContainsFunc(c.schedule.update(), trimmed) {
			c.serveTrims()
		}
	})
	l.undelivered = false
	c.keepPoint(p, err)
}

// syncUnmergeable is syncYielding for a round that has merged. What was captured meanwhile joins the next round's merge.
func (c *Checkpointer) syncUnmergeable(l *Log) {
	if !l.mergeable() {
		c.syncYielding(l)
	}
}

func (l *Log) mergeable() bool {
	captured := l.captured.Load()
	return captured != nil && captured.Mergeable() && !l.undelivered
}

// syncMerged syncs the captured checkpoints together, if they are many, as after the creation
// of a wide topic or a failover. It returns how many have shared a syncfs.
func (c *Checkpointer) syncMerged() (merged int) {
	if c.config.Flusher == nil || !c.anyCaptured.Load() {
		return 0
	}
	var logs []*Log
	for _, l := range c.schedule.update() {
		if l.mergeable() && len(logs) < MaxCaptured {
			logs = append(logs, l)
		}
	}
	if 2*len(logs) >= c.config.Flusher.MinMerged() { // each has at least twice the fsyncs of a flush
		c.config.Flusher.OfferSyncfs(func(dirtyBytes int64) int {
			merged = c.merge(logs, dirtyBytes)
			return merged
		})
	}
	return merged
}

// merge returns how many checkpoints have shared a syncfs. They stay captured meanwhile, so that
// an edit or a close can take one back instead of waiting.
func (c *Checkpointer) merge(logs []*Log, dirtyBytes int64) int {
	dir := c.config.Disk.Dir()
	if !dir.WorthSyncfs(len(logs), dirtyBytes) {
		return 0
	}
	all := make([]*storage.Checkpoint, len(logs))
	for i, l := range logs {
		all[i] = l.captured.Load()
	}
	held := func(yield func(*storage.Checkpoint) bool) {
		for i, l := range logs {
			if c.hold(l, all[i]) {
				more := yield(all[i])
				c.release(l)
				if !more {
					return
				}
			}
		}
	}
	c.serveDuring(func() { dir.MergeCheckpoints(held) })
	for i, l := range logs {
		if l.captured.Load() == all[i] {
			c.syncYielding(l)
		}
	}
	return len(logs)
}

// hold marks l as in use, if its captured checkpoint is still the given one.
func (c *Checkpointer) hold(l *Log, captured *storage.Checkpoint) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.inUse || captured == nil || l.captured.Load() != captured {
		return false
	}
	l.inUse = true
	return true
}

// BeginSync takes l's checkpoint and marks l as in use, or returns nil. It is a
// part of Round, exported so that tests can stop a checkpoint halfway.
func (c *Checkpointer) BeginSync(l *Log) *storage.Checkpoint {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.inUse {
		return nil
	}
	captured := l.captured.Swap(nil)
	if captured != nil {
		l.inUse = true
		c.syncing = append(c.syncing, runningSync{l, c.config.Runtime.Mono()})
	}
	return captured
}

// FinishSync fsyncs what BeginSync returned, and keeps its recovery point for saving.
func (c *Checkpointer) FinishSync(l *Log, captured *storage.Checkpoint) {
	c.keepPoint(c.runSync(l, captured))
}

// runSync fsyncs what BeginSync returned, and ends the use of l. Any goroutine may call it.
func (c *Checkpointer) runSync(l *Log, captured *storage.Checkpoint) (point, error) {
	p := point{log: l}
	err := l.guard.Run("recovery point", func() (err error) {
		p.Point, err = captured.Run()
		return err
	})
	p.generation = l.Generation() // before release lets an edit start
	c.release(l)
	return p, err
}

// keepPoint takes the result of runSync.
func (c *Checkpointer) keepPoint(p point, err error) {
	switch l := p.log; {
	case err == nil:
		l.undelivered = true
		c.points = append(c.points, p)
	case !errors.Is(err, sched.ErrPanic):
		l.MarkChanged() // after a shortage, a later checkpoint may succeed
		if disk.IsFull(err) {
			c.config.Disk.Dir().Relieve() // without a recovery point, no segment can be deleted
		}
		c.writeFailed(fmt.Errorf("recovery point of %v: %w", l.name, err))
	}
}

// release ends the use of l, and resumes a close or an edit that waits for that.
func (c *Checkpointer) release(l *Log) {
	c.mu.Lock()
	l.inUse = false
	c.syncing = slices.DeleteFunc(c.syncing, func(s runningSync) bool { return s.log == l })
	c.mu.Unlock()
	l.loop.WakeClosing()
	if l.quiescing.Load() {
		l.loop.Wake()
	}
}

// BusySince returns when the oldest running checkpoint began, or now. Unlinking does not
// count, since no request waits for it. Any goroutine may call it.
func (c *Checkpointer) BusySince(now time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.syncing) == 0 {
		return now
	}
	return min(now, c.syncing[0].since)
}

// save writes all recovery points to one file and notifies their loops. The next
// call retries what a full disk or a full queue prevented.
func (c *Checkpointer) save() {
	if err := c.writePoints(); err != nil {
		c.writeFailed(fmt.Errorf("recovery points: %w", err))
		return
	}
	c.points = slices.DeleteFunc(c.points, point.deliver)
	for i := range c.points {
		c.points[i].saved = true
	}
}

func (c *Checkpointer) writePoints() error {
	c.saving <- struct{}{}
	defer func() { <-c.saving }()
	var points []storage.Point
	for _, p := range c.points {
		if !p.saved && p.generation == p.log.Generation() {
			points = append(points, p.Point)
			p.log.markProgress() // which may be newer
		}
	}
	logs, progress := c.takeProgress()
	if len(points)+len(progress) == 0 {
		return nil
	}
	refused, err := c.config.Disk.Dir().SaveProgress(points, progress)
	if err != nil {
		for _, l := range logs {
			l.markProgress()
		}
		return err
	}
	for _, i := range refused {
		if !logs[i].Captured() { // else it is tried again with that checkpoint
			logs[i].MarkChanged()
		}
	}
	c.savedOnce = c.savedOnce || len(points) > 0
	return nil
}

// deliver sends the Saved message. It returns false if the loop's queue is full.
func (p point) deliver() bool {
	loop := p.log.loop
	if !loop.Send(Message{Kind: Saved, point: p.Point, generation: p.generation}) && !loop.Closing() {
		return false
	}
	p.log.undelivered = false
	return true
}

// purge unlinks the files of deleted partitions for about as long as budget, since
// a wide topic can take minutes, and checkpoints wait meanwhile.
func (c *Checkpointer) purge(budget time.Duration) {
	var began time.Duration // after the listing, which can exceed the budget by itself
	spent := func() bool {
		now := c.config.Runtime.Mono()
		began = cmp.Or(began, now)
		return now-began >= budget
	}
	if _, err := c.config.Disk.Dir().PurgeUntil(spent); err != nil {
		c.deleteFailed(fmt.Errorf("purge: %w", err))
	}
}

// writeFailed fails the directory unless err is a shortage.
func (c *Checkpointer) writeFailed(err error) {
	if storage.Shortage(err) {
		c.config.Runtime.Log.Warn("out of disk space", "dir", c.config.Disk.Dir().Path(), "err", err)
		return
	}
	c.config.Disk.Fail(err)
}

// deleteFailed fails the directory only if an fsync failed. Other errors just waste space.
func (c *Checkpointer) deleteFailed(err error) {
	if errors.Is(err, storage.ErrSync) {
		c.config.Disk.Fail(err)
		return
	}
	c.config.Runtime.Log.Warn("delete", "dir", c.config.Disk.Dir().Path(), "err", err)
}
