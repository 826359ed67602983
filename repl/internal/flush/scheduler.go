package flush

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/disk"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
)

// A Scheduler runs the flushes of one directory in a fixed number of slots. It is
// safe for concurrent use.
type Scheduler struct {
	rt         *sched.Runtime
	disk       *disk.Monitor
	slots      int
	processors int // of Go; no limit with a manual runtime
	writeBack  writeBack
	latency    mem.Latency // of finished flushes
	awaited    sched.Peak  // see TakeAwaited

	journal     *storage.Journal
	maintenance chan struct{} // wakes RunJournal

	alignedUntil atomic.Int64   // see aligned
	merging      sync.WaitGroup // runMerged

	// A log with a started flush is in at most one of these.
	mu         sync.Mutex
	running    []slot          // at most slots
	queue      *mem.Ring[*Log] // waiting for any slot
	background *mem.Ring[*Log] // waiting for a background slot; while any does, a flush runs
	merger     merger
	rounds     roundQueue

	stepped stepped // only with a manual runtime
}

// A slot is a running flush.
type slot struct {
	log        *Log
	since      time.Duration
	background bool
	stepped    *result // held from StepStart to StepDone
}

// NewScheduler returns a scheduler. dirtyLimit is in bytes; 0 means no limit.
func NewScheduler(rt *sched.Runtime, d *disk.Monitor, slots int, dirtyLimit int64) *Scheduler {
	newQueue := func() *mem.Ring[*Log] { return mem.NewRing[*Log](sched.MaxPartitions) }
	s := &Scheduler{
		rt: rt, disk: d, slots: slots,
		journal:     d.Dir().Journal(),
		maintenance: make(chan struct{}, 1),
		queue:       newQueue(),
		background:  newQueue(),
		merger:      merger{minLogs: mergeThreshold(rt, slots)},
		writeBack:   writeBack{limit: dirtyLimit, manual: rt.Manual(), queue: newQueue(), wake: make(chan struct{}, 1)},
	}
	s.rounds.overlap.F = s.startOverlap
	s.processors = math.MaxInt
	if !rt.Manual() {
		s.processors = runtime.GOMAXPROCS(0)
	}
	return s
}

// acquire reports whether l got a slot, in which case the caller must flush it.
// Otherwise l is queued.
func (s *Scheduler) acquire(l *Log, now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case l.mergeable && s.merger.offer(l, s.aligned(now), now):
		if !s.merger.running {
			s.merger.running = true
			s.spawnMerged(now)
		}
	case l.background && !s.backgroundSlotFree():
		s.background.Push(l)
	case len(s.running) >= s.slots:
		s.queue.Push(l)
	default:
		s.running = append(s.running, slot{log: l, since: now, background: l.background})
		return true
	}
	return false
}

// slotFree reports whether an awaited flush would start at once.
func (s *Scheduler) slotFree() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.running) < s.slots
}

// backgroundSlotFree allows one background flush, and one more for every 16 that
// wait. Evenly loaded partitions fall due together, and a large flush occupies a
// CPU while the kernel allocates blocks: several at once would starve requests.
// s.mu is held.
func (s *Scheduler) backgroundSlotFree() bool {
	used := 0
	for i := range s.running {
		if s.running[i].background {
			used++
		}
	}
	return used < 1+s.background.Len()/16
}

// release passes l's slot to the next queued log, which the caller must flush.
// It returns nil if there is none.
func (s *Scheduler) release(l *Log, now time.Duration) (next *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i := s.slotOf(l)
	if i < 0 {
		panic(fmt.Sprintf("BUG: a flush of %v ended that had not begun", l.id))
	}
	s.latency.Record(now - s.running[i].since)
	wasBackground := s.running[i].background
	s.running = slices.Delete(s.running, i, i+1)
	background := s.background.Len() > 0 && s.backgroundSlotFree()
	switch {
	case s.queue.Len() > 0 && (wasBackground || !background): // alternate, so that neither queue starves
		next, _ = s.queue.Pop()
		background = false
	case background:
		next, _ = s.background.Pop()
	default:
		return nil
	}
	s.running = append(s.running, slot{log: next, since: now, background: background})
	return next
}

func (s *Scheduler) slotOf(l *Log) int {
	return slices.IndexFunc(s.running, func(r slot) bool { return r.log == l })
}

// BusySince returns when the oldest running flush began, or now.
func (s *Scheduler) BusySince(now time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	since := now
	for _, r := range s.rounds.running {
		if s.begun(r != s.rounds.next) {
			since = min(since, r.since)
		}
	}
	for _, r := range s.running {
		if s.begun(r.stepped != nil) {
			since = min(since, r.since)
		}
	}
	return since
}

// Waiting returns the number of queued logs.
func (s *Scheduler) Waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queue.Len() + s.background.Len() + len(s.merger.logs) + len(s.rounds.waiting)
}

// Latency returns the durations of finished flushes.
func (s *Scheduler) Latency() *mem.Latency { return &s.latency }

// TakeAwaited returns the longest flush since the last call, with its time in the queue, or 0.
// Background flushes do not count.
func (s *Scheduler) TakeAwaited() time.Duration { return s.awaited.Take() }
