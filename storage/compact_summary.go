package storage

import (
	"math"
	"slices"

	"github.com/teralog/teralog/storage/internal/keymap"
	"github.com/teralog/teralog/wire"
)

// A segmentSummary lets an incremental pass tell that a compacted segment holds no garbage
// without reading it. It lives in memory only. A repair, a purge and a truncation each make a
// new segment, which has none.
//
// It omits the keys of tombstones, which can far outnumber the others. A superseded tombstone
// changes no reader's table, and goes when it expires.
type segmentSummary struct {
	keys      []keymap.Fingerprint // of the records with a value
	tombstone wire.Offset          // the first one; math.MaxInt64: none
}

// maxSummaryKeys limits a summary to 2 KiB and 1/160 of its segment's size.
func maxSummaryKeys(segmentBytes int64) int { return 256 + int(segmentBytes/1280) }

// A summarizer builds the summary of what a pass keeps of one group of segments. The zero
// value builds none.
type summarizer struct {
	summary *segmentSummary
	maxKeys int
}

func newSummarizer(group []*segment) summarizer {
	var size int64
	for _, s := range group {
		size += s.final.Size()
	}
	return summarizer{&segmentSummary{tombstone: math.MaxInt64}, maxSummaryKeys(size)}
}

func (z *summarizer) addRecord(k keymap.Key, at wire.Offset, tombstone bool) {
	switch s := z.summary; {
	case s == nil:
	case tombstone:
		s.tombstone = min(s.tombstone, at)
	case len(s.keys) == z.maxKeys:
		z.abandon()
	default:
		s.keys = append(s.keys, k.Fingerprint())
	}
}

// abandon leaves the segment without a summary, so that the next pass reads it.
func (z *summarizer) abandon() { z.summary = nil }

// attach gives the summary to the segment that the group has become.
func (z *summarizer) attach(to *segment) {
	if s := z.summary; s != nil && len(s.keys) <= maxSummaryKeys(to.final.Size()) {
		to.summary.Store(&segmentSummary{slices.Clone(s.keys), s.tombstone}) // without spare capacity
	}
}

// maybeSkip reports whether s is known to hold no superseded value and no expired tombstone.
// If so, it notes that the tombstones of s wait.
func (f *recordFilter) maybeSkip(s *segment) bool {
	summary := s.summary.Load()
	if summary == nil || s.final.End() > f.from || s.replaced.Load() {
		return false
	}
	return !slices.ContainsFunc(summary.keys, f.latest.MayHold) && !f.hasExpired(summary.tombstone)
}
