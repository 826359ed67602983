package dataplane

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// noTime is the time of a record that has none.
const noTime = -1

// CheckTimes applies a topic's time.max.ahead and time.max.behind to a verified batch. now
// is in Unix milliseconds. It reads the records through d only for time.max.behind.
func CheckTimes(b wire.Batch, c *coord.TopicConfig, now int64, d *wire.Decoder) error {
	if c.MaxTimeAhead > 0 && c.TimeType == coord.EventTime && b.MaxTime() > now+c.MaxTimeAhead.Milliseconds() {
		return wire.Errorf(wire.CodeInvalidBatch, "a record has time %d and the broker %d; the topic's time.max.ahead (message.timestamp.after.max.ms) is %s",
			b.MaxTime(), now, wire.FormatDuration(c.MaxTimeAhead))
	}
	if !ReadsTimes(c) {
		return nil
	}
	err := d.Open(b)
	for n := 0; n < b.Count() && err == nil; n++ {
		var r *wire.Record
		if r, err = d.Next(); err == nil && r.Time != noTime && r.Time < now-c.MaxTimeBehind.Milliseconds() {
			return wire.Errorf(wire.CodeInvalidBatch, "a record has time %d and the broker %d; the topic's time.max.behind (message.timestamp.before.max.ms) is %s",
				r.Time, now, wire.FormatDuration(c.MaxTimeBehind))
		}
	}
	return err
}

// ReadsTimes reports whether CheckTimes needs a decoder.
func ReadsTimes(c *coord.TopicConfig) bool {
	return c.MaxTimeBehind > 0 && c.TimeType == coord.EventTime
}
