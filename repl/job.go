package repl

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A jobState tracks a partition's disk work outside its turn. One job runs at a time.
type jobState struct {
	running  bool
	ownsLog  bool // the running job does: turns must not touch the log
	retryAt  time.Duration
	waiting  *logEdit               // starts once flushes and checkpoints have ended
	deferred []func(mem.Now, error) // calls of withLog
}

// A logEdit removes or skips records of a follower's log.
type logEdit struct {
	work func() error // owns the log
	done func()       // in the turn, after success
}

// jobRetry is the pause after a job or an append ran out of space or descriptors.
const jobRetry = time.Second

// startJob runs work on one of the directory's workers, then done in the turn.
// An error that is neither harmless nor an interruption fails the directory.
func (p *Partition) startJob(name string, work func() error, done func(now mem.Now, err error)) {
	p.job.running = true
	p.dir.jobs.submit(p.set, func() {
		err := p.dir.failure()
		if err == nil {
			err = p.aside(name, work)
		}
		if err != nil && !errors.Is(err, errPanic) && !errors.Is(err, storage.ErrInterrupted) && !harmless(err) {
			p.dir.fail(fmt.Errorf("%s of %s %d: %w", name, p.topic, p.id.Partition, err))
		}
		p.post(func(now mem.Now) {
			p.job.running = false
			if err != nil {
				p.job.retryAt = now.Mono + jobRetry
			}
			done(now, err)
		})
	})
}

// harmless reports whether a failed job left the log as it was.
func harmless(err error) bool {
	return passes(err) || errors.Is(err, wire.ErrCorrupt) && !errors.Is(err, storage.ErrBroken)
}

// planJob starts the job that is due, if any.
func (p *Partition) planJob(now mem.Now) {
	if p.job.retryAt <= now.Mono {
		p.job.retryAt = 0
	}
	switch {
	case p.job.running || p.job.retryAt != 0 || p.closing.Load() != nil:
	case p.job.waiting != nil:
		p.startEdit()
	case p.replicated:
		p.updateSyncMarker()
	}
}

// startEdit hands the log to the waiting edit once no flush or checkpoint is
// under way: either would declare the removed bytes durable.
func (p *Partition) startEdit() {
	p.quiescing.Store(true)
	p.discardCheckpoint()
	if p.leader.flush.running || p.doomed.Load() != nil || p.dir.proves(p) {
		return
	}
	p.quiescing.Store(false)
	edit := p.job.waiting
	p.job.waiting, p.job.ownsLog = nil, true
	p.edits.Add(1)
	p.log.PlaceViews(func() *storage.View { return new(storage.View) })
	p.startJob("truncation", func() error {
		p.dir.awaitSave()
		return edit.work()
	}, func(now mem.Now, err error) { p.endEdit(edit, now, err) })
}

// discardCheckpoint gives up a checkpoint that the janitor has not started.
func (p *Partition) discardCheckpoint() {
	if c := p.captured.Swap(nil); c != nil {
		c.Discard()
		p.changed.Store(true)
	}
}

func (p *Partition) endEdit(edit *logEdit, now mem.Now, err error) {
	p.job.ownsLog = false
	p.log.PlaceViews(p.placeView)
	p.changed.Store(true)
	switch {
	case p.down != nil:
	case err == nil:
		v, f := p.log.View(), &p.leader.flush
		f.end = v.End()
		f.closed()
		p.dir.back.cleaned(p, f.written)
		p.next = &View{Log: v}
		p.provedStart = min(p.provedStart, v.Start())
		p.trimmed.Store(p.provedStart < v.Start())
		p.follower.highWatermark = 0
		p.wanted.end.Store(0)
		p.repair.missed = len(v.Damage()) > 0
		p.restoreOffsets(p.offsets.committed)
		p.publish()
		p.waiters.wakeAll()
		edit.done()
	case !harmless(err):
		p.goOffline(err)
	}
	p.follower.paused = false
	p.runDeferred(now)
}

func (p *Partition) runDeferred(now mem.Now) {
	for len(p.job.deferred) > 0 {
		f := p.job.deferred[0]
		p.job.deferred = p.job.deferred[1:]
		f(now, p.down)
	}
}

// maxWorkers bounds the goroutines of one worker pool.
const maxWorkers = 8

// A workerPool runs disk work in order of arrival. Each partition, and each of
// its followers, queues one piece at a time.
type workerPool struct {
	mu      sync.Mutex
	queue   []func()
	workers int
}

func (w *workerPool) submit(s *Set, f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = append(w.queue, f)
	if w.workers < maxWorkers {
		w.workers++
		s.spawn(func() {
			for f := w.next(); f != nil; f = w.next() {
				f()
			}
		})
	}
}

// next returns nil, and ends the calling worker, if the queue is empty.
func (w *workerPool) next() (f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		w.workers--
		return nil
	}
	f, w.queue[0] = w.queue[0], nil
	w.queue = w.queue[1:]
	return f
}
