package checkpoint

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/ratelimit"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	scrubBytes     = 1 << 20                    // read in one step
	maxScrubVisits = 1024                       // logs examined in one step
	scrubSaveEvery = time.Minute                // the position is also saved after each pass
	scrubIdle      = 10 * time.Second           // between checks whether a pass is due
	scrubbedAll    = wire.Offset(math.MaxInt64) // the position after a log's last segment
)

// A Scrubber reads a directory's sealed segments at a limited rate, so that damage
// is found before the records are needed. Each pass visits the logs in order of
// their IDs, and continues after a restart.
type Scrubber struct {
	config Config

	throttle ratelimit.Limiter // without a rate, scrubbing is off

	// Owned by the goroutine that calls Step.
	mark    storage.ScrubMark // the position
	loaded  bool              // mark was read from the directory
	savedAt time.Duration     // when mark was last saved

	// For Stats.
	published atomic.Pointer[storage.ScrubMark] // a copy of mark; nil before the first step
	passes    atomic.Int64
	failed    atomic.Int64
}

// NewScrubber returns a scrubber that continues at the directory's saved position.
func NewScrubber(c Config) *Scrubber {
	s := &Scrubber{config: c}
	s.SetRate(c.ScrubRate)
	return s
}

// SetRate changes the bytes per second; 0 suspends scrubbing. Any goroutine may call it.
func (s *Scrubber) SetRate(rate int64) { s.throttle.Set(rate, scrubBytes) }

// Stats returns the position, the finished passes and the failed reads. Any
// goroutine may call it.
func (s *Scrubber) Stats() (mark storage.ScrubMark, passes, failed int64) {
	if m := s.published.Load(); m != nil {
		mark = *m
	}
	return mark, s.passes.Load(), s.failed.Load()
}

// Step verifies one chunk if one is due, and returns when to call it again.
func (s *Scrubber) Step(now mem.Now) (next time.Duration) {
	if s.throttle.Rate() == 0 {
		return now.Mono + scrubIdle
	}
	if !s.loaded {
		s.loaded = true
		s.mark, s.savedAt = s.config.Disk.Dir().ScrubMark(), now.Mono
	}
	defer func() {
		mark := s.mark
		s.published.Store(&mark)
	}()
	if !s.ensurePass(now) {
		return now.Mono + scrubIdle
	}
	if wait := s.throttle.Pause(now); wait > 0 {
		return now.Mono + wait
	}
	for range maxScrubVisits {
		l := s.nextLog()
		if l == nil {
			s.mark.Ended = max(now.Wall, s.mark.Began)
			s.passes.Add(1)
			s.Save()
			return now.Mono + scrubIdle
		}
		if n := s.read(l); n > 0 {
			s.throttle.Take(now, n)
			break
		}
	}
	if now.Mono-s.savedAt >= scrubSaveEvery {
		s.savedAt = now.Mono
		s.Save()
	}
	return now.Mono + s.throttle.Pause(now)
}

// ensurePass starts a pass if one is due, and reports whether one is in progress.
func (s *Scrubber) ensurePass(now mem.Now) bool {
	m := &s.mark
	switch every := s.config.ScrubEvery.Milliseconds(); {
	case m.Began == 0:
	case m.Ended == 0:
		return true
	case now.Wall-m.Began < every:
		return false
	}
	*m = storage.ScrubMark{Began: max(now.Wall, 1)}
	return true
}

// nextLog returns the log to continue with, or nil at the end of the pass.
func (s *Scrubber) nextLog() *Log {
	all := s.config.Logs()
	i, _ := slices.BinarySearchFunc(all, s.mark.ID, func(l *Log, id wire.PartitionID) int {
		return sched.CompareIDs(l.name.ID, id)
	})
	for _, l := range all[i:] {
		if l.owner.config.Disk == s.config.Disk && (l.name.ID != s.mark.ID || s.mark.Next != scrubbedAll) {
			return l
		}
	}
	return nil
}

// read verifies the next chunk of l and returns its size.
func (s *Scrubber) read(l *Log) (n int64) {
	from := wire.Offset(0)
	if s.mark.ID == l.name.ID {
		from = s.mark.Next
	}
	s.mark.ID, s.mark.Next = l.name.ID, scrubbedAll
	v, offline := l.publisher.LogView()
	if offline != nil {
		return 0
	}
	var result storage.Scrubbed
	err := l.guard.Run("scrub", func() (err error) {
		result, err = v.Scrub(from, scrubBytes)
		return err
	})
	if err != nil {
		s.failed.Add(1)
		s.config.Runtime.Log.Error("scrub", "topic", l.name.Topic, "part", l.name.ID.Partition, "offset", from, "err", err)
	}
	if !result.Done && result.Next > from {
		s.mark.Next = result.Next
	}
	s.mark.Bytes += result.Bytes
	if l.loop.Closing() {
		return result.Bytes // the files may already belong to a new topic of the same name
	}
	if result.Bytes > 0 || result.Done { // otherwise the damaged range may continue
		l.publisher.ReportDamage()
	}
	return result.Bytes
}

// Save stores the position. If that fails, the next start only repeats some reads.
func (s *Scrubber) Save() {
	if s.config.Disk.Err() == nil && s.loaded {
		s.config.Disk.Dir().SaveScrubMark(s.mark)
	}
}
