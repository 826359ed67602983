package reconcile

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// localSettings describe a cluster's own brokers or roles. A copy follows all other settings of a Teralog source.
var localSettings = []string{
	"delay.target", "leader.rack", coord.KeyMinRacks, "min.insync.replicas", coord.KeyMirrorRole, "pool", "quota.bytes", "quota.requests",
}

func isTierSetting(key string) bool { return key == "tier" || strings.HasPrefix(key, "local.") }

// isLocal adds the settings that need what this cluster may lack: the source's users, or an object store.
func (r *round) isLocal(key string) bool {
	if key == "owner" {
		return !r.ACLs
	}
	return slices.Contains(localSettings, key) || !r.Tiered && isTierSetting(key)
}

// chosenSettings returns the settings of a source topic that a copy follows. From feature level 7
// it leaves out those that vary and that no user has set, so that the copy has them unset too.
func (r *round) chosenSettings(d wire.TopicDescription) []wire.Setting {
	if r.Image().Level() < feature.SafeTopicDefaults {
		return d.Settings
	}
	unset := d.Unset
	if !r.FromKafka() && valueOf(d.Settings, coord.KeyRepartition) == "" { // a source below level 7, which may not report them
		unset = nil
		for _, s := range coord.TopicSettings() {
			if s.Varies && valueOf(d.Settings, s.Key) == s.DefaultAt(feature.SafeTopicDefaults-1) {
				unset = append(unset, s.Key)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(d.Settings), func(s wire.Setting) bool { return slices.Contains(unset, kafkaconfig.NativeKey(s.Key)) })
}

// settingChanges returns the command that gives a copy the chosenSettings of a Teralog source.
func (r *round) settingChanges(local *coord.Topic, source []wire.Setting) coord.AlterTopic {
	image, known := r.Image(), coord.TopicSettings()
	cmd := coord.AlterTopic{ID: local.ID}
	for n, have := range local.Config.Settings() {
		want := valueOf(source, have.Key)
		_, overridden := image.Get(coord.OverridesTable, meta.TopicPrefix(local.ID)+have.Key)
		varies := known[n].Varies && image.Level() >= feature.SafeTopicDefaults
		isOwn := varies && len(kafkaconfig.Without(local.Settings, have.Key)) < len(local.Settings)
		switch {
		case overridden || r.isLocal(have.Key) || known[n].Level > image.Level():
		case want == "" && isOwn:
			cmd.Unset = append(cmd.Unset, have.Key)
		case want == "" || want == have.Value && varies == isOwn:
		case have.Key == coord.KeyHoldUntil && !local.Config.ExtendedBy(want, r.Now()):
		case isTierSetting(have.Key) && valueOf(source, "tier") != "on", have.Key == "owner" && want == "none": // the source may lack them
		default:
			cmd.Set = append(cmd.Set, wire.Setting{Key: have.Key, Value: want})
		}
	}
	return cmd
}

// valueOf returns "" if settings lack the key.
func valueOf(settings []wire.Setting, key string) string {
	if i := slices.IndexFunc(settings, func(s wire.Setting) bool { return s.Key == key }); i >= 0 {
		return settings[i].Value
	}
	return ""
}

func (r *round) followSettings(co *task.Coro, t wire.TopicMeta, local *coord.Topic) error {
	settings, err := r.copyOrigins(co, t, local)
	if err != nil {
		return err
	}
	cmd := coord.AlterTopic{ID: local.ID}
	if r.FromKafka() {
		cmd.Set, cmd.Unset = kafkaChanges(r.Image(), local, kafkaSettings(settings, r.Tiered))
	} else {
		cmd = r.settingChanges(local, settings)
	}
	if valueOf(settings, coord.KeyHold) == "" && local.Config.Hold && r.Image().FollowsSource(local.ID, coord.KeyHold) { // it was released on the copy
		cmd.Set = append(cmd.Set, wire.Setting{Key: coord.KeyHold, Value: "off"})
	}
	err = r.alterCopy(co, local.Name, cmd)
	if r.FromKafka() {
		return err
	}
	var unfit []string
	if doesNotFit(err) {
		unfit, err = r.alterApart(co, local, cmd)
	}
	r.noteWeakness(local.ID, settings, unfit)
	return err
}

func doesNotFit(err error) bool {
	return wire.CodeOf(err) == wire.CodeInvalidSetting || wire.CodeOf(err) == wire.CodeQuota
}

// alterApart keeps a setting that does not fit this cluster from holding up the others, and returns those that it has left out.
// It fails for the settings that decide which records a copy keeps, which go together.
func (r *round) alterApart(co *task.Coro, local *coord.Topic, cmd coord.AlterTopic) (unfit []string, failure error) {
	together := coord.AlterTopic{ID: local.ID, Unset: cmd.Unset}
	for _, s := range cmd.Set {
		if r.Image().FollowsSource(local.ID, s.Key) && !protects(s) {
			together.Set = append(together.Set, s)
			continue
		}
		err := r.alterCopy(co, local.Name, coord.AlterTopic{ID: local.ID, Set: []wire.Setting{s}})
		if doesNotFit(err) && !protects(s) {
			unfit, err = append(unfit, fmt.Sprintf("%s=%.64s", s.Key, s.Value)), nil
		}
		failure = cmp.Or(failure, err)
	}
	return unfit, cmp.Or(r.alterCopy(co, local.Name, together), failure)
}

func protects(s wire.Setting) bool {
	return slices.Contains([]string{"audit", "audit.flush", coord.KeyHold, coord.KeyHoldUntil, "protected", "trash.period"}, s.Key)
}

// alterCopy adds a change of the protections to this cluster's audit trail.
func (r *round) alterCopy(co *task.Coro, name string, cmd coord.AlterTopic) error {
	if len(cmd.Set)+len(cmd.Unset) == 0 || r.Stopped {
		return nil
	}
	if !r.Trail.Enabled || !slices.ContainsFunc(cmd.Set, protects) {
		return r.Commit(co, r.Submit, cmd)
	}
	record := wire.AuditRecord{Action: "topic.alter", ResourceType: wire.ResourceTopic.String(), Resource: name}
	for _, s := range cmd.Set {
		record.Detail += fmt.Sprintf("%s=%.64s ", s.Key, s.Value)
	}
	record.Detail += "by mirror " + r.Name
	return r.Commit(co, r.Submit, r.Trail.Wrap(nil, cmd, record))
}

func (r *round) noteWeakness(id wire.TopicID, source []wire.Setting, unfit []string) {
	delete(r.reconciler.weakened, id)
	if t := r.Image().TopicByID(id); t != nil {
		if lacks := append(weakness(t.Config.Settings(), source), unfit...); len(lacks) > 0 {
			r.reconciler.weakened[id] = fmt.Sprintf("topic %s has %s in the source, but not here", t.Name, strings.Join(lacks, " and "))
		}
	}
}

// weakness names the protections of a source topic that its copy lacks.
func weakness(copied, source []wire.Setting) (lacks []string) {
	for _, s := range [][3]string{{"audit", "off", "on"}, {coord.KeyHold, "off", "on"}, {"protected", "false", "true"}} {
		key, weakest, strongest := s[0], s[1], s[2]
		want, have := cmp.Or(valueOf(source, key), weakest), valueOf(copied, key)
		if want != weakest && have != want && have != strongest {
			lacks = append(lacks, key+"="+want)
		}
	}
	audited := cmp.Or(valueOf(source, "audit"), "off") != "off"
	if audited && valueOf(source, "audit.flush") != "ahead" && valueOf(copied, "audit.flush") == "ahead" {
		lacks = append(lacks, "audit.flush=sync")
	}
	return lacks
}

// compareProtections stores where this cluster protects less than the source, once all settings have been compared.
func (r *round) compareProtections(co *task.Coro) error {
	m := r.reconciler
	if m.refreshAt == 0 && !r.refresh {
		return nil
	}
	maps.DeleteFunc(m.weakened, func(id wire.TopicID, _ string) bool { return r.Image().TopicByID(id) == nil })
	return r.copier().NoteProtections(co, slices.Sorted(maps.Values(m.weakened)))
}

// settingsOfNew reduces a source topic's chosenSettings to those with which this cluster creates its own.
func (r *round) settingsOfNew(settings []wire.Setting) []wire.Setting {
	known, level := coord.TopicSettings(), r.Image().Level()
	return slices.DeleteFunc(settings, func(s wire.Setting) bool {
		if kafkaconfig.Stored(s.Key) != nil { // of a native source, it has no effect and is kept for Kafka's tools
			return strings.HasSuffix(s.Key, ".throttled.replicas")
		}
		differs := slices.ContainsFunc(known, func(k coord.TopicSetting) bool {
			chosen := k.Varies && level >= feature.SafeTopicDefaults
			return k.Key == s.Key && k.Level <= level && (chosen || k.DefaultAt(level) != s.Value)
		})
		return !differs || r.isLocal(s.Key)
	})
}
