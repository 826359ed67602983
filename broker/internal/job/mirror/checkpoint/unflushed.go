package checkpoint

import (
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/wire"
)

// FlushSlack allows for a slow flush in the source. By default a broker refuses writes once one takes half as long.
const FlushSlack = 10 * time.Second

// maxFlushStep is the most that the time between two cuts counts for, since the source may have been down.
const maxFlushStep = FlushSlack / 2

// A flushWait keeps a copy from being compacted in favour of records that a power loss may still take
// from the source. The mirror would then have to empty the copy, just when the source is in trouble.
type flushWait struct {
	flushed []wire.Offset // by partition, the source has flushed the records below
	next    []wire.Offset // replaces flushed once it is old enough; nil: nothing waits
	age     time.Duration // for how long the source has run with next
	seenAt  int64         // the previous now, in Unix milliseconds
	version int64         // of the mirror's record; under another, a rewind may have replaced the records of next
	rewinds int64         // the version of coord.RewindTable for which flushed holds
}

// lower takes the bounds of a cut of the source at now, and lowers them to what is flushed.
// It reports whether that holds any back, so that it must be called again as time passes.
func (w *flushWait) lower(bounds []fetch.Bound, version, now int64, flushInterval time.Duration) (waits bool) {
	if w.version != version {
		w.next, w.version = nil, version
	}
	w.age += time.Duration(min(max(now-w.seenAt, 0), maxFlushStep.Milliseconds())) * time.Millisecond
	w.seenAt = now
	if w.next != nil && w.age > flushInterval+FlushSlack {
		w.flushed, w.next = w.next, nil
	}
	settled := make([]wire.Offset, len(bounds))
	for n := range bounds {
		var flushed wire.Offset
		if n < len(w.flushed) {
			flushed = w.flushed[n]
		}
		settled[n] = bounds[n].Settled
		if settled[n] > flushed {
			bounds[n].Settled, waits = flushed, true
		}
	}
	if waits && w.next == nil {
		w.next, w.age = settled, 0
	}
	return waits
}
