package coord

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// keyAliases maps other names of settings to ours, apart from those in kafkaconfig. Values
// of the names that end in ".ms" are in milliseconds.
var keyAliases = map[string]string{
	"retention":               "retention.age",
	"local.retention":         "local.retention.age",
	"replica.lag.time.max.ms": "replica.lag.time",
}

// valueAliases maps "key=value", in lower case and without spaces, to the value
// as we write it.
var valueAliases = map[string]string{
	"time.type=createtime":          "event",
	"time.type=logappendtime":       "append",
	"cleanup.policy=delete,compact": "compact,delete",
	"cleanup.policy=both":           "compact,delete",
	"local.retention.age=-2":        none,
	"local.retention.bytes=-2":      none,
}

// switchWords are the spellings of on, and those of off.
var switchWords = [][]string{{"on", "true", "yes", "enabled"}, {"off", "false", "no", "disabled"}}

// synonym returns the one of choices that means word, or "".
func synonym(word string, choices []string) string {
	for _, choice := range choices {
		both := func(words []string) bool { return slices.Contains(words, word) && slices.Contains(words, choice) }
		if choice == word || slices.ContainsFunc(switchWords, both) {
			return choice
		}
	}
	return ""
}

func trimItems(list string) string {
	items := strings.Split(list, ",")
	for i, item := range items {
		items[i] = strings.TrimSpace(item)
	}
	return strings.Join(items, ",")
}

func canonicalKey(key string) string {
	if s := kafkaconfig.Named(key); s != nil {
		return cmp.Or(s.Native, s.Key())
	}
	return cmp.Or(keyAliases[key], key)
}

// CanonicalSettings rewrites settings in the form in which they are stored,
// which every version of their feature level can read. It accepts Kafka's names,
// and -1 for no limit. What it does not understand it leaves for validation to
// report.
func CanonicalSettings(given []wire.Setting) []wire.Setting {
	settings := slices.Clone(given)
	for n, kv := range settings {
		key, value := strings.TrimSpace(kv.Key), strings.TrimSpace(kv.Value)
		s, kafka := findSetting(canonicalKey(key)), kafkaconfig.Named(key)
		if key == keyBacklogGroups {
			value = trimItems(value)
		}
		if s != nil && (len(kv.Value) <= maxSettingValue || key == keyBacklogGroups) {
			settings[n] = wire.Setting{Key: s.storedKey(), Value: s.canonical(value, strings.HasSuffix(key, ".ms"))}
		}
		// A name that only Kafka has takes every value that the Kafka listener would.
		if kafka != nil && (s == nil || s.Key != key && kafka.Check(value) == nil && !s.takes(settings[n].Value)) {
			settings[n] = wire.Setting{Key: kafka.Key(), Value: value}
		}
	}
	return settings
}

func (s *TopicSetting) takes(value string) bool {
	var c TopicConfig
	return s.parse(&c, value) == nil && s.inside(&c)
}

func (s *TopicSetting) canonical(value string, millis bool) string {
	word := strings.ToLower(strings.ReplaceAll(value, " ", ""))
	number, err := strconv.ParseInt(value, 10, 64)
	choice := synonym(word, strings.Split(s.Bounds, ", "))
	switch alias := valueAliases[s.Key+"="+word]; {
	case alias != "":
		return alias
	case s.optional && (word == none || err == nil && (number == -1 || number == math.MaxInt64)):
		return none
	case choice != "":
		return choice
	case millis && err == nil && 0 <= number && number <= int64(never/time.Millisecond):
		value = units.FormatDuration(time.Duration(number) * time.Millisecond)
	}
	var c TopicConfig
	if s.parse(&c, value) != nil {
		return value
	}
	return s.format(&c)
}

// acceptSettings validates the settings of a topic and returns them as they
// are stored. A setting above the feature level may only have its default, and
// is then left out.
func (i *Image) acceptSettings(given []wire.Setting, inherited ...wire.Setting) (TopicConfig, []wire.Setting, error) {
	config, settings, err := parseSettings(CanonicalSettings(given), inherited...)
	for _, kv := range settings {
		if s := findSetting(kv.Key); s != nil && s.Level > i.level {
			if kv.Value != s.DefaultAt(i.level) {
				return config, nil, i.Require(s.Level, "the setting "+s.Key)
			}
			settings = withoutSetting(settings, s.Key)
		}
	}
	return config, settings, err
}

// changedKeys returns the stored keys that a request names. set is canonical.
func changedKeys(set []wire.Setting, unset []string) (keys []string) {
	for _, key := range unset {
		keys = append(keys, canonicalKey(key))
	}
	for _, s := range set {
		keys = append(keys, canonicalKey(s.Key))
	}
	return keys
}

// withoutKeys returns the settings that a change of the keys leaves in place.
func withoutKeys(settings []wire.Setting, keys []string) ([]wire.Setting, error) {
	for _, key := range keys {
		if findSetting(key) == nil && kafkaconfig.Stored(key) == nil {
			return nil, unknownSetting(key)
		}
		settings = kafkaconfig.Without(settings, key)
	}
	return settings, nil
}

func hasSetting(settings []wire.Setting, key string) bool {
	return slices.ContainsFunc(settings, func(s wire.Setting) bool { return s.Key == key })
}

func withoutSetting(settings []wire.Setting, key string) []wire.Setting {
	return filter(settings, func(s wire.Setting) bool { return s.Key != key })
}

func withMinISR(settings []wire.Setting, minISR int64) []wire.Setting {
	return append(slices.Clip(withoutSetting(settings, keyMinISR)), wire.Setting{Key: keyMinISR, Value: formatWhole(minISR)})
}
