package compactor

import (
	"errors"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/ratelimit"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	scanEvery  = time.Second
	retryAfter = 15 * time.Second
	stepBytes  = 1 << 20
)

// A directory has two workers, so that a long pass over users' records does not let the
// coordinators' logs grow, which would lengthen their failover.
type directory struct {
	workers  [2]*worker // by lane
	throttle ratelimit.Limiter
}

const (
	recordLane = iota
	coordinatorLane
)

func laneOf(p *repl.Partition) int {
	if topic := p.ID().Topic; topic == coord.GroupsTopic || topic == coord.TransactionsTopic {
		return coordinatorLane
	}
	return recordLane
}

// A worker compacts the partitions of one directory and lane in turn. Its fields belong to
// its task, or to a barrier's callback and the partition's turn while lent is set.
type worker struct {
	*Compactor
	dir      *storage.Dir
	task     *work.Task
	lane     int
	throttle *ratelimit.Limiter
	lent     atomic.Bool
	closed   atomic.Bool
	running  sync.Mutex // keeps close from releasing a pass in mid-step

	todo    []*repl.Partition // the rest of this round
	inRound bool
	again   bool // this round completed a pass, so another may be due
	retryAt map[*repl.Partition]time.Duration

	p       *repl.Partition
	pass    *storage.Compaction
	planned *coord.TopicConfig // the settings when it began
	counted storage.CompactionStats
	done    bool
	err     error
}

func newWorker(c *Compactor, dir *storage.Dir, lane int, throttle *ratelimit.Limiter) *worker {
	w := &worker{Compactor: c, dir: dir, lane: lane, throttle: throttle, retryAt: map[*repl.Partition]time.Duration{}}
	w.task = c.Work.NewDetachedQueue("compaction", 1, 1).NewTask(w.run)
	w.task.WakeOnTick(scanEvery)
	return w
}

func (w *worker) run() {
	w.running.Lock()
	defer w.running.Unlock()
	switch now := w.Now(); {
	case w.lent.Load() || w.closed.Load():
	case w.done || w.err != nil:
		w.finish(now)
	case w.pass != nil:
		w.step(now)
	default:
		w.planNext(now)
	}
}

// asOwner runs f in the partition's turn, then continues the task.
func (w *worker) asOwner(f func(*storage.Log, mem.Now) error) {
	w.lent.Store(true)
	w.p.Maintain(f, func(err error) {
		w.err = err
		w.lent.Store(false)
		w.task.Wake()
	})
}

func (w *worker) planNext(now mem.Now) {
	if !w.inRound {
		w.requests.expire(now)
		maps.DeleteFunc(w.retryAt, func(_ *repl.Partition, at time.Duration) bool { return at <= now.Mono })
		w.todo, w.inRound, w.again = w.watches[w.lane].Take(w.dir, now), true, false
	}
	for len(w.todo) > 0 {
		if w.p, w.todo = w.todo[0], w.todo[1:]; w.mayBeDue(w.p, now) {
			w.asOwner(func(l *storage.Log, now mem.Now) (err error) {
				w.planned = w.settings(w.p)
				w.pass, err = w.plan(w.p, w.planned, l, now)
				return err
			})
			return
		}
	}
	w.p, w.inRound = nil, false
	w.task.WakeOnTick(scanEvery)
	if w.again {
		w.task.Wake()
	}
}

// mayBeDue spares most partitions a turn.
func (w *worker) mayBeDue(p *repl.Partition, now mem.Now) bool {
	if laneOf(p) != w.lane {
		return false
	}
	s, v := w.settings(p), p.View()
	if s == nil || v.Err != nil {
		return false
	}
	if w.retryAt[p] != 0 {
		w.revisit(p)
	}
	w.watches[w.lane].AddAt(p, v.Log.NextAge(now, s.MaxCompactionLag))
	due := p.WantedCompaction() >= 0 || v.Log.ActiveBase() > v.Start || v.Log.ActiveOlder(s.MaxCompactionLag, now)
	return w.requests.target(p) >= 0 || w.retryAt[p] == 0 && due
}

var errPanic = errors.New("compaction panicked")

func (w *worker) step(now mem.Now) {
	rate := w.rate.Load()
	w.throttle.Set(rate, max(rate/10, stepBytes))
	if wait := w.throttle.Pause(now); wait > 0 {
		w.task.WakeAt(now.Mono + wait)
		return
	}
	ready, err := false, errPanic
	w.Work.Guard("compaction", func() { ready, err = w.pass.Step(stepBytes) })
	w.count(now)
	if !ready && err == nil {
		w.task.Wake()
		return
	}
	id := w.p.ID()
	if state := w.Image().Partition(id); err != nil || id.Topic < wire.FirstUserTopic || state == nil || len(state.Replicas) == 1 {
		w.apply(err, true)
		return
	}
	// Each replica compacts by itself, so one that is cut off could miss a hold, and lead later.
	w.lent.Store(true)
	w.Barrier(func(stale error) {
		if stale != nil {
			w.retryAt[w.p] = now.Mono + retryAfter
		}
		w.apply(nil, stale == nil || mem.Mutant("compaction by stale metadata"))
	})
}

// apply puts a step's work into effect, or reports its error. It abandons the pass unless the
// metadata is current and still allows it.
func (w *worker) apply(err error, current bool) {
	w.asOwner(func(_ *storage.Log, now mem.Now) error { // also with an error, which may fail the directory
		if s := w.settings(w.p); err == nil && (!current || s == nil || held(s) && !held(w.planned)) {
			return storage.ErrStale
		}
		if err == nil {
			w.done, err = w.pass.Apply(now)
		}
		return err
	})
}

// count charges the pass's new work to the metrics and the throttle.
func (w *worker) count(now mem.Now) {
	s, old := w.pass.Stats(), w.counted
	w.counted = s
	w.read.Add(s.ReadBytes - old.ReadBytes)
	w.written.Add(s.WrittenBytes - old.WrittenBytes)
	w.freed.Add(s.FreedBytes - old.FreedBytes)
	w.removed.Add(s.RemovedRecords - old.RemovedRecords)
	w.throttle.Take(now, s.ReadBytes+s.WrittenBytes-old.ReadBytes-old.WrittenBytes)
}

func (w *worker) finish(now mem.Now) {
	switch {
	case w.err == nil:
		w.passes.Add(1)
		w.again = w.again || w.counted.Advanced
	case !errors.Is(w.err, storage.ErrStale) && w.p.View().Err == nil:
		w.failures.Add(1)
		w.retryAt[w.p] = now.Mono + retryAfter
		w.requests.settle(w.p, 0, w.err)
		w.Failed(w.p, w.err)
	}
	w.release()
	w.revisit(w.p)
	w.task.Wake()
}

func (w *worker) release() {
	if w.pass != nil {
		w.pass.Close()
	}
	w.pass, w.counted, w.done, w.err = nil, storage.CompactionStats{}, false, nil
}

// close does not wait for a step, whose disk may hang. The next start removes
// the temporary files of that one.
func (w *worker) close() {
	w.closed.Store(true)
	if w.running.TryLock() {
		defer w.running.Unlock()
		if !w.lent.Load() {
			w.release()
		}
	}
}
