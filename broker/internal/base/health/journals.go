package health

import (
	"fmt"
	"sync"
	"time"

	"github.com/teralog/teralog/storage"
)

const (
	journalWindow  = 10 * time.Second // over which a journal's counters are compared
	journalWindows = 3                // in a row with the same trouble make a finding
	wipeWindows    = 6                // the same for a wipe, which syncs every journaled partition

	// journalFullPercent is the share of a window's flushes that a full journal turns away.
	journalFullPercent = 10
)

// Journals is the probe of the data directories' journals. The zero value is ready,
// and it is safe for concurrent use.
type Journals struct {
	mu   sync.Mutex
	dirs map[string]journalHistory
}

type journalHistory struct {
	began                  time.Duration        // the current window
	stats                  storage.JournalStats // at that time
	missing, full, unwiped int                  // windows in a row
}

// Observe notes the state of dir's journal at the monotonic time now. Call it about once a second.
func (s *Journals) Observe(dir string, stats storage.JournalStats, now time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, known := s.dirs[dir]
	if known && now-last.began < journalWindow {
		return
	}
	next := journalHistory{began: now, stats: stats}
	if stats.Missing && last.stats.Missing {
		next.missing = last.missing + 1
	}
	if stats.WipeDue && last.stats.WipeDue && stats.Wipes == last.stats.Wipes {
		next.unwiped = last.unwiped + 1
	}
	refused, served := stats.Full-last.stats.Full, stats.Flushes-last.stats.Flushes
	if known && 100*refused > journalFullPercent*(refused+served) {
		next.full = last.full + 1
	}
	if s.dirs == nil {
		s.dirs = map[string]journalHistory{}
	}
	s.dirs[dir] = next
}

// Check reports a journal that was damaged, keeps deleted records, or keeps leaving flushes to their partitions.
func (s *Journals) Check(r *Report, dir string, stats storage.JournalStats) {
	s.mu.Lock()
	history := s.dirs[dir]
	s.mu.Unlock()
	if stats.Damage != nil {
		cause := fmt.Sprintf("the journal in %s was damaged at the start (%v); "+
			"partitions without another replica may lack acknowledged records", dir, stats.Damage)
		r.Warning("journal_damaged", cause, fmt.Sprintf("teralog node drain %d", r.Node))
	}
	if stats.Missing && history.missing >= journalWindows {
		cause := fmt.Sprintf("the journal in %s cannot be created, so each partition takes its own fsync; "+
			"free disk space, or raise the disk quota or the limit of open files", dir)
		r.Warning("journal_unavailable", cause, "teralog node ls --dirs")
	}
	if stats.WipeDue && history.unwiped >= wipeWindows {
		cause := fmt.Sprintf("the journal in %s has held deleted records for over a minute; "+
			"check the disk's speed, and raise the limit of open files", dir)
		r.Warning("journal_not_wiped", cause, "teralog node ls --dirs")
	}
	if history.full >= journalWindows {
		cause := fmt.Sprintf("the journal in %s stays full, so partitions take their own fsyncs; "+
			"raise the setting journal, free disk space for it to grow, or move partitions to another disk", dir)
		r.Warning("journal_full", cause, "teralog node ls --dirs")
	}
}
