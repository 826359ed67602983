package coord

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// OverridesTable holds the settings that users have set on a mirror's copy, as keys
// "topic id/setting".
const OverridesTable = "mirror.overrides"

// These settings decide which records a topic keeps and accepts, so every mirror's
// copy follows their changes at the source. It follows most others too.
var followedSettings = []string{
	keyBacklogBytes, keyBacklogGroups, KeyBacklogQueues, keyBacklogStrict,
	"cleanup.policy", "compaction.lag", KeyHold, KeyHoldUntil, "max.batch.bytes",
	"retention.age", "retention.bytes", "segment.bytes", "time.type", "tombstone.retention",
}

func overrideKey(topic wire.TopicID, setting string) string {
	return fmt.Sprintf("%d/%s", topic, setting)
}

// holdRelease, in place of a setting in OverridesTable, says that a user has released the open hold of a copy.
// The mirror removes the item once it has compared the copy with its source.
const holdRelease = "hold.release"

func overridden(i *Image, topic wire.TopicID, setting string) bool {
	_, ok := i.Get(OverridesTable, overrideKey(topic, setting))
	return ok
}

// FollowsSource reports whether a mirror of any source is to copy the changes of a setting.
func (i *Image) FollowsSource(topic wire.TopicID, setting string) bool {
	return !overridden(i, topic, setting) && slices.Contains(followedSettings, setting)
}

// noteOverrides records which settings c sets or unsets, and returns what
// is left to alter. A command without a request id is the mirror's own.
func (c AlterTopic) noteOverrides(d *decision, t *Topic) (AlterTopic, error) {
	mirrored, unset := t.Config.Mirror == MirrorTarget, c.Unset
	c.Unset = nil
	byUser := c.Request != wire.UUID{}
	for _, given := range changedKeys(CanonicalSettings(c.Set), unset) {
		key := kafkaconfig.NativeKey(given)
		copied := key != keyMinISR && key != KeyMinRacks
		if mirrored && !byUser && copied && overridden(d.image, t.ID, key) {
			return c, wire.Errorf(wire.CodeConflict, "%s was set on the copy of %s", key, t.Name)
		}
	}
	for _, given := range unset {
		key := kafkaconfig.NativeKey(canonicalKey(given))
		if overridden(d.image, t.ID, key) {
			d.emit(itemSet{Op{Table: OverridesTable, Key: overrideKey(t.ID, key), Delete: true}})
		}
		if mirrored && byUser && key == KeyHold && t.Config.Hold {
			d.emit(itemSet{Op{Table: OverridesTable, Key: overrideKey(t.ID, holdRelease)}})
		}
		// A copy keeps the value until the mirror replaces it: the default
		// retention could delete records in between.
		if !mirrored || !byUser || !slices.Contains(followedSettings, key) {
			c.Unset = append(c.Unset, given)
		}
	}
	// Of two dates the later applies, and a user can only repeat the queues.
	for _, s := range withoutSetting(withoutSetting(CanonicalSettings(c.Set), KeyHoldUntil), KeyBacklogQueues) {
		if mirrored && byUser {
			if err := d.put(Op{Table: OverridesTable, Key: overrideKey(t.ID, kafkaconfig.NativeKey(s.Key))}); err != nil {
				return c, err
			}
		}
	}
	return c, nil
}

// keepProtections makes overrides of the protections of a topic that becomes a copy, since its new source may never have heard of them.
func (d *decision) keepProtections(t *Topic) {
	keep := func(key string, set bool) {
		if set {
			d.emit(itemSet{Op{Table: OverridesTable, Key: overrideKey(t.ID, key)}})
		}
	}
	keep("audit", t.Config.Audit != 0)
	keep("audit.flush", t.Config.Audit != 0 && !t.Config.AuditAhead)
	keep(KeyHold, t.Config.Hold)
	keep("protected", t.Config.Protected)
	keep("trash.period", t.Config.TrashPeriod > 0)
}
