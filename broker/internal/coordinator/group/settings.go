package group

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// SettingsTable holds Settings in the metadata, by group name. As in Kafka they are
// independent of the group: they may precede it, and they outlast it.
const SettingsTable = "group.settings"

// The names of the settings for the consumer protocol.
const (
	SessionSetting  = "consumer.session.timeout.ms"
	IntervalSetting = "consumer.heartbeat.interval.ms"
)

const (
	minHeartbeatInterval = 100 * time.Millisecond
	maxSettingBytes      = 512
)

// Settings are what has been set for a group.
type Settings struct {
	Session, Interval time.Duration     // of members that use the consumer protocol; 0: not set
	share             map[string]string // replaced, never changed
	version           int64             // of the stored item
	level             coord.Level       // of the cluster
}

// SettingsOf returns what is stored for a group, with the defaults of the image's feature level.
func SettingsOf(image *coord.Image, group string) Settings {
	s := Settings{version: coord.Absent}
	if item, ok := image.Get(SettingsTable, group); ok {
		s = DecodeSettings(item)
	}
	s.level = image.Level()
	return s
}

// DecodeSettings reads an item of SettingsTable: two times in milliseconds, and
// the names and values of share settings.
func DecodeSettings(item coord.Item) Settings {
	r := wire.NewReader(item.Value)
	s := Settings{Session: millis(r.U32()), Interval: millis(r.U32()), version: item.Version, level: coord.MaxLevel}
	for r.Left() > 0 && r.Err() == nil {
		if s.share == nil {
			s.share = map[string]string{}
		}
		name := r.String()
		s.share[name] = r.String()
	}
	return s
}

// Effective fills in Kafka's defaults for the consumer protocol.
func (s Settings) Effective() Settings {
	s.Session, s.Interval = cmp.Or(s.Session, 45*time.Second), cmp.Or(s.Interval, 5*time.Second)
	return s
}

// Share returns the settings in force for a share group.
func (s Settings) Share() (share ShareSettings) {
	for _, row := range shareSettings {
		if value, set := s.share[row.name]; !set || row.parse(&share, value) != nil { // a mirror may bring any value
			_ = row.parse(&share, s.defaultOf(row))
		}
	}
	_, share.ResetGiven = s.share[resetSetting]
	return share
}

// A Setting is one value in force.
type Setting struct {
	Name, Value string
	Kind        kafkaconfig.Type
	Own         bool // it is not the default
}

// Shown returns the value as a description of a change has it.
func (s Setting) Shown() string {
	if !s.Own {
		return "(default)"
	}
	return s.Value
}

// List returns every setting, in order of name.
func (s Settings) List() []Setting {
	e := s.Effective()
	all := []Setting{
		{IntervalSetting, fmt.Sprint(e.Interval.Milliseconds()), kafkaconfig.Int, s.Interval != 0},
		{SessionSetting, fmt.Sprint(e.Session.Milliseconds()), kafkaconfig.Int, s.Session != 0},
	}
	for _, row := range shareSettings {
		value, own := s.share[row.name]
		all = append(all, Setting{row.name, cmp.Or(value, s.defaultOf(row)), row.kind, own})
	}
	return all
}

// Report is List for a response.
func (s Settings) Report() (all []manageapi.GroupSetting) {
	for _, setting := range s.List() {
		all = append(all, manageapi.GroupSetting{Name: setting.Name, Value: setting.Value, Own: setting.Own})
	}
	return all
}

// Set changes one setting; a nil value resets it.
func (s *Settings) Set(name string, value *string) error {
	var err error
	switch i := slices.IndexFunc(shareSettings, func(row shareSetting) bool { return row.name == name }); {
	case name == SessionSetting:
		err = setTiming(&s.Session, value, minSessionTimeout)
	case name == IntervalSetting:
		err = setTiming(&s.Interval, value, minHeartbeatInterval)
	case i >= 0:
		err = s.setShare(shareSettings[i], value)
	default:
		var names []string
		for _, known := range s.List() {
			names = append(names, known.Name)
		}
		return wire.Errorf(wire.CodeInvalidSetting, "unknown group setting %.60q; there are %s", name, strings.Join(names, ", "))
	}
	if err != nil {
		return wire.Errorf(wire.CodeInvalidSetting, "%s=%.40q: %v", name, *value, err)
	}
	return nil
}

func setTiming(field *time.Duration, value *string, least time.Duration) error {
	var d time.Duration
	if value != nil {
		if err := parseMillis(&d, strings.TrimSpace(*value), least, maxSessionTimeout); err != nil {
			return err
		}
	}
	*field = d
	return nil
}

func (s *Settings) setShare(row shareSetting, value *string) error {
	share := map[string]string{}
	maps.Copy(share, s.share)
	delete(share, row.name)
	if value != nil {
		text := strings.TrimSpace(*value)
		if len(text) > maxSettingBytes {
			return fmt.Errorf("want at most %d bytes", maxSettingBytes)
		}
		var parsed ShareSettings
		err := row.parse(&parsed, text)
		if err == nil && row.name == backoffSetting {
			text, err = plainBackoff(text, parsed.Backoff)
		}
		if err != nil {
			return err
		}
		share[row.name] = text
	}
	s.share = share
	return nil
}

// Alter is Set for several settings, each of which may be named once.
func (s *Settings) Alter(set []manageapi.GroupSetting, unset []string) (err error) {
	named := map[string]bool{}
	change := func(name string, value *string) {
		if err == nil && named[name] {
			err = wire.Errorf(wire.CodeInvalidSetting, "%.60q is given twice", name)
		}
		if err == nil {
			named[name], err = true, s.Set(name, value)
		}
	}
	for _, setting := range set {
		change(setting.Name, &setting.Value)
	}
	for _, name := range unset {
		change(name, nil)
	}
	return err
}

// Diff yields the settings that differ from old, before and after.
func (s Settings) Diff(old Settings) iter.Seq2[Setting, Setting] {
	return func(yield func(from, to Setting) bool) {
		before := old.List()
		for i, after := range s.List() {
			if after != before[i] && (after.Own || before[i].Own) && !yield(before[i], after) {
				return
			}
		}
	}
}

// DescribeChange lists, for the audit trail, what an operation on SettingsTable changes.
func DescribeChange(image *coord.Image, op coord.Op) string {
	var changes []string
	for _, to := range DecodeSettings(coord.Item{Value: op.Value}).Diff(SettingsOf(image, op.Key)) {
		changes = append(changes, to.Name+"="+to.Shown())
	}
	return strings.Join(changes, " ")
}

// Change is Store that also checks the name of the group.
func (s Settings) Change(group string) (coord.Op, error) {
	op, err := s.Store(group)
	return op, cmp.Or(wire.CheckGroupName(group), err)
}

// Store returns the operation that stores s. It conflicts with any change since SettingsOf.
func (s Settings) Store(group string) (coord.Op, error) {
	const format = "%s (%v) must be less than %s (%v)"
	if e := s.Effective(); e.Interval >= e.Session {
		return coord.Op{}, wire.Errorf(wire.CodeInvalidSetting, format, IntervalSetting, e.Interval, SessionSetting, e.Session)
	}
	if e := s.Share(); e.Interval >= e.Session {
		return coord.Op{}, wire.Errorf(wire.CodeInvalidSetting, format, shareIntervalSetting, e.Interval, shareSessionSetting, e.Session)
	}
	if e := s.Share(); e.Strict && !e.DeadLetters {
		return coord.Op{}, wire.Errorf(wire.CodeInvalidSetting, "share.order=strict needs share.dead.letters=true, since a key waits behind its dead letter")
	}
	if s.Share().Filter != nil && s.level < feature.QueueFilters {
		return coord.Op{}, wire.Errorf(wire.CodeUnsupported, "feature level %d is required for %s; run `teralog cluster upgrade`", feature.QueueFilters, filterSetting)
	}
	op := coord.Op{Table: SettingsTable, Key: group, Expect: s.version, Delete: s.Session == 0 && s.Interval == 0 && len(s.share) == 0}
	if op.Delete {
		return op, nil
	}
	op.Value = wire.Append32(wire.Append32(nil, uint32(s.Session.Milliseconds())), uint32(s.Interval.Milliseconds()))
	for _, name := range slices.Sorted(maps.Keys(s.share)) {
		op.Value = appendStrings(op.Value, name, s.share[name])
	}
	return op, nil
}
