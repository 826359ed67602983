package storage

import (
	"math"
	"time"

	"github.com/teralog/teralog/mem"
)

// NextAge returns the first wall time after now at which the first or the last batch of a segment
// reaches one of the ages, or math.MaxInt64. Until then, a decision by those ages stays the same
// for this view. Ages that are not positive are ignored.
func (v *View) NextAge(now mem.Now, ages ...time.Duration) int64 {
	next := int64(math.MaxInt64)
	for i := range len(v.sealed) + 1 {
		s, x := v.picture(i)
		last := x.MaxAppend()
		if s != v.active {
			last = piece{last: last, aged: s.sealedBy.clamp(s.aged, now.Wall)}.age(now.Wall)
		}
		first := s.begunBy.clamp(x.FirstAppend(), now.Wall)
		for _, age := range ages {
			next = min(next, reaches(first, age, now), reaches(last, age, now))
		}
	}
	return next
}

// reaches returns when a timestamp next gets so old, by the clock alone or by mem.Now.Age.
func reaches(timestamp int64, age time.Duration, now mem.Now) int64 {
	if age <= 0 || timestamp == math.MinInt64 {
		return math.MaxInt64
	}
	for _, passed := range [...]int64{now.Wall - timestamp, now.Age(timestamp)} {
		if left := age.Milliseconds() - passed; left > 0 {
			return now.Wall + min(left, age.Milliseconds())
		}
	}
	return math.MaxInt64
}

// NextRetention returns the wall time at which Retain or RollIdle may next act on an unchanged log.
func (l *Log) NextRetention(now mem.Now) int64 {
	if now.Mono < l.careful {
		return now.Wall
	}
	var overdue time.Duration // see Withheld
	if l.o.RetentionAge > 0 {
		overdue = l.o.RetentionAge + time.Duration(jumpMillis)*time.Millisecond
	}
	return l.View().NextAge(now, l.o.RetentionAge, overdue, l.o.SegmentAge)
}

// NextCompaction returns the wall time at which PlanCompaction may next find work in an unchanged log.
func (l *Log) NextCompaction(o CompactOptions, now mem.Now) int64 {
	if l.start > l.durableStart { // a pass waits for the next recovery point
		return now.Wall
	}
	next := l.View().NextAge(now, o.MinLag, o.MaxLag)
	for _, pass := range l.cleaned.passes {
		next = min(next, reaches(pass.time, o.TombstoneRetention, now))
		if o.TombstoneGrace > 0 && pass.end > l.cleaned.expiring {
			next = min(next, reaches(pass.time, o.TombstoneRetention+o.TombstoneGrace, now))
		}
	}
	return next
}
