package checkpoint

import (
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/wire"
)

// FlushSlack allows for a slow flush in the source. By default a broker refuses writes once one takes half as long.
const FlushSlack = 10 * time.Second

// A flushWait keeps a copy from being compacted in favour of records that a power loss may still take
// from the source. The mirror would then have to empty the copy, just when the source is in trouble.
type flushWait struct {
	flushed []wire.Offset // by partition, the source has flushed the records below
	next    []wire.Offset // replaces flushed once it is old enough; nil: nothing waits
	nextAt  int64         // in Unix milliseconds
	version int64         // of the mirror's record; under another, a rewind may have replaced the records of next
	rewinds int64         // the version of coord.RewindTable for which flushed holds
}

// lower takes the bounds of a cut of the source at now, and lowers them to what is flushed.
// It reports whether that holds any back, so that it must be called again as time passes.
func (w *flushWait) lower(bounds []fetch.Bound, version, now int64, flushInterval time.Duration) (waits bool) {
	if w.version != version {
		w.next, w.version = nil, version
	}
	if w.next != nil && now-w.nextAt > (flushInterval+FlushSlack).Milliseconds() {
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
		w.next, w.nextAt = settled, now
	}
	return waits
}
