package flush

import (
	"math"
	"time"

	"github.com/teralog/teralog/storage"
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
	running     bool          // the runMerged goroutine exists
	logs        []*Log        // for the next syncfs; empty unless running
	since       time.Duration // the start of the window that count covers
	count       int           // offers while not running
	pausedUntil time.Duration // offers are declined before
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
		if m.count++; m.count < minMerged {
			return false
		}
	}
	m.logs = append(m.logs, l)
	return true
}

// takeMerged returns the collected logs. If they are too few, merging ends.
func (s *Scheduler) takeMerged() (logs []*Log, tooFew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	logs, s.merger.logs = s.merger.logs, nil
	if tooFew = len(logs) < minMerged/4; tooFew {
		s.merger = merger{pausedUntil: s.merger.pausedUntil}
	}
	return logs, tooFew
}

// pauseMerging ends merging and flushes the collected logs separately.
func (s *Scheduler) pauseMerging(until time.Duration) {
	s.alignedUntil.Store(0)
	s.mu.Lock()
	logs := s.merger.logs
	s.merger = merger{pausedUntil: until}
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

// flushMerged flushes the collected logs and reports whether merging goes on. It
// takes no slot, because the duration of a syncfs says nothing about the disk's health.
func (s *Scheduler) flushMerged() (took time.Duration, again bool) {
	began := s.rt.Mono()
	logs, tooFew := s.takeMerged()
	if tooFew {
		startEach(logs)
		return 0, false
	}
	stored := make([]*storage.Log, len(logs))
	for i, l := range logs {
		stored[i] = l.log
	}
	ends, ok := s.disk.Dir().FlushLogs(stored)
	took = s.rt.Mono() - began
	switch {
	case !ok:
		s.pauseMerging(math.MaxInt64)
	case took > maxMergedTime(len(logs)):
		s.pauseMerging(began + took + mergePause)
	default:
		again = true
		if len(logs) >= minMerged {
			s.alignedUntil.Store(int64(began + took + asyncEvery + mergeEvery))
		}
	}
	for i, l := range logs {
		if !ok || ends[i] < 0 {
			l.startUnmerged()
		} else if l.complete(result{to: ends[i]}) {
			l.Start()
		}
		l.loop.AfterIteration()
	}
	return took, again
}
