package indexer

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/internal/base/ratelimit"
	"github.com/teralog/teralog/internal/rules/keyindex"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
)

var errPanic = errors.New("indexing panicked")

// A worker indexes the replicas of one directory.
type worker struct {
	*Indexer
	dir  *storage.Dir
	task *work.Task

	// These belong to the task.
	builder  *keyindex.Builder // nil while nothing is indexed
	throttle ratelimit.Limiter
	turns    []turn
	listAt   time.Duration

	mu     sync.Mutex
	delays map[*repl.Partition]delay
}

// A turn is a replica's place in the queue. Its log is as of the listing: to follow each
// append would make many small chunks.
type turn struct {
	p    *repl.Partition
	log  *storage.View
	spec keyindex.Spec
}

// A delay describes a replica that fails or is far behind.
type delay struct {
	since, retryAt time.Duration
	err            error
}

func (w *worker) run() {
	if w.closed.Load() {
		return
	}
	now, rate := w.Now(), w.rate.Load()
	w.throttle.Set(rate, max(rate, 1))
	if now.Mono >= w.listAt {
		w.list(now)
	}
	switch {
	case len(w.turns) == 0:
		w.task.WakeOnTick(pollEvery)
	case w.throttle.Wait(now) > 0:
		w.task.WakeAt(now.Mono + w.throttle.Pause(now))
	default:
		w.step(now)
		w.task.Wake()
	}
}

// list renews the turns. Replicas that are waiting keep their places.
func (w *worker) list(now mem.Now) {
	w.listAt = now.Mono.Truncate(pollEvery) + pollEvery
	places := map[*repl.Partition]int{}
	for i, t := range w.turns {
		places[t.p] = i
		w.watch.Add(t.p)
	}
	due := w.watch.Take(w.dir, now)
	image, listed := w.Image(), map[*repl.Partition]bool{}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range due {
		v := p.View()
		spec, known := spec(image, p)
		if !known || v.Err != nil || spec.IsZero() && !v.Log.HasKeyIndex() {
			continue
		}
		listed[p] = true
		if i, waiting := places[p]; waiting {
			w.turns[i] = turn{p, v.Log, spec}
		} else if now.Mono >= w.delays[p].retryAt {
			w.turns = append(w.turns, turn{p, v.Log, spec})
		} else {
			w.watch.Add(p)
		}
	}
	w.turns = slices.DeleteFunc(w.turns, func(t turn) bool { return !listed[t.p] })
	maps.DeleteFunc(w.delays, func(p *repl.Partition, _ delay) bool { return !listed[p] })
	if len(listed) == 0 {
		w.builder = nil
	} else if w.builder == nil {
		w.builder = new(keyindex.Builder)
	}
}

func (w *worker) step(now mem.Now) {
	t := w.turns[0]
	w.turns[0] = turn{}
	w.turns = w.turns[1:]
	worked, cold, err := false, int64(0), errPanic
	w.Work.Guard("a key index", func() { worked, cold, err = t.log.IndexKeys(w.builder, t.spec) })
	w.throttle.Take(now, cold)
	if worked {
		w.turns = append(w.turns, t)
	}
	_, unindexed := t.log.KeyIndexBytes(t.spec)
	w.note(t.p, worked && unindexed > behindBytes, err, now.Mono)
}

// note records the outcome of a step.
func (w *worker) note(p *repl.Partition, behind bool, err error, now time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if err == nil && !behind {
		delete(w.delays, p)
		return
	}
	d, known := w.delays[p]
	if !known {
		d.since = now
	}
	d.err = err
	if err != nil {
		w.failures.Add(1)
		w.watch.Add(p)
		d.retryAt = now + retryAfter
	}
	w.delays[p] = d
}
