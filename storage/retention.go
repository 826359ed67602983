package storage

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A piece is one segment as retention sees it.
type piece struct {
	end   wire.Offset
	bytes int64
	last  int64 // greatest append time in it, ms
	aged  int64 // stamp clock when this node sealed or opened it, ms
}

// age returns the moment from which p grows old. A clock that once ran far
// ahead must not keep a segment for ever.
func (p piece) age(now int64) int64 {
	if wire.FutureTime(p.last, now) {
		return p.aged
	}
	return p.last
}

// A pastTime stands in for a timestamp that a clock has left in the future by being set back.
// Whatever waits for its age would otherwise wait for as long as that clock was ahead.
type pastTime struct{ noticed atomic.Int64 }

// clamp returns timestamp or, if that is in the future, the first now at which it was.
func (p *pastTime) clamp(timestamp, now int64) int64 {
	if timestamp <= now {
		return timestamp
	}
	if noticed := p.noticed.Load(); noticed != 0 && noticed <= now {
		return noticed
	}
	p.noticed.Store(now)
	return now
}

// expired returns how many of the sealed segments, oldest first, may go: while
// the rest still has maxBytes, or while their last append is maxAge old, and
// only whole ones below bound. active is the size of the segment that stays.
// A zero limit is none.
func expired(sealed []piece, active int64, now mem.Now, bound wire.Offset, maxBytes int64, maxAge time.Duration) int {
	total := active
	for _, p := range sealed {
		total += p.bytes
	}
	n := 0
	for _, p := range sealed {
		old := maxAge > 0 && now.Age(p.age(now.Wall)) >= maxAge.Milliseconds()
		big := maxBytes > 0 && total-p.bytes >= maxBytes
		if p.end > bound || !old && !big {
			break
		}
		total -= p.bytes
		n++
	}
	return n
}

// jumpMillis is how much farther the stamp clock may move between two looks than
// time does, either way, inclusive; beyond it it has jumped. holdLongest is how
// long retention by age is careful after that.
const (
	jumpMillis  = int64(time.Hour / time.Millisecond)
	holdLongest = 24 * time.Hour
)

// jumped reports whether the stamp clock jumped between two moments. A clock
// that runs a tenth too fast or slow for ten hours looks the same.
func jumped(from, to mem.Now) bool {
	by := to.Wall - from.Wall - (to.Mono - from.Mono).Milliseconds()
	return by > jumpMillis || by < -jumpMillis
}

// Retain gives up the oldest segments as the retention settings say, but none
// with an offset at or behind bound. It reports whether the log's start moved.
// It also forgets expired producers.
//
// Nothing ages during now.Gaps. A caller that keeps no record of gaps gets a weaker
// guard against a wrong clock: for as long as RetentionAge after a jump, a
// day at most, age alone deletes no more than half of the log's bytes at once:
// if more seems to be old, nothing is. A start is a jump if it comes more than
// an hour after the last sign of life in the data directory, since a clock that
// was set meanwhile cannot be told from time that passed.
func (l *Log) Retain(now mem.Now, bound wire.Offset) (trimmed bool) {
	l.producers.Expire(now)
	if now.Gaps == nil && jumped(l.looked, now) {
		l.careful = now.Mono + min(l.o.RetentionAge, holdLongest)
	}
	l.looked, l.withheld = now, 0
	if l.o.RetentionBytes <= 0 && l.o.RetentionAge <= 0 || len(l.sealed) == 0 {
		return false
	}
	pieces := piecesOf(l.sealed, now)
	n := expired(pieces, l.tail.Size(), now, bound, l.o.RetentionBytes, l.o.RetentionAge)
	if now.Gaps != nil { // a short downtime is not worth a report
		overdue := expired(pieces, l.tail.Size(), mem.Now{Wall: now.Wall - jumpMillis}, bound, 0, l.o.RetentionAge)
		l.withheld = sizeOf(pieces[n:max(n, overdue)])
	} else if now.Mono < l.careful {
		if old := sizeOf(pieces[:n]); old > (sizeOf(pieces)+l.tail.Size())/2 {
			n = expired(pieces, l.tail.Size(), now, bound, l.o.RetentionBytes, 0)
			l.withheld = old - sizeOf(pieces[:n])
		}
	}
	if n == 0 || l.sealed[n-1].final.End() <= l.start {
		return false
	}
	return l.Trim(l.sealed[n-1].final.End()) == nil
}

func piecesOf(sealed []*segment, now mem.Now) []piece {
	pieces := make([]piece, len(sealed))
	for i, s := range sealed {
		pieces[i] = piece{s.final.End(), s.final.Size(), s.final.MaxAppend(), s.sealedBy.clamp(s.aged, now.Wall)}
	}
	return pieces
}

// Expired returns the start that retention by these limits would give the log,
// at most bound. A zero limit is none.
func (v *View) Expired(now mem.Now, bound wire.Offset, maxBytes int64, maxAge time.Duration) wire.Offset {
	if n := expired(piecesOf(v.sealed, now), v.tail.Size(), now, bound, maxBytes, maxAge); n > 0 {
		return max(v.start, v.sealed[n-1].final.End())
	}
	return v.start
}

// ActiveOlder reports whether age is positive and the first batch of the active
// segment is at least so old.
func (v *View) ActiveOlder(age time.Duration, now mem.Now) bool {
	return age > 0 && tooOld(v.active.begunBy.clamp(v.tail.FirstAppend(), now.Wall), now.Wall, age)
}

// From returns v as a trim to start would leave it.
func (v *View) From(start wire.Offset) *View {
	trimmed := *v
	trimmed.start = min(max(start, v.start), v.End())
	return &trimmed
}

func sizeOf(pieces []piece) (n int64) {
	for _, p := range pieces {
		n += p.bytes
	}
	return n
}

// Withheld returns the bytes that the last Retain did not give up though they
// seemed old enough, since the clock had jumped.
func (l *Log) Withheld() int64 { return l.withheld }

// RollIdle rolls the active segment once its first batch is too old for it, or
// once all of it is old enough for retention, so that it does not stay only
// because nothing more is written.
func (l *Log) RollIdle(now mem.Now) (rolled bool, err error) {
	if l.broken != nil || l.tail.Size() == 0 {
		return false, l.broken
	}
	last := piece{last: l.tail.MaxAppend(), aged: l.active.aged}.age(now.Wall)
	stale := l.o.RetentionAge > 0 && last != math.MinInt64 && now.Wall-last >= l.o.RetentionAge.Milliseconds()
	if !stale && !tooOld(l.active.begunBy.clamp(l.tail.FirstAppend(), now.Wall), now.Wall, l.o.SegmentAge) {
		return false, nil
	}
	if err := l.roll(); err != nil {
		return false, err
	}
	l.sealed[len(l.sealed)-1].aged = now.Wall
	return true, nil
}
