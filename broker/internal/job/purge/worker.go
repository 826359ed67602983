package purge

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/internal/base/ratelimit"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	stepBytes = 1 << 20
	// A replica is visited again after pollAfter, or after retryAfter if that failed.
	pollAfter  = 250 * time.Millisecond
	retryAfter = 15 * time.Second
)

var errPanic = errors.New("the purge panicked")

// A worker purges the replicas of one directory, one at a time.
type worker struct {
	*Service
	dir      *storage.Dir
	task     *work.Task
	throttle ratelimit.Limiter
	lent     atomic.Bool // the log's owner has the fields below; otherwise the task has
	closed   atomic.Bool
	running  sync.Mutex

	listDue atomic.Bool
	copies  atomic.Pointer[[]quarantined] // the last listing; nil before the first

	todo   []wire.PartitionID
	p      *repl.Partition // nil between replicas
	before wire.Offset
	purge  *storage.Purge
	ended  bool
	err    error
}

func newWorker(s *Service, dir *storage.Dir) *worker {
	w := &worker{Service: s, dir: dir}
	w.task = s.Work.NewDetachedQueue("a purge", 1, 1).NewTask(w.run)
	return w
}

func (w *worker) run() {
	w.running.Lock()
	defer w.running.Unlock()
	if w.listDue.Swap(false) && !w.closed.Load() {
		w.listQuarantine()
	}
	w.setRate()
	switch now := w.Now(); {
	case w.lent.Load() || w.closed.Load():
	case w.p == nil:
		w.begin(now.Mono)
	case w.purge == nil || w.ended || w.err != nil:
		w.finish(now.Mono)
	case w.throttle.Wait(now) > 0:
		w.task.WakeAt(now.Mono + w.throttle.Pause(now))
	default:
		w.step(now)
	}
}

func (w *worker) setRate() {
	rate := w.rate.Load()
	w.throttle.Set(rate, max(rate/10, 2*stepBytes))
}

// next picks a replica of this directory that is due.
func (w *worker) next(now time.Duration) (*repl.Partition, wire.Offset) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.todo) == 0 {
		pending := map[wire.PartitionID]bool{}
		for id, t := range w.targets {
			if !t.done && t.retryAt <= now {
				pending[id] = true
			}
		}
		w.todo = sortedIDs(pending)
	}
	for len(w.todo) > 0 {
		id := w.todo[0]
		w.todo = w.todo[1:]
		if p := w.Set.Replica(id); p != nil && p.Dir() == w.dir {
			return p, w.targets[id].before
		}
	}
	return nil, 0
}

func (w *worker) begin(now time.Duration) {
	if w.p, w.before = w.next(now); w.p != nil {
		w.asOwner(func(l *storage.Log) (err error) {
			w.purge, err = l.PlanPurge(w.before)
			return err
		})
	}
}

func (w *worker) asOwner(f func(*storage.Log) error) {
	w.lent.Store(true)
	w.p.Maintain(func(l *storage.Log, _ mem.Now) error { return f(l) }, func(err error) {
		w.err = err
		w.lent.Store(false)
		w.task.Wake()
	})
}

func (w *worker) step(now mem.Now) {
	ready, err := false, errPanic
	w.Work.Guard("a purge", func() { ready, err = w.purge.Step(stepBytes) })
	w.throttle.Take(now, 2*stepBytes)
	if w.ended = ready || err != nil; !w.ended {
		w.task.Wake()
		return
	}
	w.asOwner(func(*storage.Log) error {
		if err != nil {
			return err // it may fail the directory
		}
		return w.purge.Apply()
	})
}

func (w *worker) finish(now time.Duration) {
	id, log, err := w.p.ID(), w.p.View().Log, w.err
	if w.ended && err == nil {
		w.rewrites.Add(1)
	}
	w.release()
	pending := err != nil || log.Unpurged(w.before)
	if !pending {
		pending, err = log.UnlinkPending(w.before)
	}
	w.mu.Lock()
	if t, ok := w.targets[id]; ok {
		t.done, t.err, t.retryAt = !pending && err == nil && t.before <= w.before, nil, now+pollAfter
		if err != nil && !errors.Is(err, storage.ErrStale) {
			t.err, t.retryAt = err, now+retryAfter
		}
		w.targets[id] = t
	}
	w.mu.Unlock()
	w.task.Wake()
}

func (w *worker) release() {
	if w.purge != nil {
		w.purge.Close()
	}
	w.p, w.purge, w.ended, w.err = nil, nil, false, nil
}

// close does not wait for a step, whose disk may hang.
func (w *worker) close() {
	if w.closed.Store(true); w.running.TryLock() {
		defer w.running.Unlock()
		if !w.lent.Load() {
			w.release()
		}
	}
}
