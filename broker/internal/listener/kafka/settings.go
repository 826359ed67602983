package kafka

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// nativeDocs holds the meanings of the native settings.
var nativeDocs = func() map[string]string {
	docs := map[string]string{}
	for _, s := range coord.TopicSettings() {
		docs[s.Key] = s.Doc
	}
	return docs
}()

// settingEntry describes a setting by its layers, each of which is a synonym.
func settingEntry(s *kafkaconfig.Setting, overrides, inherited, defaults []wire.Setting) protocol.ConfigEntry {
	var layers []protocol.ConfigSynonym
	if value, ok := s.In(overrides); ok {
		layers = append(layers, protocol.ConfigSynonym{Name: s.Name, Value: value, Source: sourceTopic})
	}
	if value, ok := s.In(inherited); ok {
		layers = append(layers, protocol.ConfigSynonym{Name: s.Broker, Value: value, Source: sourceCluster})
	}
	value, _ := s.In(defaults)
	layers = append(layers, protocol.ConfigSynonym{Name: cmp.Or(s.Broker, s.Name), Value: cmp.Or(value, s.Default), Source: sourceDefault})
	return protocol.ConfigEntry{Name: s.Name, Value: layers[0].Value, Source: layers[0].Source, Synonyms: layers, Type: int8(s.Type), Documentation: nativeDocs[s.Native]}
}

// defaultsWith returns the built-in settings with a min.insync.replicas, which depends on the replicas.
func defaultsWith(builtIn []wire.Setting, minISR int64) []wire.Setting {
	return append(kafkaconfig.Without(builtIn, kafkaconfig.MinISR), wire.Setting{Key: kafkaconfig.MinISR, Value: fmt.Sprint(minISR)})
}

// topicConfigs lists Kafka's settings of t, and the native ones among keys. Tools that
// copy a topic set or reset all that is listed, and Kafka would refuse the native ones.
func topicConfigs(t *coord.Topic, keys []string) (entries []protocol.ConfigEntry) {
	overrides, defaults := t.Overrides(), defaultsWith(t.BuiltInSettings(), t.Config.MinISR)
	for i := range kafkaconfig.All {
		s := &kafkaconfig.All[i]
		if e := settingEntry(s, overrides, t.Inherited(), defaults); !s.Retired || e.Source == sourceTopic {
			entries = append(entries, e)
		}
	}
	for _, s := range t.Config.Settings() {
		if slices.Contains(keys, s.Key) && kafkaconfig.Named(s.Key) == nil {
			e := protocol.ConfigEntry{Name: s.Key, Value: s.Value, Source: sourceDefault, Type: int8(kafkaconfig.String), Documentation: nativeDocs[s.Key]}
			if slices.Contains(overrides, s) {
				e.Source = sourceTopic
			}
			entries = append(entries, e)
		}
	}
	return entries
}

func (h *configHandler) alterTopicConfigs(name string, a alteration) error {
	t, err := h.currentTopic(name)
	if err != nil {
		return err
	}
	set, unset, err := a.plan(topicConfigs(t, nil), sourceTopic)
	if err != nil {
		return err
	}
	req := &wire.AlterTopicRequest{Request: h.newID(), Action: wire.TopicConfigure, Name: name}
	req.Unset, req.ValidateOnly = keysToUnset(t, unset), a.validateOnly
	if req.Set, err = h.topics.topicSettings(set); err != nil || len(req.Set)+len(req.Unset) == 0 {
		return err
	}
	return h.change(req)
}

// keysToUnset returns the stored keys that deleting the named settings removes. MirrorMaker
// regularly deletes all that its source has not set, so that must neither fail nor write.
func keysToUnset(t *coord.Topic, names []string) (keys []string) {
	for _, kv := range t.Overrides() {
		s := kafkaconfig.For(kv.Key)
		if s != nil && slices.Contains(names, s.Name) && !(s.Name == kafkaconfig.RemoteStorage && t.Config.Tiered) {
			keys = append(keys, kv.Key)
		}
	}
	for _, name := range names {
		if key := coord.CanonicalSettings([]wire.Setting{{Key: name}})[0].Key; kafkaconfig.Named(name) == nil && nativeDocs[key] != "" {
			keys = append(keys, key)
		}
	}
	return keys
}
