package coord

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// defaultsTable holds the cluster's defaults for topic settings.
const defaultsTable = "topic.defaults"

// These can have a default, besides the settings that have one in Kafka.
var nativeDefaults = []string{"cache.bytes", KeyRepartition, KeyFlush, "flush.bytes", KeyMinRacks, "producer.retention", "protected", "replica.lag.records", "replica.lag.time", "trash.period", "validate"}

// TopicDefaults returns the cluster's defaults for topic settings, ascending by key.
func (i *Image) TopicDefaults() (all []wire.Setting) {
	for item := range i.Items(defaultsTable, "") {
		all = append(all, wire.Setting{Key: item.Key, Value: string(item.Value)})
	}
	return all
}

// inherits reports whether the defaults apply to t with these settings. They could delete
// records that a coordinator, a handler or a mirror must keep.
func (t *Topic) inherits(settings []wire.Setting) bool {
	return !t.Internal() && !wire.IsRetryTopic(t.Name) && !wire.IsDeadLetterTopic(t.Name) &&
		!slices.Contains(settings, wire.Setting{Key: KeyMirrorRole, Value: "target"})
}

func (i *Image) defaultsFor(t *Topic, settings []wire.Setting) []wire.Setting {
	return t.applicable(i.defaults, settings)
}

// applicable returns the defaults that apply to t with these settings. min.insync.racks applies
// to every topic, or a record could outlive its offset, its transaction or its retry.
func (t *Topic) applicable(defaults, settings []wire.Setting) []wire.Setting {
	if t.inherits(settings) {
		return defaults
	}
	at := slices.IndexFunc(defaults, func(s wire.Setting) bool { return s.Key == KeyMinRacks })
	if at < 0 || mem.Mutant("internal topics ignore racks") {
		return nil
	}
	return slices.Clip(defaults[at : at+1])
}

// AlterDefaults changes the cluster's defaults for topic settings. They apply at once to
// every topic without a value of its own.
type AlterDefaults struct {
	Request      wire.UUID // as in CreateTopic
	Set          []wire.Setting
	Unset        []string
	ValidateOnly bool
}

func (c AlterDefaults) requestID() wire.UUID { return c.Request }

func (c AlterDefaults) decide(d *decision) error {
	set := CanonicalSettings(c.Set)
	kept, err := withoutKeys(d.image.defaults, changedKeys(set, c.Unset))
	if err != nil {
		return err
	}
	for _, kv := range set {
		if kv.Key == KeyRepartition {
			if err := d.image.Require(feature.SafeTopicDefaults, "the setting "+kv.Key); err != nil {
				return err
			}
		}
		if s := kafkaconfig.For(kv.Key); (s == nil || s.Broker == "") && !slices.Contains(nativeDefaults, kv.Key) {
			return wire.Errorf(wire.CodeInvalidSetting, "%s has no cluster default; set it on each topic", kv.Key)
		}
	}
	config, defaults, err := parseSettings(slices.Concat(kept, set))
	if err == nil && hasSetting(set, KeyMinRacks) {
		err = d.image.checkDefaultMinRacks(config.MinRacks)
	}
	if err != nil {
		return err
	}
	for t := range d.image.AllTopics() {
		if _, _, err := parseSettings(t.Settings, defaults...); err != nil && t.inherits(t.Settings) {
			return wire.Errorf(wire.CodeInvalidSetting, "the defaults do not suit topic %s: %v", t.Name, err)
		}
	}
	if slices.Equal(defaults, d.image.defaults) {
		return nil
	}
	d.emit(defaultsSet{defaults})
	err = d.applyMinRacks(defaults)
	if c.ValidateOnly {
		d.records = nil
	}
	return err
}

// defaultsSet replaces the cluster's defaults.
type defaultsSet struct{ settings []wire.Setting }

func (defaultsSet) kind() recordKind { return 19 }

func (r defaultsSet) code(c *codec) record {
	codeList(c, &r.settings, codeSetting)
	return r
}

func (r defaultsSet) replay(d *draft) error {
	for _, s := range d.defaults {
		d.setItem(Op{Table: defaultsTable, Key: s.Key, Delete: true})
	}
	for _, s := range r.settings {
		d.setItem(Op{Table: defaultsTable, Key: s.Key, Value: []byte(s.Value)})
	}
	return d.applyDefaults()
}

// applyDefaults derives the topics' configurations from defaultsTable and the feature level.
func (d *draft) applyDefaults() error {
	d.defaults = d.TopicDefaults()
	safe := d.level >= feature.SafeTopicDefaults
	for _, t := range slices.Collect(d.AllTopics()) {
		if inherited := d.defaultsFor(t, t.Settings); !slices.Equal(inherited, t.inherited) || t.safeDefaults != safe {
			if err := d.reconfigure(d.editTopic(t.ID), t.Settings, inherited); err != nil {
				return fmt.Errorf("topic defaults: %w", err)
			}
		}
	}
	return nil
}
