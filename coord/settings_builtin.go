package coord

import (
	"slices"
	"time"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// The settings whose built-in default depends on the feature level, on the kind of topic or on
// another setting; see TopicSetting.Varies.
const (
	KeyFlush              = "flush"
	KeyMaxTimeAhead       = "time.max.ahead"
	keyRetentionAge       = "retention.age"
	keySegmentAge         = "segment.age"
	keyTombstoneRetention = "tombstone.retention"
)

var varyingKeys = []string{KeyFlush, KeyMaxTimeAhead, keyRetentionAge, keySegmentAge, keyTombstoneRetention}

// A settingSet has one bit for each of the varyingKeys.
type settingSet uint8

// setOf returns the empty set for a key that does not vary.
func setOf(key string) settingSet {
	if n := slices.Index(varyingKeys, key); n >= 0 {
		return 1 << n
	}
	return 0
}

func varying(s TopicSetting) TopicSetting {
	s.Varies = true
	return s
}

func withDefault(value string, s TopicSetting) TopicSetting {
	s.Default = value
	return s
}

// DefaultAt returns Default as it is at a feature level.
func (s TopicSetting) DefaultAt(level Level) string {
	if !s.Varies || level >= feature.SafeTopicDefaults {
		return s.Default
	}
	c := defaultConfig
	c.revertToLevel6()
	return s.format(&c)
}

// Unset lists the settings that vary and that no user has set.
func (c *TopicConfig) Unset() []string {
	return slices.DeleteFunc(slices.Clone(varyingKeys), c.Chosen)
}

// Chosen reports whether a user has set a setting that Varies, on the topic or in the cluster's defaults.
func (c *TopicConfig) Chosen(key string) bool { return c.chosen&setOf(key) != 0 }

// deriveUnset fills in the defaults that follow from other settings.
func (c *TopicConfig) deriveUnset() {
	c.RetentionWaits = !c.Chosen(keyRetentionAge)
	c.TombstonesWait = !c.Chosen(keyTombstoneRetention)
	// Retention deletes whole segments, so a record can outlive it by the age of its segment.
	if !c.Chosen(keySegmentAge) && c.Cleanup.Deletes() && c.RetentionAge > 0 {
		quarter := (c.RetentionAge / 4).Truncate(time.Second)
		c.SegmentAge = min(c.SegmentAge, max(quarter, time.Second))
	}
}

// revertToLevel6 gives the unset settings the defaults that brokers below feature.SafeTopicDefaults apply.
func (c *TopicConfig) revertToLevel6() {
	c.RetentionWaits, c.TombstonesWait = false, false
	if !c.Chosen(KeyFlush) && c.DelayTarget == "" {
		c.Flush = FlushAsync
	}
	if !c.Chosen(keySegmentAge) {
		c.SegmentAge = defaultConfig.SegmentAge
	}
	if !c.Chosen(KeyMaxTimeAhead) {
		c.MaxTimeAhead = 0
	}
}

// adjustUnset applies the defaults that depend on the topic and on its cluster's feature level.
func (t *Topic) adjustUnset() {
	if !t.safeDefaults {
		t.Config.revertToLevel6()
	}
	// These take records that another topic has accepted, with their times.
	relays := t.Internal() || wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name)
	if relays && !t.Config.Chosen(KeyMaxTimeAhead) {
		t.Config.MaxTimeAhead = 0
	}
}

// BuiltInSettings lists, for each setting, the value that t has if no user sets it.
func (t *Topic) BuiltInSettings() []wire.Setting {
	plain := Topic{ID: t.ID, Name: t.Name, Config: defaultConfig, safeDefaults: t.safeDefaults}
	plain.Config.RetentionAge, plain.Config.Cleanup = t.Config.RetentionAge, t.Config.Cleanup
	plain.Config.deriveUnset()
	plain.adjustUnset()
	plain.Config.RetentionAge, plain.Config.Cleanup = defaultConfig.RetentionAge, defaultConfig.Cleanup
	return plain.Config.Settings()
}

// BuiltInSettings lists the values of a topic without settings in a cluster without defaults.
func (i *Image) BuiltInSettings() []wire.Setting {
	t := Topic{ID: wire.FirstUserTopic, Config: defaultConfig, safeDefaults: i.level >= feature.SafeTopicDefaults}
	return t.BuiltInSettings()
}
