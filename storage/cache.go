package storage

import (
	"sync/atomic"

	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
)

// This file applies the page-cache policies of package pagecache to segments.

// An extent is a byte range of a segment's file.
type extent = pagecache.Extent

func (s *segment) extent(from, to int64) extent {
	return extent{Segment: s, From: from, To: to}
}

// checkResident precedes a read of n bytes at off. If verified bytes among them
// were evicted, it records that before the read loads them again.
func (s *segment) checkResident(f vfs.File, x *index.Index, off, n int64) {
	n = min(n, x.Size()-off)
	if c, ok := f.(vfs.CachedFile); ok && s.verified.Overlaps(off, off+n) && !c.Resident(off, n) {
		s.verified.Evicted(off, off+n, x.Size())
	}
}

// Sound reports whether the range may be sent without a CRC check. If not, the
// caller calls Check first.
func (r *Range) Sound() bool {
	c, ok := r.R.(vfs.CachedFile)
	if !ok {
		return r.s.verified.Contains(r.Off, r.Off+r.Len) // an in-memory disk evicts nothing
	}
	absent := !c.Resident(r.Off, r.Len)
	if absent {
		_, x := r.v.picture(r.v.holds(r.s.base))
		r.s.verified.Evicted(r.Off, r.Off+r.Len, x.Size())
	}
	verified := r.s.verified.Contains(r.Off, r.Off+r.Len)
	r.track(verified, absent)
	return verified
}

// ReadNow reads the range into p, of the same length, if it is verified and cached.
// For a small range that is one system call instead of a residency check and a
// sendfile, and none if it was just written. If it returns false, the content of p is undefined.
func (r *Range) ReadNow(p []byte) bool {
	if r.s != r.v.active {
		return false // reads of sealed segments go through drop-behind
	}
	if !r.s.verified.Contains(r.Off, r.Off+r.Len) {
		return false
	}
	if r.s.copies.Read(p, r.Off) {
		return true
	}
	c, ok := r.R.(vfs.CachedFile)
	if !ok {
		n, _ := r.R.ReadAt(p, r.Off)
		return n == len(p)
	}
	return c.ReadNow(p, r.Off)
}

// track registers r for drop-behind, unless it lies in the active segment.
func (r *Range) track(verified, absent bool) {
	if r.tracked || r.s == r.v.active {
		return
	}
	w, of := &r.v.home.dropBehind, r.s.extent(r.Off, r.Off+r.Len)
	tracked, loaded := w.Begin(of, r.s.final.Size(), verified, absent)
	r.v.home.files.cache.cold.Add(loaded)
	if r.tracked = tracked; tracked {
		give := r.Done
		r.Done = func() {
			w.End(of)
			give()
		}
	}
}

// dropBehindReaders drops the pages that readers of cold data have passed. It may
// wait for the disk.
func (h *home) dropBehindReaders() {
	for _, gone := range h.dropBehind.Due() {
		if h.drop(gone) {
			h.files.cache.dropped.Add(gone.To - gone.From)
		}
	}
}

// SetWarmTail limits the page cache like Options.CacheBytes, which takes precedence;
// 0 removes the limit. It applies only to later appends, so that the next flush does
// not wait for gigabytes to be dropped. The owner calls it.
func (l *Log) SetWarmTail(bytes int64) {
	if l.home.warmTail.Load() == bytes {
		return
	}
	if v := l.View(); bytes > 0 && l.o.CacheBytes <= 0 {
		for i := range len(v.sealed) + 1 {
			s, x := v.picture(i)
			s.evicted.Skip(x.Size())
		}
	}
	l.home.warmTail.Store(bytes)
}

// evictOld drops from the page cache what exceeds the log's limit. All of v must be
// durable. Calls may run concurrently.
func (v *View) evictOld() {
	keep := orDefault(v.home.options.Load().CacheBytes, v.home.warmTail.Load())
	if keep <= 0 {
		return
	}
	for i := len(v.sealed); i >= 0; i-- {
		s, x := v.picture(i)
		old, done := s.evicted.Advance(x.Size(), keep)
		if done {
			return
		}
		keep -= x.Size()
		if old.From < old.To {
			s.verified.Evicted(old.From, old.To, old.To)
			v.home.drop(s.extent(old.From, old.To))
		}
	}
}

// drop removes x from the page cache and reports whether it did.
func (h *home) drop(x extent) bool {
	s := x.Segment.(*segment)
	f, err := h.files.take(s)
	if err != nil {
		return false // deleted or unreadable, so its pages will not stay long
	}
	defer s.done()
	return f.DropCache(x.From, x.To-x.From) == nil
}

// cacheCounts are the counters behind CacheStats.
type cacheCounts struct{ cold, dropped, scrubbed atomic.Int64 }

// CacheStats are the counters of a data directory, in bytes since it was opened.
type CacheStats struct {
	Cold     int64 // loaded for readers of cold data
	Dropped  int64 // dropped behind those readers
	Scrubbed int64 // read by Scrub
}

// CacheStats returns the directory's counters. Any goroutine.
func (d *Dir) CacheStats() CacheStats {
	c := &d.files.cache
	return CacheStats{Cold: c.cold.Load(), Dropped: c.dropped.Load(), Scrubbed: c.scrubbed.Load()}
}
