package kafka

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Where a value comes from.
const (
	sourceTopic   = 1
	sourceBroker  = 4
	sourceDefault = 5
)

const maxLong = "9223372036854775807"

// fixedSettings are Kafka's topic settings that have one value here.
var fixedSettings = map[string]string{
	"compression.type":                    "producer",
	"flush.messages":                      maxLong,
	"message.timestamp.after.max.ms":      maxLong,
	"message.timestamp.before.max.ms":     maxLong,
	"message.timestamp.difference.max.ms": maxLong,
	"unclean.leader.election.enable":      "false",
}

// ignoredSettings tune Kafka's implementation, and have no effect here.
var ignoredSettings = []string{
	"compression.gzip.level", "compression.lz4.level", "compression.zstd.level", "file.delete.delay.ms",
	"message.downconversion.enable", "message.format.version", "preallocate", "segment.index.bytes", "segment.jitter.ms",
}

// stored reports whether a setting is passed on to the controller.
func stored(name string) bool {
	return fixedSettings[name] == "" && !slices.Contains(ignoredSettings, name)
}

// nativeSettings returns the settings for the controller, which knows Kafka's
// names for those it has and refuses others by name.
func nativeSettings(configs []protocol.Config) (settings []wire.Setting, err error) {
	for _, c := range configs {
		switch fixed := fixedSettings[c.Name]; {
		case c.Value == nil:
			return nil, errorf(protocol.InvalidConfig, "%.60q has no value", c.Name)
		case stored(c.Name):
			settings = append(settings, wire.Setting{Key: c.Name, Value: *c.Value})
		case fixed != "" && !strings.EqualFold(*c.Value, fixed):
			return nil, errorf(protocol.InvalidConfig, "Teralog supports only %s=%s", c.Name, fixed)
		}
	}
	return settings, nil
}

func nativeKey(name string) string {
	return coord.CanonicalSettings([]wire.Setting{{Key: name}})[0].Key
}

// kafkaValues returns the settings that Kafka names or writes differently.
func kafkaValues(c *coord.TopicConfig) map[string]any {
	return map[string]any{
		"delete.retention.ms":       c.TombstoneRetention.Milliseconds(),
		"flush.ms":                  c.FlushInterval.Milliseconds(),
		"index.interval.bytes":      c.IndexInterval,
		"local.retention.bytes":     cmp.Or(c.LocalRetentionBytes, -2),
		"local.retention.ms":        cmp.Or(c.LocalRetentionAge.Milliseconds(), -2),
		"max.compaction.lag.ms":     cmp.Or(c.MaxCompactionLag.Milliseconds(), math.MaxInt64),
		"max.message.bytes":         c.MaxBatchBytes,
		"message.timestamp.type":    [...]string{coord.EventTime: "CreateTime", coord.AppendTime: "LogAppendTime"}[c.TimeType],
		"min.cleanable.dirty.ratio": c.DirtyRatio,
		"min.compaction.lag.ms":     c.CompactionLag.Milliseconds(),
		"remote.storage.enable":     c.Tiered,
		"retention.bytes":           cmp.Or(c.RetentionBytes, -1),
		"retention.ms":              cmp.Or(c.RetentionAge.Milliseconds(), -1),
		"segment.bytes":             c.SegmentBytes,
		"segment.ms":                c.SegmentAge.Milliseconds(),
	}
}

// topicConfigs lists every setting of t by name, in Kafka's form where it has one.
func topicConfigs(t *coord.Topic) (entries []protocol.ConfigEntry) {
	shown := map[string]wire.Setting{} // by native key
	for _, s := range t.Config.Settings() {
		shown[s.Key] = s
	}
	for name, value := range kafkaValues(&t.Config) {
		shown[nativeKey(name)] = wire.Setting{Key: name, Value: fmt.Sprint(value)}
	}
	for _, known := range coord.TopicSettings() {
		s, ok := shown[known.Key]
		if !ok {
			s = wire.Setting{Key: known.Key, Value: known.Default}
		}
		e := protocol.ConfigEntry{Name: s.Key, Value: s.Value, Source: sourceDefault, Documentation: known.Doc}
		if hasKey(t.Settings, known.Key) {
			e.Source = sourceTopic
		}
		entries = append(entries, e)
	}
	for name, value := range fixedSettings {
		entries = append(entries, protocol.ConfigEntry{Name: name, Value: value, Source: sourceDefault})
	}
	slices.SortFunc(entries, func(a, b protocol.ConfigEntry) int { return strings.Compare(a.Name, b.Name) })
	return entries
}

func hasKey(settings []wire.Setting, key string) bool {
	return slices.ContainsFunc(settings, func(s wire.Setting) bool { return s.Key == key })
}
