package flush

import (
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	mergeEvery  = 250 * time.Millisecond // the least time between two syncfs calls
	alignedWait = 50 * time.Millisecond  // for aligned logs to arrive; a commit cannot overtake their flush
	minMerged   = 64                     // flushes within mergeEvery that start the merging
	mergePause  = 30 * time.Second       // without merging, after a slow syncfs
)

// maxMergedTime is how long a syncfs may take: a second more than separate flushes
// would. A slower one has waited for other writers to the file system.
func maxMergedTime(logs int) time.Duration {
	return time.Second + time.Duration(logs)*500*time.Microsecond
}

// A merger collects logs for one syncfs. Thousands of background flushes a second
// would saturate the disk, since each waits for a file system commit and a cache flush; a
// syncfs costs only as much as a few. It is slower than any one of them, so it
// serves only async logs that are due by age. Scheduler.mu guards the merger.
type merger struct {
	minLogs     int           // constant; see mergeThreshold
	running     bool          // the runMerged goroutine exists
	logs        []*Log        // for the next syncfs; empty unless running
	since       time.Duration // the start of the window that count covers
	count       int           // offers while not running
	pausedUntil time.Duration // offers are declined before
	othersAt    time.Duration // OfferSyncfs does nothing before
}

// aligned reports whether the logs should fall due together, because a syncfs has just served many.
// Each syncfs writes all of them, so with staggered logs the disk would write each several times per period.
func (s *Scheduler) aligned(now time.Duration) bool { return int64(now) < s.alignedUntil.Load() }

// offer reports whether l was accepted for the next syncfs. Among aligned logs the first is, since the others follow.
func (m *merger) offer(l *Log, aligned bool, now time.Duration) bool {
	if now < m.pausedUntil {
		return false
	}
	if !m.running && !aligned {
		if now-m.since > mergeEvery {
			m.since, m.count = now, 0
		}
		if m.count++; m.count < m.minLogs {
			return false
		}
	}
	m.logs = append(m.logs, l)
	return true
}

// stop forgets the collected logs and the offers.
func (m *merger) stop() {
	m.running, m.logs = false, nil
	m.since, m.count = 0, 0
}

// takeMerged moves the collected logs to m. If they are too few, merging ends.
func (s *Scheduler) takeMerged(m *mergedFlush) (logs []*Log, tooFew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	logs, s.merger.logs = s.merger.logs, nil
	if 4*len(logs) < s.merger.minLogs {
		s.merger.stop()
		return logs, true
	}
	for _, l := range logs {
		l.merged = m
	}
	return logs, false
}

// leaveMerged takes l out of m, and reports whether it was there. Only then is its flush the caller's.
func (s *Scheduler) leaveMerged(l *Log, m *mergedFlush) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.merged != m {
		return false
	}
	l.merged = nil
	return true
}

// Withdraw cancels a flush that waits for a syncfs, which may take as long as other programs' writes do.
func (l *Log) Withdraw() {
	if !l.running || !l.background {
		return
	}
	s := l.scheduler
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.merger.logs, l); i >= 0 {
		s.merger.logs = slices.Delete(s.merger.logs, i, i+1)
	} else if l.merged == nil {
		return
	}
	l.merged, l.running = nil, false
}

// pauseMerging ends merging and flushes the collected logs separately.
func (s *Scheduler) pauseMerging(until time.Duration) {
	s.alignedUntil.Store(0)
	s.mu.Lock()
	logs := s.merger.logs
	s.merger.stop()
	s.merger.pausedUntil = until
	s.mu.Unlock()
	startEach(logs)
}

func startEach(logs []*Log) {
	for _, l := range logs {
		l.startUnmerged()
	}
}

// startUnmerged is Start for a flush that the merger hands back, and so must not get again.
func (l *Log) startUnmerged() {
	l.mergeable = false
	l.Start()
}

// A mergedFlush is the outcome of one syncfs.
type mergedFlush struct {
	began time.Duration
	taken int           // logs that it began with
	logs  []*Log        // those that were not withdrawn
	ends  []wire.Offset // of logs; see storage.Dir.FlushLogs
	ok    bool          // likewise
}

// flushMerged flushes the collected logs, or returns nil if merging has ended. It
// takes no slot, because the duration of a syncfs says nothing about the disk's health.
func (s *Scheduler) flushMerged() *mergedFlush {
	m := &mergedFlush{began: s.rt.Mono()}
	logs, tooFew := s.takeMerged(m)
	if tooFew {
		startEach(logs)
		return nil
	}
	stored := make([]*storage.Log, len(logs))
	for i, l := range logs {
		stored[i] = l.log
	}
	claimed := make([]bool, len(logs))
	claim := func(i int) bool {
		claimed[i] = s.leaveMerged(logs[i], m)
		return claimed[i]
	}
	ends, ok := s.disk.Dir().FlushLogs(stored, claim)
	m.taken, m.ok = len(logs), ok
	for i, l := range logs {
		if claimed[i] {
			m.logs, m.ends = append(m.logs, l), append(m.ends, ends[i])
		}
	}
	return m
}

// finishMerged delivers the results of m, and reports whether and how soon another syncfs follows.
func (s *Scheduler) finishMerged(m *mergedFlush) (wait time.Duration, again bool) {
	round := s.rt.Now()
	now := round.Mono
	took := now - m.began
	switch {
	case !m.ok:
		s.pauseMerging(math.MaxInt64)
	case took > maxMergedTime(m.taken):
		s.pauseMerging(now + mergePause)
	default:
		again = true
		if m.taken >= s.merger.minLogs {
			s.alignedUntil.Store(int64(now + asyncEvery + mergeEvery))
		}
	}
	for i, l := range m.logs {
		if m.ends[i] < 0 {
			l.startUnmerged()
		} else {
			l.complete(result{to: m.ends[i]}, round)
		}
		l.loop.AfterIteration()
	}
	return mergeEvery - took, again
}

// OfferSyncfs lets other work of the directory replace its fsyncs by a syncfs, unless a recent one was slow.
// That has waited for writers that DirtyBytes does not count. use returns how many logs it has served. It blocks.
func (s *Scheduler) OfferSyncfs(use func(dirtyBytes int64) (logs int)) {
	began := s.rt.Mono()
	s.mu.Lock()
	paused := began < max(s.merger.othersAt, s.merger.pausedUntil)
	s.mu.Unlock()
	if paused {
		return
	}
	logs := use(s.DirtyBytes())
	if now := s.rt.Mono(); logs > 0 && now-began > maxMergedTime(logs) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.merger.othersAt = now + mergePause
	}
}

// MinMerged returns the number of logs from which a syncfs is worth its cost.
func (s *Scheduler) MinMerged() int { return s.merger.minLogs }
