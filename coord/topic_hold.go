package coord

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A hold keeps every record of a topic. It is two settings, so it travels as they do. Brokers
// never compare hold.until with a clock: the hold lasts until the controller removes the setting.
const (
	KeyHold      = "hold"       // an open hold
	KeyHoldUntil = "hold.until" // a dated one
)

// holdsTable has, by topic id, when the controller first saw a dated hold: | time i64, ms |.
// The hold ages from then on, so a clock that jumps ahead does not end it.
const holdsTable = "topic.holds"

// maxHold catches a mistyped year, which could never be taken back.
const maxHold = 36500 * day

var holdSetting = toggle(KeyHold, "off", "on", func(c *TopicConfig) *bool { return &c.Hold },
	"keep every record until the hold is released; set by teralog topic hold")

var holdUntilSetting = TopicSetting{
	Key: KeyHoldUntil, Default: none, Bounds: "TIME, " + none,
	Doc:    "keep every record until this time, which can only be extended; set by teralog topic hold --until",
	parse:  parseHoldUntil,
	inside: func(*TopicConfig) bool { return true },
	format: formatHoldUntil,
}

// parseHoldUntil takes no relative times, since a stored value is parsed again at every start.
func parseHoldUntil(c *TopicConfig, s string) error {
	c.HoldUntil = 0
	if s == none {
		return nil
	}
	at, err := time.Parse(time.RFC3339, s)
	if err != nil {
		at, err = time.Parse(time.DateOnly, s)
	}
	if err != nil || at.Unix() <= 0 || at.UTC().Year() > 9998 {
		return fmt.Errorf("%.40q is not a time such as 2033-01-01 or 2033-01-01T00:00:00Z", s)
	}
	c.HoldUntil = at.Add(time.Second - 1).Truncate(time.Second).UnixMilli()
	return nil
}

func formatHoldUntil(c *TopicConfig) string {
	if c.HoldUntil == 0 {
		return none
	}
	return time.UnixMilli(c.HoldUntil).UTC().Format(time.RFC3339)
}

// Held reports whether the topic has an open or a dated hold.
func (c *TopicConfig) Held() bool { return c.Hold || c.HoldUntil != 0 }

// ExtendedBy reports whether a value of hold.until ends later than c's, and has not passed.
func (c *TopicConfig) ExtendedBy(holdUntil string, now mem.Now) bool {
	var other TopicConfig
	return parseHoldUntil(&other, holdUntil) == nil && other.HoldUntil > max(c.HoldUntil, now.Wall)
}

// CheckRemoval returns INVALID_REQUEST if a hold forbids removing records of t.
func (t *Topic) CheckRemoval() error {
	switch c := &t.Config; {
	case c.HoldUntil != 0:
		return invalid("topic %s is on hold until %s; none of its records can be removed", t.Name, formatHoldUntil(c))
	case c.Hold:
		return invalid("topic %[1]s is on hold; none of its records can be removed before `teralog topic hold %[1]s --release`", t.Name)
	}
	return nil
}

// checkHold returns why t cannot have its hold. oldUntil is its dated hold so far. A copy may
// take a date that has passed, but in a user's request that is a mistake.
func (t *Topic) checkHold(oldUntil int64, requested bool, now mem.Now) error {
	switch c := &t.Config; {
	case c.HoldUntil < oldUntil && !mem.Mutant("a dated hold can be shortened"):
		return wire.Errorf(wire.CodeInvalidSetting, "topic %s is on hold until %s; a dated hold can only be extended",
			t.Name, formatHoldUntil(&TopicConfig{HoldUntil: oldUntil}))
	case c.Held() && c.DelayTarget != "":
		return wire.Errorf(wire.CodeInvalidSetting, "a topic with delay.target passes its records on, so it cannot be on hold; hold %s", c.DelayTarget)
	case c.HoldUntil == oldUntil || !requested:
	case c.HoldUntil <= now.Wall:
		return wire.Errorf(wire.CodeInvalidSetting, "hold.until=%s has passed", formatHoldUntil(c))
	case c.HoldUntil > now.Wall+maxHold.Milliseconds():
		return wire.Errorf(wire.CodeInvalidSetting, "hold.until=%s is more than 100 years ahead", formatHoldUntil(c))
	}
	return nil
}

// releaseByUnset turns a user's hold=off into the removal of that setting. On a mirror's copy,
// a value of its own would keep out the holds of the source.
func (c AlterTopic) releaseByUnset() AlterTopic {
	set := CanonicalSettings(c.Set)
	if at := slices.Index(set, wire.Setting{Key: KeyHold, Value: "off"}); at >= 0 && c.Request != (wire.UUID{}) {
		c.Set, c.Unset = slices.Delete(set, at, at+1), append(slices.Clip(c.Unset), KeyHold)
	}
	return c
}

// startHold notes the start of a user's new dated hold, if t has one. Left to tendHold, a clock
// that jumps before the next pass would end it.
func (d *decision) startHold(t *Topic) error {
	if t.Config.HoldUntil == 0 {
		return nil
	}
	return d.put(Op{Table: holdsTable, Key: fmt.Sprint(t.ID), Value: wire.Append64(nil, d.now.Wall)})
}

// tendHold notes the start of a dated hold, or ends one that is due. It reports whether it did either.
func (u *upkeep) tendHold(d *decision, t *Topic) bool {
	if t.Config.HoldUntil == 0 || t.Config.Mirror == MirrorRestoring {
		return false
	}
	op := Op{Table: holdsTable, Key: fmt.Sprint(t.ID)}
	item, noted := d.image.Get(op.Table, op.Key)
	if !noted {
		op.Value = wire.Append64(nil, d.now.Wall)
		return d.put(op) == nil
	}
	since := wire.NewReader(item.Value).I64()
	left := t.Config.HoldUntil - since - d.now.Age(since)
	if left > 0 {
		u.next = min(u.next, d.now.Mono+time.Duration(min(left, idleUpkeepInterval.Milliseconds()))*time.Millisecond)
		return false
	}
	ended := *t
	ended.Config.HoldUntil, ended.Settings = 0, withoutSetting(t.Settings, KeyHoldUntil)
	d.emit(alteration(&ended, t.PurgeAt))
	op.Delete = true
	d.emit(itemSet{op})
	return true
}
