package checkpoint

import (
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// progress is what a log's event loop leaves for the next write of recovery points.
// Between checkpoints it keeps the point at the flushed offset, so that recovery does
// not take damage for a torn tail, and keeps the saved high watermark current.
type progress struct {
	unsaved       atomic.Bool
	highWatermark atomic.Int64

	mu         sync.Mutex
	flushed    storage.Progress
	generation int64 // of the log, when flushed was taken
}

func (l *Log) setProgress(flushed storage.Progress) {
	p := &l.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	p.flushed, p.generation = flushed, l.Generation()
}

// forgetProgress follows an edit, and precedes a close.
func (l *Log) forgetProgress() {
	l.setProgress(storage.Progress{})
	l.progress.highWatermark.Store(0)
}

// markProgress has the next write include the log's progress.
func (l *Log) markProgress() {
	if !l.progress.unsaved.Load() && !l.progress.unsaved.Swap(true) {
		l.enlist()
		l.owner.anyProgress.Store(true)
	}
}

func (l *Log) currentProgress() (g storage.Progress) {
	p := &l.progress
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.generation == l.Generation() {
		g = p.flushed
	}
	g.ID, g.Committed = l.name.ID, wire.Offset(p.highWatermark.Load())
	return g
}

// takeProgress returns the unsaved progress and whose it is. It needs the saving token.
func (c *Checkpointer) takeProgress() (logs []*Log, all []storage.Progress) {
	if !c.anyProgress.Swap(false) {
		return nil, nil
	}
	for _, l := range c.schedule.update() {
		if l.progress.unsaved.Swap(false) && !l.loop.Closing() {
			logs, all = append(logs, l), append(all, l.currentProgress())
		}
	}
	return logs, all
}
