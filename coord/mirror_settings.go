package coord

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// OverridesTable holds the followed settings that users have set on a mirror's
// copy, as keys "topic id/setting".
const OverridesTable = "mirror.overrides"

// These settings decide which records a topic keeps and accepts, so a mirror's
// copy follows their changes at the source.
var followedSettings = []string{"cleanup.policy", "compaction.lag", "max.batch.bytes", "retention.age", "retention.bytes", "segment.bytes", "time.type", "tombstone.retention"}

func overrideKey(topic wire.TopicID, setting string) string {
	return fmt.Sprintf("%d/%s", topic, setting)
}

// FollowsSource reports whether a mirror is to copy the changes of a setting.
func (i *Image) FollowsSource(topic wire.TopicID, setting string) bool {
	_, overridden := i.Get(OverridesTable, overrideKey(topic, setting))
	return !overridden && slices.Contains(followedSettings, setting)
}

// noteOverrides records which followed settings c sets or unsets, and returns what
// is left to alter. A command without a request id is the mirror's own.
func (c AlterTopic) noteOverrides(d *decision, t *Topic) (AlterTopic, error) {
	mirrored, unset := t.Config.Mirror == MirrorTarget, c.Unset
	c.Unset = nil
	for _, given := range unset {
		key := kafkaconfig.NativeKey(canonicalKey(given))
		followed := slices.Contains(followedSettings, key)
		if followed && !d.image.FollowsSource(t.ID, key) {
			d.emit(itemSet{Op{Table: OverridesTable, Key: overrideKey(t.ID, key), Delete: true}})
		}
		// A copy keeps the value until the mirror replaces it: the default
		// retention could delete records in between.
		if !followed || !mirrored {
			c.Unset = append(c.Unset, given)
		}
	}
	for _, s := range CanonicalSettings(c.Set) {
		s.Key = kafkaconfig.NativeKey(s.Key)
		switch {
		case !mirrored || !slices.Contains(followedSettings, s.Key):
		case c.Request != wire.UUID{}:
			if err := d.put(Op{Table: OverridesTable, Key: overrideKey(t.ID, s.Key)}); err != nil {
				return c, err
			}
		case !d.image.FollowsSource(t.ID, s.Key):
			return c, wire.Errorf(wire.CodeConflict, "%s was set on the copy of %s", s.Key, t.Name)
		}
	}
	return c, nil
}
