package dataplane

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// noTime is the time of a record that has none.
const noTime = -1

// CheckTimeAhead applies a topic's time.max.ahead to the header of a verified batch. now is the
// cluster time in Unix milliseconds.
func (d *Plane) CheckTimeAhead(b wire.Batch, c *coord.TopicConfig, now int64) error {
	earliest := b.MaxTime() - c.MaxTimeAhead.Milliseconds() // at which the batch is acceptable
	if c.MaxTimeAhead == 0 || c.TimeType != coord.EventTime || b.MaxTime() <= now || earliest <= now {
		return nil
	}
	// The built-in limit is for producers' mistakes, and must not turn a broker's into an outage.
	if !c.Chosen(coord.KeyMaxTimeAhead) && d.LatestTime != nil && earliest <= d.LatestTime() {
		return nil
	}
	return wire.Errorf(wire.CodeInvalidBatch, "a record has time %d and the broker %d, in Unix milliseconds; the topic's time.max.ahead (message.timestamp.after.max.ms) is %s",
		b.MaxTime(), now, units.FormatDuration(c.MaxTimeAhead))
}

// CheckTimeBehind applies a topic's time.max.behind to a verified batch. now is in Unix
// milliseconds. It reads the records through d, if ReadsTimes.
func CheckTimeBehind(b wire.Batch, c *coord.TopicConfig, now int64, d *wire.Decoder) error {
	if !ReadsTimes(c) {
		return nil
	}
	err := d.Open(b)
	for n := 0; n < b.Count() && err == nil; n++ {
		var r *wire.Record
		if r, err = d.Next(); err == nil && r.Time != noTime && r.Time < now-c.MaxTimeBehind.Milliseconds() {
			return wire.Errorf(wire.CodeInvalidBatch, "a record has time %d and the broker %d; the topic's time.max.behind (message.timestamp.before.max.ms) is %s",
				r.Time, now, units.FormatDuration(c.MaxTimeBehind))
		}
	}
	return err
}

// ReadsTimes reports whether CheckTimeBehind needs a decoder.
func ReadsTimes(c *coord.TopicConfig) bool {
	return c.MaxTimeBehind > 0 && c.TimeType == coord.EventTime
}
