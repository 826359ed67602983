package clusterfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/internal/text/wiretext"
	"github.com/teralog/teralog/wire"
)

// derived reports whether the cluster creates t by itself. Such topics are neither
// exported nor pruned.
func derived(image *coord.Image, t *coord.Topic) bool {
	source, invalid := strings.CutSuffix(t.Name, coord.InvalidDelaysSuffix)
	if s := image.Topic(source); invalid && s != nil && s.Config.DelayTarget != "" {
		return true
	}
	if strings.HasPrefix(t.Name, backupapi.AuditPrefix) && (t.Config.Protected || t.Config.Mirror == coord.MirrorSealed) {
		return true // a restored audit trail
	}
	return wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name) || t.Config.Mirror == coord.MirrorTarget || t.Config.Mirror == coord.MirrorRestoring
}

// replicas returns the replication factor that t has once its moves have ended.
func replicas(t *coord.Topic) int {
	fewest := coord.MaxReplicas
	for _, p := range t.States {
		fewest = min(fewest, len(p.Assigned()))
	}
	return fewest
}

// commandSettings names the commands that manage the settings which no file has. An outdated
// file must not release a hold.
var commandSettings = map[string]string{
	coord.KeyMirrorRole:    "the mirror and backup commands",
	coord.KeyBacklogQueues: "the brokers",
	coord.KeyHold:          "`teralog topic hold`",
	coord.KeyHoldUntil:     "`teralog topic hold`",
}

func ownSettings(t *coord.Topic) []wire.Setting {
	return slices.DeleteFunc(coord.CanonicalSettings(t.Overrides()), func(s wire.Setting) bool { return commandSettings[s.Key] != "" })
}

func (s *section) withSettings(settings []wire.Setting) *section {
	for _, kv := range settings {
		s.add(kv.Key, kv.Value)
	}
	return s
}

func exportDefaults(image *coord.Image) (all []*section) {
	if defaults := image.TopicDefaults(); len(defaults) > 0 {
		all = append(all, (&section{kind: "defaults"}).withSettings(defaults))
	}
	return all
}

func exportTopics(image *coord.Image) (all []*section) {
	for _, t := range image.Topics() {
		if !derived(image, t) {
			s := &section{kind: "topic", names: []string{t.Name}}
			s.add("partitions", strconv.Itoa(len(t.States)))
			if !image.GrowsReplicas(t) { // or the file would take back the replicas that the topic gains
				s.add("replicas", strconv.Itoa(replicas(t)))
			}
			all = append(all, s.withSettings(ownSettings(t)))
		}
	}
	return all
}

// A settingsDiff leads from stored settings to those of a section.
type settingsDiff struct {
	set          []wire.Setting
	unset        []string
	sets, unsets []manageapi.Change
	lines        map[string]int // by native key
}

func (p *planner) diffSettings(s *section, entries []entry, stored []wire.Setting) settingsDiff {
	d, old := settingsDiff{lines: map[string]int{}}, map[string]string{}
	for _, kv := range stored {
		old[kafkaconfig.NativeKey(kv.Key)] = join([]string{kv.Value})
	}
	for _, e := range entries {
		kv := coord.CanonicalSettings([]wire.Setting{{Key: e.key, Value: e.value()}})[0]
		key := kafkaconfig.NativeKey(kv.Key)
		if command := commandSettings[key]; command != "" {
			p.note(e.line, errors.New(key+" is set only by "+command))
		} else if p.once(e, d.lines[key]) && !holds(stored, kv) && !dropped(p.image, kv) {
			d.set = append(d.set, kv)
			detail := wiretext.SettingChange(kv.Key, cmp.Or(old[key], "(default)"), join([]string{kv.Value}))
			d.sets = append(d.sets, s.change(e.line, "alter", "%s", detail))
		}
		d.lines[key] = cmp.Or(d.lines[key], e.line)
	}
	for _, kv := range stored {
		// The brokers set the owner themselves.
		if key := kafkaconfig.NativeKey(kv.Key); d.lines[key] == 0 && key != "owner" && p.removes() {
			d.unset = append(d.unset, kv.Key)
			d.unsets = append(d.unsets, s.change(s.line, "delete", "%s: %s -> (default)", kv.Key, old[key]))
		}
	}
	return d
}

// holds reports whether stored has kv, in our spelling or in Kafka's.
func holds(stored []wire.Setting, kv wire.Setting) bool {
	meaning := func(s wire.Setting) []wire.Setting {
		native, _ := kafkaconfig.Translate([]wire.Setting{s}) // nothing for a bad value
		return coord.CanonicalSettings(native)
	}
	return slices.ContainsFunc(stored, func(s wire.Setting) bool {
		respelt := s.Key != kv.Key && kafkaconfig.NativeKey(s.Key) == kafkaconfig.NativeKey(kv.Key)
		return s == kv || respelt && slices.Equal(meaning(s), meaning(kv))
	})
}

// dropped reports whether the controller would accept kv without storing it.
func dropped(image *coord.Image, kv wire.Setting) bool {
	return image.Level() < coord.MaxLevel && slices.ContainsFunc(coord.TopicSettings(), func(s coord.TopicSetting) bool {
		return s.Level > image.Level() && kv == wire.Setting{Key: s.Key, Value: s.DefaultAt(image.Level())}
	})
}

func planDefaults(p *planner, s *section) {
	d := p.diffSettings(s, s.entries, p.image.TopicDefaults())
	if d.lines[coord.KeyMinRacks] != 0 {
		p.confirm = append(p.confirm, coord.AlterDefaults{Set: []wire.Setting{{Key: coord.KeyMinRacks}}})
	}
	p.add(phaseDefaults, coord.AlterDefaults{Set: d.set, Unset: d.unset}, d.lines, append(d.sets, d.unsets...)...)
}

// A count is the value of partitions or replicas. It is zero if the section has none.
type count struct{ n, line int }

func (p *planner) readCount(c *count, e entry, most int) {
	n, err := strconv.Atoi(e.value())
	if err != nil || n < 1 || n > most {
		p.note(e.line, fmt.Errorf("%s takes a number from 1 to %d, not %.40q", e.key, most, e.value()))
	} else if p.once(e, c.line) {
		*c = count{n, e.line}
	}
}

func planTopic(p *planner, s *section) {
	var partitions, factor count
	var settings []entry
	for _, e := range s.entries {
		switch e.key {
		case "partitions":
			p.readCount(&partitions, e, coord.MaxTopicPartitions)
		case "replicas", "replication.factor", "replication-factor":
			p.readCount(&factor, e, coord.MaxReplicas)
		default:
			settings = append(settings, e)
		}
	}
	name := s.names[0]
	switch t := p.image.Topic(name); {
	case !p.note(s.line, p.who.Authorize(wire.OpDescribeConfigs, wire.ResourceTopic, name)):
	case t == nil:
		p.createTopic(s, partitions, factor, p.diffSettings(s, settings, nil))
	default:
		p.alterTopic(s, t, partitions, factor, p.diffSettings(s, settings, ownSettings(t)))
	}
}

func (p *planner) createTopic(s *section, partitions, factor count, d settingsDiff) {
	cmd := coord.CreateTopic{Name: s.names[0], Partitions: int32(max(partitions.n, 1)), Replication: int16(factor.n), Settings: d.set}
	detail := []string{fmt.Sprint("partitions=", cmd.Partitions)}
	if factor.n > 0 {
		detail = append(detail, fmt.Sprint("replicas=", factor.n))
	}
	for _, kv := range d.set {
		detail = append(detail, kv.Key+"="+kv.Value)
	}
	d.lines["partitions"], d.lines["replication"] = partitions.line, factor.line
	p.add(phaseCreate, cmd, d.lines, s.change(s.line, "create", "%s", join(detail)))
}

func (p *planner) alterTopic(s *section, t *coord.Topic, partitions, factor count, d settingsDiff) {
	for _, key := range []string{coord.KeyMinRacks, "backlog.groups"} {
		if d.lines[key] != 0 {
			p.confirm = append(p.confirm, coord.AlterTopic{ID: t.ID, Set: []wire.Setting{{Key: key}}})
		}
	}
	// One write keeps settings that depend on each other together, such as a cleanup
	// policy and its retention. Only a change of the defaults must come in between.
	// That is planned first.
	if len(p.steps) > 0 && p.steps[0].phase == phaseDefaults {
		p.add(phaseAlter, coord.AlterTopic{ID: t.ID, Set: d.set}, d.lines, d.sets...)
		p.add(phaseRemove, coord.AlterTopic{ID: t.ID, Unset: d.unset}, d.lines, d.unsets...)
	} else {
		p.add(phaseAlter, coord.AlterTopic{ID: t.ID, Set: d.set, Unset: d.unset}, d.lines, append(d.sets, d.unsets...)...)
	}
	if old := replicas(t); factor.n != 0 && factor.n != old {
		p.add(phaseAlter, coord.AlterTopic{ID: t.ID, Replication: int16(factor.n)}, nil, s.change(factor.line, "alter", "replicas: %d -> %d", old, factor.n))
	} else if factor.n != 0 && !t.Internal() && p.image.GrowsReplicas(t) {
		// Unless the choice is recorded, the topic grows, and the next apply shrinks it.
		p.add(phaseAlter, coord.AlterTopic{ID: t.ID, Replication: int16(old)}, nil, s.change(factor.line, "alter", "replicas: (default) -> %d", old))
	}
	if old := len(t.States); partitions.n > old {
		warning := ""
		if t.Config.Cleanup.Compacts() {
			warning = " (warning: the topic is compacted, so each key that moves leaves its old value behind)"
		}
		if len(t.Queues()) > 0 {
			warning += " (warning: a strict queue reads the topic, so stop its Kafka producers during the change)"
		}
		change := s.change(partitions.line, "alter", "partitions: %d -> %d%s", old, partitions.n, warning)
		p.add(phaseAlter, coord.AddPartitions{ID: t.ID, Total: int32(partitions.n)}, nil, change)
	} else if partitions.n != 0 && partitions.n < old {
		p.note(partitions.line, fmt.Errorf("topic %s has %d partitions, and a topic cannot shrink", t.Name, old))
	}
}

// removeTopic spares undeliverable records also once their delay topic is gone. A team's own
// topics are those that its export has and that it may delete; it often reads those of others.
func removeTopic(p *planner, s *section) {
	t := p.image.Topic(s.names[0])
	may := func(op wire.Op) bool { return p.who.May(op, wire.ResourceTopic, t.Name) }
	covered := may(wire.OpDescribe) && (!isTeam(p.who) || may(wire.OpDescribeConfigs) && may(wire.OpDelete))
	if covered && !strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix) && p.removes() {
		p.add(phaseRemove, coord.DeleteTopic{ID: t.ID}, nil, s.change(0, "delete", "id %d, with all its records", t.ID))
	}
}

// checkDelayTargets refuses a plan that leaves a delay topic without its target.
func (p *planner) checkDelayTargets(after *coord.Image) {
	for _, t := range after.Topics() {
		if name := t.Config.DelayTarget; p.image.Topic(name) != nil && after.Topic(name) == nil {
			source := "another topic"
			if p.who.May(wire.OpDescribe, wire.ResourceTopic, t.Name) {
				source = t.Name
			}
			p.note(0, fmt.Errorf("topic %s would be deleted, but it is the delay.target of %s", name, source))
		}
	}
}
