package pagecache

import "sync/atomic"

// An EvictMark is the position up to which a segment's written pages have been
// dropped. The zero value is the start of the file.
//
// Without eviction a log fills all memory, and then the kernel reclaims a page for
// each new one: in bursts, on the CPUs that serve producers. A virtual machine also
// faults to its host for pages that it has not used lately. A log that drops its old
// pages reuses the same few.
type EvictMark struct{ pos atomic.Int64 }

// Pos returns the mark.
func (m *EvictMark) Pos() int64 { return m.pos.Load() }

// Skip exempts the first size bytes from eviction. It is for segments that this
// process did not append to, whose cached pages were loaded by readers.
func (m *EvictMark) Skip(size int64) { m.pos.Store(size) }

// Advance claims all but the last keep bytes of a segment of size bytes. The caller
// drops the span, which may be empty. No byte is claimed twice, even by concurrent
// callers. done means that the whole segment was claimed before, and hence the
// older ones too.
func (m *EvictMark) Advance(size, keep int64) (drop Span, done bool) {
	from, to := m.pos.Load(), size
	if keep > 0 {
		to = (size - keep) / FolioBytes * FolioBytes
	} else if from >= to {
		return Span{}, true
	}
	if from < to && m.pos.CompareAndSwap(from, to) {
		return Span{from, to}, false
	}
	return Span{}, false
}
