package group

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// SettingsTable holds Settings in the metadata, by group name. As in Kafka they are
// independent of the group: they may precede it, and they outlast it.
const SettingsTable = "group.settings"

// The names of the settings.
const (
	SessionSetting  = "consumer.session.timeout.ms"
	IntervalSetting = "consumer.heartbeat.interval.ms"
)

const minHeartbeatInterval = 100 * time.Millisecond

// Settings are the timings of a group's members that use the consumer protocol.
// A field is 0 unless it has been set.
type Settings struct {
	Session, Interval time.Duration
	version           int64 // of the stored item
}

// SettingsOf returns what is stored for a group.
func SettingsOf(image *coord.Image, group string) Settings {
	item, ok := image.Get(SettingsTable, group)
	if !ok {
		return Settings{version: coord.Absent}
	}
	r := wire.NewReader(item.Value)
	return Settings{millis(r.U32()), millis(r.U32()), item.Version}
}

// Effective fills in Kafka's defaults.
func (s Settings) Effective() Settings {
	s.Session, s.Interval = cmp.Or(s.Session, 45*time.Second), cmp.Or(s.Interval, 5*time.Second)
	return s
}

// Set changes one setting; a nil value resets it.
func (s *Settings) Set(name string, value *string) error {
	field, least := &s.Session, minSessionTimeout
	if name == IntervalSetting {
		field, least = &s.Interval, minHeartbeatInterval
	} else if name != SessionSetting {
		return wire.Errorf(wire.CodeInvalidSetting, "unknown group setting %.60q; there are %s and %s", name, SessionSetting, IntervalSetting)
	}
	if value == nil {
		*field = 0
		return nil
	}
	n, err := strconv.ParseUint(strings.TrimSpace(*value), 10, 32)
	d := millis(uint32(n))
	if err != nil || d < least || d > maxSessionTimeout {
		return wire.Errorf(wire.CodeInvalidSetting, "%s=%.20q: want %d to %d", name, *value, least.Milliseconds(), maxSessionTimeout.Milliseconds())
	}
	*field = d
	return nil
}

// Store returns the operation that stores s. It conflicts with any change since SettingsOf.
func (s Settings) Store(group string) (coord.Op, error) {
	if e := s.Effective(); e.Interval >= e.Session {
		return coord.Op{}, wire.Errorf(wire.CodeInvalidSetting, "%s (%v) must be less than %s (%v)", IntervalSetting, e.Interval, SessionSetting, e.Session)
	}
	op := coord.Op{Table: SettingsTable, Key: group, Expect: s.version, Delete: s.Session == 0 && s.Interval == 0}
	if !op.Delete {
		op.Value = wire.Append32(wire.Append32(nil, uint32(s.Session.Milliseconds())), uint32(s.Interval.Milliseconds()))
	}
	return op, nil
}
