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

// wipeDelay is how long removed bytes stay in the journal before a wipe starts. Many removals
// then share it, and the truncations after a failover have the disk to themselves.
const wipeDelay = time.Second

// minOverlapGap is the least time between the starts of two rounds that overlap. A disk that
// is about as fast would only get more and smaller writes.
const minOverlapGap = time.Millisecond

// sustainedRounds is for how many rounds' time the journal must have been busy before rounds may occupy
// all of Go's processors. After a pause, the runtime takes milliseconds to notice that an fsync holds
// one, and a burst would lose more by that than it gains by the overlap.
const sustainedRounds = 4

// minBypassBytes is the size from which a flush that finds a free slot takes its own fsync.
// The journal would halve the disk's bandwidth to save little.
const minBypassBytes = 32 << 10

// maxExtensionBytes bounds what extensions add to a round. If it overlaps with the
// logs' earlier rounds, it repeats the bytes of those.
const maxExtensionBytes = 16 << 10

// A round is the logs that share one fdatasync of the journal.
type round struct {
	since  time.Duration // when it began
	logs   []*Log
	stored []*storage.Log // of logs
	ends   []wire.Offset  // see storage.Journal.Commit
	last   []bool         // it ends the log's flush; set by endRound
	err    error
}

var roundPool = sync.Pool{New: func() any { return new(round) }}

// A roundQueue collects the next round while others are written. Scheduler.mu guards it.
type roundQueue struct {
	running []*round      // oldest first
	next    *round        // the last of running, until its goroutine takes the waiting logs; or nil
	waiting []*Log        // empty unless a round runs
	took    time.Duration // the duration of the last round

	endedAt   time.Duration // when the last round ended
	busySince time.Duration // since when rounds have followed each other without a pause

	extensionBytes int64         // of the waiting logs
	overlap        mem.Timer     // calls startOverlap
	overlapAt      time.Duration // when it was last set to fire

	maintainAt time.Duration // no maintenance starts before
	wipeAt     time.Duration // when a due wipe starts; 0: none was seen
}

// maybeStartRound reports whether the caller must run a round for the waiting logs. On a slow disk rounds
// overlap, spread over the time that one takes, so that a log waits for little more than one. s.mu is held.
func (s *Scheduler) maybeStartRound(now time.Duration) bool {
	q, lanes := &s.rounds, s.journal.Lanes()
	n := len(q.running)
	if len(q.waiting) == 0 || q.next != nil || n >= lanes {
		return false
	}
	if n == 0 && now > q.endedAt {
		q.busySince = now
	}
	if n > 0 && n+1 >= s.processors && now-q.busySince < sustainedRounds*q.took {
		return false // the end of a round asks again
	}
	if n > 0 {
		if at := q.running[n-1].since + max(q.took/time.Duration(lanes), minOverlapGap); now < at {
			if q.took > 2*minOverlapGap && q.overlapAt != at { // on a faster disk, the round's end comes soon enough
				q.overlapAt = at
				s.rt.Wheel.Set(&q.overlap, at)
			}
			return false
		}
	}
	q.next = roundPool.Get().(*round)
	q.next.since = now
	q.running = append(q.running, q.next)
	return true
}

func (q *roundQueue) add(l *Log) {
	q.waiting = append(q.waiting, l)
	l.rounds++
	l.awaitsRound = true
}

func (q *roundQueue) remove(r *round) {
	q.running = slices.DeleteFunc(q.running, func(other *round) bool { return other == r })
}

// usesJournal reports whether the planned flush should join a round. One that nothing
// waits for is not worth writing twice.
func (l *Log) usesJournal() bool {
	if l.background {
		return false
	}
	bytes, ok := l.scheduler.journal.Accepts(l.log)
	return ok && (bytes < minBypassBytes || !l.scheduler.slotFree())
}

// join adds l to the next round, and reports whether the caller must run that.
func (s *Scheduler) join(l *Log, now time.Duration) (first bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l.refused = false
	s.rounds.add(l)
	return s.maybeStartRound(now)
}

// extend reports whether the log's running flush will also cover all appends so far. A flush that
// is in a round joins the next one too. Otherwise those appends would wait for the end of two rounds.
func (s *Scheduler) extend(l *Log) bool {
	bytes := l.written - l.durable
	if bytes > maxExtensionBytes {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if q := &s.rounds; l.rounds > 0 && !l.awaitsRound && !l.refused && q.extensionBytes+bytes <= maxExtensionBytes {
		q.add(l)
		q.extensionBytes += bytes
		l.extended.Store(true)
	}
	return l.awaitsRound
}

// mayStartRound is join without a log.
func (s *Scheduler) mayStartRound(now time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.maybeStartRound(now)
}

// takeRound follows a true result of join, mayStartRound or endRound.
func (s *Scheduler) takeRound() *round {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := &s.rounds
	r := q.next
	r.logs, q.waiting, q.next = q.waiting, r.logs, nil
	q.extensionBytes = 0
	for _, l := range r.logs {
		l.awaitsRound = false
	}
	return r
}

// endRound reports whether more logs wait, whose round the caller must start.
func (s *Scheduler) endRound(r *round, now time.Duration) (again bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := &s.rounds
	q.took, q.endedAt = now-r.since, now
	for i, l := range r.logs {
		l.rounds--
		r.last = append(r.last, l.rounds == 0)
		if r.ends[i] < 0 {
			l.refused = true
			continue
		}
		s.latency.Record(q.took)
		if l.rounds > 0 && r.err == nil { // under mu, or the flush could end first
			l.reached.Store(max(l.reached.Load(), int64(r.ends[i])))
		}
	}
	q.remove(r)
	return s.maybeStartRound(now)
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
		switch outcome, ok := r.result(i); {
		case !r.last[i]:
			l.scheduler.noteError(r.err)
			l.loop.Iterate(now)
		case ok:
			l.complete(outcome, now)
		default:
			l.startAlone()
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
	*r = round{logs: r.logs[:0], stored: r.stored[:0], ends: r.ends[:0], last: r.last[:0]}
	roundPool.Put(r)
}

// CheckJournal starts a wipe that is due, and tries again to create a journal that is missing,
// even if no round asks for it. Call it periodically. It does not block.
func (s *Scheduler) CheckJournal(now time.Duration) {
	if (s.wipeDue(now) || s.journal.Stats().Missing) && s.disk.Err() == nil {
		s.requestMaintenance(now)
	}
}

// wipeDue reports whether the journal has wanted a wipe for wipeDelay.
func (s *Scheduler) wipeDue(now time.Duration) bool {
	wanted := s.journal.WipeDue()
	s.mu.Lock()
	defer s.mu.Unlock()
	q := &s.rounds
	if !wanted {
		q.wipeAt = 0
	} else if q.wipeAt == 0 {
		q.wipeAt = now + wipeDelay
	}
	return wanted && now >= q.wipeAt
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
	wipe := s.wipeDue(s.rt.Mono())
	switch {
	case wipe:
		for range 2 { // both files
			s.journal.StartWipe()
			s.maintainFile()
		}
	case s.journal.WriteShare():
		return // a later round asks again
	default:
		s.maintainFile()
	}
	missing := s.journal.Stats().Missing
	s.mu.Lock()
	defer s.mu.Unlock()
	if wipe {
		s.rounds.wipeAt = 0
	}
	if missing {
		s.rounds.maintainAt = s.rt.Mono() + recreateEvery
	}
}

func (s *Scheduler) maintainFile() {
	s.OfferSyncfs(s.journal.SyncTogether)
	if err := s.journal.Maintain(); err != nil && !storage.Shortage(err) {
		s.disk.Fail(err)
	}
}
