package storage

import (
	"math"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// CompactOptions say when a log is compacted and what may be removed.
type CompactOptions struct {
	// Stable is the last stable offset. Records from there on stay and supersede nothing.
	Stable wire.Offset
	// CleanedByAll is the lowest Cleaned of all replicas, offline ones included.
	// Tombstones and markers from there on stay: a replica that missed one would
	// keep the record it deletes.
	CleanedByAll wire.Offset

	MinLag             time.Duration // records stay at least so long
	MaxLag             time.Duration // a pass is due once a record has waited so long; 0: never
	TombstoneRetention time.Duration // counted from the first pass over a tombstone
	DirtyRatio         float64       // a pass is due once this share of the bytes is uncompacted
	MapBytes           int           // memory for keys; default 64 MiB. More keys take more passes.

	// Tombstones and markers from the offset Unread on stay for TombstoneGrace longer.
	TombstoneGrace time.Duration
	Unread         wire.Offset

	// Incremental suits frequent passes over a log of large values. A pass skips the segments that
	// it knows to hold no garbage, and merges only those of similar size. That takes memory, up to
	// 1/160 of the log's size, and a superseded tombstone may stay until it expires.
	Incremental bool
}

// CompactableEnd returns the end of the sealed segments that are at least minLag old.
func (v *View) CompactableEnd(minLag time.Duration, now mem.Now) wire.Offset {
	for _, s := range v.sealed {
		last := piece{last: s.final.MaxAppend(), aged: s.sealedBy.clamp(s.aged, now.Wall)}.age(now.Wall)
		if minLag > 0 && last > now.Cutoff(minLag) {
			return s.base
		}
	}
	return v.active.base
}

// SealedBytes estimates the size of the offsets [from, to) in sealed segments.
func (v *View) SealedBytes(from, to wire.Offset) (n int64) {
	for _, s := range v.sealed {
		if part := min(to, s.final.End()) - max(from, s.base); part > 0 {
			n += int64(float64(s.final.Size()) * float64(part) / float64(s.final.End()-s.base))
		}
	}
	return n
}

// PlanCompaction returns the next pass over the log, or nil if none is due. The
// owner calls it, and runs at most one pass at a time.
func (l *Log) PlanCompaction(o CompactOptions, now mem.Now) *Compaction {
	// A pass skips trimmed records. If a crash undid the trim, they would return
	// without the tombstones and aborts that hide them.
	if l.start > l.durableStart {
		return nil
	}
	v := l.View()
	from := max(l.cleaned.end(), l.start)
	// Only records that neither a failover nor a power cut can take back may
	// supersede others.
	to := min(o.Stable, l.point.SegmentBase, v.CompactableEnd(o.MinLag, now))
	for i := range l.cleaned.passes { // the clock may have been set back
		l.cleaned.passes[i].time = min(l.cleaned.passes[i].time, now.Wall)
	}
	expired := now.Cutoff(o.TombstoneRetention)
	horizon := min(l.cleaned.endAt(expired), o.CleanedByAll)
	if o.TombstoneGrace > 0 {
		overdue := now.Cutoff(o.TombstoneRetention + o.TombstoneGrace)
		horizon = min(horizon, max(o.Unread, l.cleaned.endAt(overdue)))
		if l.cleaned.expiring < l.cleaned.endAt(expired) && horizon < l.cleaned.endAt(expired) {
			expired = overdue // the passes must go on telling when the grace ends
		}
	}
	if mem.Mutant("tombstone dropped early") {
		horizon = l.cleaned.end()
	}
	if l.broken != nil || to < from || to <= l.start || l.cleaned.expiring >= horizon && !v.dirtyEnough(from, to, o, now) {
		return nil
	}
	f := &recordFilter{view: v, from: from, to: from, horizon: horizon, markerHorizon: horizon,
		expiring: math.MaxInt64, producers: l.producers.Retained(now), decoder: wire.Decoder{MaxRecords: maxRelative}}
	f.watchUnstable(o.Stable)
	if len(l.snapshots) > 0 { // replay from a snapshot must find the end of its open transactions
		f.markerHorizon = min(horizon, l.snapshots[0])
	}
	l.home.compactingTo.Store(int64(to))
	return &Compaction{log: l, view: v, cuts: l.flush.cuts.Load(), options: l.o, expired: expired,
		mapBytes: orDefault(o.MapBytes, 64<<20), incremental: o.Incremental, filter: f, scanner: v.Scan(from, to), mapping: true}
}

// TombstonesInGrace returns the offsets [from, to) in which tombstones or markers have expired,
// and stay only if they are unread. There are none unless from is below to. The owner calls it.
func (l *Log) TombstonesInGrace(o CompactOptions, now mem.Now) (from, to wire.Offset) {
	if o.TombstoneGrace == 0 {
		return 0, 0
	}
	overdue := l.cleaned.endAt(now.Cutoff(o.TombstoneRetention + o.TombstoneGrace))
	return max(l.cleaned.expiring, l.start, overdue), l.cleaned.endAt(now.Cutoff(o.TombstoneRetention))
}

// dirtyEnough reports whether the uncompacted offsets [from, to) are worth a pass.
func (v *View) dirtyEnough(from, to wire.Offset, o CompactOptions, now mem.Now) bool {
	if from >= to {
		return false
	}
	// The first append time is not known after a restart; the minimum counts as overdue.
	s, oldest := v.picture(v.holds(from))
	overdue := o.MaxLag > 0 && s.begunBy.clamp(oldest.FirstAppend(), now.Wall) <= now.Wall-o.MaxLag.Milliseconds()
	return overdue || float64(v.SealedBytes(from, to)) >= o.DirtyRatio*float64(v.SealedBytes(v.start, to))
}

// mergeable returns how many of the segments, at least one, become one segment.
func mergeable(segments []*segment, o Options) int {
	first := segments[0]
	// Retention deletes a segment by its newest batch. Merging across time without
	// limit would keep the oldest records for ever.
	period := min(o.RetentionAge/4, o.SegmentAge).Milliseconds()
	size := first.final.Size()
	for n, s := range segments[1:] {
		size += s.final.Size()
		if size > o.SegmentBytes || s.final.End()-first.base > maxRelative || period > 0 && s.final.MaxAppend()/period != first.final.MaxAppend()/period {
			return n + 1
		}
	}
	return len(segments)
}

// worthMerging returns how many of the mergeable segments, at least one, an incremental pass
// merges. Unless all are tiny, the largest must grow by half, so that the number of times that
// a record is copied and the number of small segments are both logarithmic.
func worthMerging(segments []*segment, o Options) int {
	n := 1
	var total, largest int64
	for i, s := range segments {
		total, largest = total+s.final.Size(), max(largest, s.final.Size())
		if total >= largest+largest/2 || total <= o.SegmentBytes/1024 {
			n = i + 1
		}
	}
	return n
}
