package reconcile

import (
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// selectKafkaTopics returns the topics that match or are linked, without those already
// promoted. While some are being promoted, it returns only those.
func selectKafkaTopics(image *coord.Image, rec meta.Record, all []wire.TopicMeta) []wire.TopicMeta {
	return slices.DeleteFunc(all, func(t wire.TopicMeta) bool {
		l, linked := meta.LinkOf(image, rec.Name, t.Name)
		return linked && l.Promoted() || !linked && !rec.MatchesTopic(t.Name) || !rec.Promotes(t.Name)
	})
}

// kafkaSettings returns those of a Kafka topic's settings that its copy takes.
func kafkaSettings(source []wire.Setting, tiered bool) (taken []wire.Setting) {
	for _, kv := range source {
		switch copied, _ := judgeSetting(kv, tiered); {
		case copied && kafkaconfig.NativeKey(kv.Key) == "tier":
			taken = append(taken, wire.Setting{Key: "tier", Value: "on"})
		case copied:
			taken = append(taken, kv)
		}
	}
	return taken
}

// kafkaChanges returns what gives a copy the wanted settings, except where a user has set its own.
func kafkaChanges(image *coord.Image, local *coord.Topic, wanted []wire.Setting) (set []wire.Setting, unset []string) {
	have := local.Settings
	for item := range image.Items(coord.OverridesTable, meta.TopicPrefix(local.ID)) {
		_, key := meta.SplitKey(item.Key)
		have, wanted = kafkaconfig.Without(have, key), kafkaconfig.Without(wanted, key)
	}
	for _, kv := range wanted {
		if !slices.Contains(have, kv) {
			set = append(set, kv)
		}
		have = kafkaconfig.Without(have, kv.Key)
	}
	for _, kv := range have {
		// The default of what every mirror follows could delete records, so that is only replaced,
		// unless chosenSettings has left it out.
		key := kafkaconfig.NativeKey(kv.Key)
		mayRevert := image.Level() >= feature.SafeTopicDefaults && local.Config.Chosen(key)
		if kafkaconfig.Stored(kv.Key) != nil && (mayRevert || !image.FollowsSource(local.ID, key)) {
			unset = append(unset, kv.Key)
		}
	}
	return set, unset
}

// judgeSetting decides whether a setting is copied, and says how its meaning differs here, if it does.
func judgeSetting(kv wire.Setting, tiered bool) (copied bool, difference string) {
	s := kafkaconfig.Stored(kv.Key)
	native, err := kafkaconfig.Translate([]wire.Setting{kv})
	switch {
	case s == nil:
		return false, "not copied: Teralog has no such setting"
	case err != nil:
		return false, "not copied: " + err.Error()
	case s.Name == kafkaconfig.MinISR || strings.HasSuffix(s.Name, ".throttled.replicas"):
		return false, "not copied: replication follows this cluster's settings"
	case s.Name == kafkaconfig.RemoteStorage && !strings.EqualFold(kv.Value, "true"):
		return false, ""
	case !tiered && (s.Name == kafkaconfig.RemoteStorage || strings.HasPrefix(s.Name, "local.")):
		return false, "not copied: this cluster has no object store, so all records go to its disks"
	case s.Native == "" && len(native) > 0:
		return true, "becomes " + native[0].Key + "=" + native[0].Value
	case s.Native == "" && kv.Value != s.Default:
		return true, "kept, but it has no effect"
	}
	if inForce, ok := s.In(native); ok && inForce != kv.Value && s.Name != kafkaconfig.CleanupPolicy {
		return true, "takes effect as " + inForce
	}
	if kv.Value == "-1" {
		return true, ""
	}
	return true, retentionDifferences[s.Name]
}

var retentionDifferences = map[string]string{
	"retention.ms":    "counts from the append here, not from the timestamp; after the promotion, copied records may stay up to that much longer",
	"retention.bytes": "a batch takes 35 bytes more here, so the copy may delete records earlier than Kafka",
}
