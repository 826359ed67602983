package reconcile

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/wire"
)

// flushBounds say how much of a partition a power cut can take. The zero value is nothing.
type flushBounds struct {
	bytes int64
	age   time.Duration
}

// flushBoundsOf takes a source topic's settings.
func flushBoundsOf(settings []wire.Setting) (b flushBounds) {
	for _, s := range settings {
		switch {
		case s.Key == "flush" && s.Value == "sync":
			return flushBounds{}
		case s.Key == "flush.bytes":
			size, _ := wire.ParseSize(s.Value)
			b.bytes = 2 * size // as much again arrives during the flush
		case s.Key == "flush.interval":
			interval, _ := wire.ParseDuration(s.Value)
			b.age = interval + checkpoint.FlushSlack
		}
	}
	return b
}

func (b flushBounds) allow(t tailSummary) bool {
	return !t.flushed && t.bytes <= b.bytes && t.lastSeen-t.first <= b.age.Milliseconds()
}

// cover reports whether a power cut can have taken the batches in [from, to). The copy's last cut shows
// for how long the source ran with them, unless that is much older than they are.
func (b flushBounds) cover(log verify.Log, from, to wire.Offset, cutTime int64) (bool, error) {
	tail := tailSummary{lastSeen: cutTime}
	err := log.Scan(from, to, func(batch wire.Batch) bool {
		tail.add(batch)
		return b.allow(tail)
	})
	return err == nil && b.allow(tail) && cutTime >= tail.first-checkpoint.FlushSlack.Milliseconds(), err
}

// A tailSummary describes the batches that a source has lost. Times are the source's, in Unix milliseconds.
type tailSummary struct {
	bytes    int64
	first    int64 // append time
	lastSeen int64 // when the source is last known to have run with them
	flushed  bool  // one is of a kind that is flushed before a mirror can read it
}

func (t *tailSummary) add(b wire.Batch) {
	producer, _, _ := b.Producer()
	t.flushed = t.flushed || b.Control() || producer == wire.ReleaseProducer
	t.bytes += int64(len(b))
	t.first, t.lastSeen = cmp.Or(t.first, b.AppendTime()), max(t.lastSeen, b.AppendTime())
}
