package coord

import (
	"time"

	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// KeyDedupHeader is the topic setting that names the header with a record's id.
const KeyDedupHeader = "dedup.header"

var dedupSettings = []TopicSetting{
	optionalName(KeyDedupHeader, validHeaderName, func(c *TopicConfig) *string { return &c.DedupHeader },
		"the header with a record's id; a record with the id, key and value of one within dedup.window is acknowledged and not stored again"),
	duration("dedup.window", "1h", time.Second, 30*day, func(c *TopicConfig) *time.Duration { return &c.DedupWindow },
		"with dedup.header, for how long after its append a record's repeats are recognized"),
}

// checkDedup refuses the settings under which the log could lose an original within the window.
func (c *TopicConfig) checkDedup() error {
	refuse := func(format string, args ...any) error { return wire.Errorf(wire.CodeInvalidSetting, format, args...) }
	window := units.FormatDuration(c.DedupWindow)
	switch {
	case c.DedupHeader == "":
	case c.Cleanup.Compacts() || c.DelayTarget != "":
		return refuse("a topic with dedup.header cannot be compacted or have a delay.target")
	case c.RetentionAge > 0 && c.RetentionAge < c.DedupWindow:
		return refuse("dedup.window=%s is beyond retention.age=%s", window, units.FormatDuration(c.RetentionAge))
	case c.Tiered && c.LocalRetentionAge > 0 && c.LocalRetentionAge < c.DedupWindow:
		return refuse("dedup.window=%s is beyond local.retention.age=%s", window, units.FormatDuration(c.LocalRetentionAge))
	case c.RetentionBytes > 0:
		return refuse("a topic with dedup.header needs retention.bytes=none, since a limit of size could delete records within dedup.window")
	}
	return nil
}

// checkDedupName refuses dedup.header where a record that returns must be stored again.
func (t *Topic) checkDedupName() error {
	if t.Config.DedupHeader != "" && (wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name)) {
		return wire.Errorf(wire.CodeInvalidSetting, "retry and dead-letter topics take no dedup.header, since a record may fail more than once")
	}
	return nil
}
