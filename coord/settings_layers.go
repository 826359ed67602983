package coord

import (
	"slices"
	"strconv"

	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// A topic's Config comes from three layers: the built-in defaults, the cluster's defaults,
// and its own settings. The last two may hold Kafka's settings; see package kafkaconfig.
//
// min.insync.replicas is the exception, because elections depend on each change of it.
// The value in force is always among the topic's own settings. Unless a user chose it, the
// controller keeps it at wantedMinISR.

const keyKafkaMinISR = kafkaconfig.Prefix + keyMinISR

// flatten returns the native settings that a topic's own, which are sorted, and the
// inherited ones amount to.
func flatten(own, inherited []wire.Setting) ([]wire.Setting, error) {
	inherited = kafkaconfig.Without(inherited, keyMinISR)
	for n, kv := range own {
		native := kafkaconfig.NativeKey(kv.Key)
		if n > 0 && own[n-1].Key == kv.Key || native != kv.Key && native != keyMinISR && hasSetting(own, native) {
			return nil, wire.Errorf(wire.CodeInvalidSetting, "%.60s is set twice", native)
		}
		if kv.Key == keyKafkaMinISR {
			if err := kafkaconfig.Stored(kv.Key).Check(kv.Value); err != nil {
				return nil, err
			}
		}
		inherited = kafkaconfig.Without(inherited, kv.Key)
	}
	return kafkaconfig.Translate(append(inherited, withoutSetting(own, keyKafkaMinISR)...))
}

// limitsBatchToSegment reports whether a batch limit above the segment size is lowered
// rather than refused. Kafka accepts that pair, and a default must suit every topic.
func limitsBatchToSegment(own, inherited []wire.Setting) bool {
	isSize := func(s wire.Setting) bool {
		key := kafkaconfig.NativeKey(s.Key)
		return key == "max.batch.bytes" || key == "segment.bytes"
	}
	return slices.ContainsFunc(inherited, isSize) ||
		slices.ContainsFunc(own, func(s wire.Setting) bool { return isSize(s) && findSetting(s.Key) == nil })
}

// Overrides returns the Settings that a user gave, without what the controller derived.
func (t *Topic) Overrides() []wire.Setting {
	if t.chosenMinISR {
		return t.Settings
	}
	return withoutSetting(t.Settings, keyMinISR)
}

// Inherited returns the cluster's defaults that apply to t where it has no override.
func (t *Topic) Inherited() []wire.Setting { return t.inherited }

// wantedMinISR returns min.insync.replicas for a topic without a chosen one. As in Kafka,
// a value above the replication factor means all replicas.
func wantedMinISR(own, inherited []wire.Setting, replication int) int64 {
	value, ok := "", false
	if at := slices.IndexFunc(own, func(s wire.Setting) bool { return s.Key == keyKafkaMinISR }); at >= 0 {
		value, ok = own[at].Value, true
	} else if len(inherited) > 0 {
		value, ok = kafkaconfig.Named(keyMinISR).In(inherited)
	}
	if !ok {
		return defaultMinISR(replication)
	}
	n, _ := strconv.Atoi(value) // flatten reports a bad value
	return int64(min(n, replication))
}

// dueMinISR returns the min.insync.replicas that t should have now. It rises only while
// that stops no writes.
func (t *Topic) dueMinISR() int64 {
	if t.chosenMinISR {
		return t.Config.MinISR
	}
	ceiling := wantedMinISR(t.Settings, t.inherited, MaxReplicas)
	if t.Config.MinISR >= ceiling {
		return ceiling
	}
	inSync := MaxReplicas
	for _, p := range t.States {
		if inSync = min(inSync, len(p.ISR)); len(p.Target) > 0 || int64(inSync) <= t.Config.MinISR {
			return t.Config.MinISR
		}
	}
	return max(t.Config.MinISR, wantedMinISR(t.Settings, t.inherited, inSync))
}

// pinned returns own with the overrides that keep config in force under other defaults.
func pinned(config TopicConfig, own, inherited []wire.Setting) []wire.Setting {
	unpinned, _, _ := readSettings(own, inherited...)
	for _, s := range topicSettings {
		if s.needsPin(&config, &unpinned) {
			own = append(kafkaconfig.Without(own, s.Key), wire.Setting{Key: s.storedKey(), Value: s.format(&config)})
		}
	}
	return own
}

// needsPin reports whether a topic that had config, and would get next, must have s as an override.
func (s *TopicSetting) needsPin(config, next *TopicConfig) bool {
	differs := s.format(config) != s.format(next)
	switch {
	case s.Key == KeyMirrorRole, s.Key == KeyMinRacks: // a default of the racks describes a cluster's sites
		return false
	case s.Key == KeyRepartition: // it protects no record, and a lower feature level could not store it
		return false
	case config.Chosen(s.Key):
		return differs || !next.Chosen(s.Key)
	case s.Key == KeyFlush:
		return differs && config.Flush == FlushSync
	case s.Key == keySegmentAge, s.Key == KeyMaxTimeAhead:
		return false
	}
	return differs
}
