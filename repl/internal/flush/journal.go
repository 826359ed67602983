package flush

import (
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// maintainEvery is the least time between two starts of the journal's maintenance,
// which stays due during a shortage.
const maintainEvery = 50 * time.Millisecond

// recreateEvery replaces maintainEvery while the journal cannot be created. An attempt
// may take several fsyncs.
const recreateEvery = time.Second

// A round is the logs that share one fdatasync of the journal.
type round struct {
	logs   []*Log
	stored []*storage.Log // of logs
	ends   []wire.Offset  // see storage.Journal.Commit
	err    error
}

var roundPool = sync.Pool{New: func() any { return new(round) }}

// A roundQueue collects the next round while one is written. Scheduler.mu guards it.
type roundQueue struct {
	running    bool          // a goroutine is committing, or about to
	since      time.Duration // when that began
	waiting    []*Log        // empty unless running
	maintainAt time.Duration // no maintenance starts before
}

// usesJournal reports whether the planned flush should join a round. One that nothing
// waits for is not worth writing twice.
func (l *Log) usesJournal() bool { return !l.background && l.scheduler.journal.Accepts(l.log) }

// join adds l to the next round, and reports whether the caller must run that.
func (s *Scheduler) join(l *Log, now time.Duration) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := &s.rounds
	q.waiting = append(q.waiting, l)
	if q.running {
		return false
	}
	q.running, q.since = true, now
	return true
}

func (s *Scheduler) takeRound() *round {
	r := roundPool.Get().(*round)
	s.mu.Lock()
	defer s.mu.Unlock()
	r.logs, s.rounds.waiting = s.rounds.waiting, r.logs
	return r
}

// endRound reports whether more logs wait, whose round the caller must start.
func (s *Scheduler) endRound(r *round, now time.Duration) (again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := &s.rounds
	for _, end := range r.ends {
		if end >= 0 {
			s.latency.Record(now - q.since)
		}
	}
	q.running, q.since = len(q.waiting) > 0, now
	return q.running
}

// commit writes r to the journal. It blocks.
func (s *Scheduler) commit(r *round) {
	for _, l := range r.logs {
		r.stored = append(r.stored, l.log)
	}
	r.ends = slices.Grow(r.ends, len(r.logs))[:len(r.logs)]
	r.err = s.journal.Commit(r.stored, r.ends)
	if s.journal.MaintenanceDue() {
		s.requestMaintenance(s.rt.Mono())
	}
}

// result returns the outcome for log i. ok is false if it needs a flush of its own.
func (r *round) result(i int) (_ result, ok bool) {
	return result{to: r.ends[i], err: r.err}, r.err != nil || r.ends[i] >= 0
}

// deliver hands out the results and frees r. All loops iterate before any sends, so that
// their responses share messages. The AfterIteration of inline is left to the caller.
func (r *round) deliver(inline *Log, now mem.Now) {
	for i, l := range r.logs {
		if outcome, ok := r.result(i); !ok {
			l.startAlone()
		} else {
			l.complete(outcome, now)
		}
	}
	for _, l := range r.logs {
		if l.loop.TakeFlush() { // before the sends, which take long
			l.Start()
		}
	}
	for _, l := range r.logs {
		if l != inline {
			l.loop.AfterIteration()
		}
	}
	clear(r.logs)
	clear(r.stored)
	*r = round{logs: r.logs[:0], stored: r.stored[:0], ends: r.ends[:0]}
	roundPool.Put(r)
}

// RetryJournal tries again to create a journal that is missing, even if no round asks
// for it. Call it periodically. It does not block.
func (s *Scheduler) RetryJournal(now time.Duration) {
	if s.journal.Stats().Missing && s.disk.Err() == nil {
		s.requestMaintenance(now)
	}
}

func (s *Scheduler) requestMaintenance(now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now < s.rounds.maintainAt {
		return // a later round asks again
	}
	s.rounds.maintainAt = now + maintainEvery
	if s.rt.Manual() {
		s.rt.Spawn(s.maintain)
		return
	}
	select {
	case s.maintenance <- struct{}{}:
	default:
	}
}

func (s *Scheduler) maintain() {
	defer s.disk.FailOnPanic("journal")
	if s.journal.SyncShare() {
		return // a later round asks again
	}
	s.OfferSyncfs(s.journal.SyncTogether)
	if !s.rt.Manual() {
		s.journal.SyncApart(s.slots)
	}
	if err := s.journal.Maintain(); err != nil && !storage.Shortage(err) {
		s.disk.Fail(err)
	}
	if s.journal.Stats().Missing {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.rounds.maintainAt = s.rt.Mono() + recreateEvery
	}
}
