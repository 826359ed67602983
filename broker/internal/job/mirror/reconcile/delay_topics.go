package reconcile

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

var (
	errDelaysNotTaken = errors.New("this delay topic still holds records; if that lasts, `teralog cluster health` in the source says why")
	errDelaysUnknown  = errors.New("a partition of this delay topic has no leader that answers")
)

// A sourceDelayTopic is what a reconciler knows of one of the source's topics without a copy.
type sourceDelayTopic struct {
	target      string        // empty: it is no delay topic
	sealedAt    time.Duration // when it was first seen sealed
	sealedEnds  []wire.Offset // quickDrain later, when every leader knows; only markers can follow. 0: taken
	undrainable bool          // no pattern names it, and the mirror's user may not seal it
}

// findDelayTopics sets r.delayTopics to the source's delay topics that are selected, or whose targets are.
// It describes each topic once, and again if the copies' settings are in doubt.
func (r *round) findDelayTopics(co *task.Coro) error {
	m := r.reconciler
	if r.refresh && !r.described && r.State == wire.MirrorRunning {
		clear(m.delayTopics)
	}
	uncopied := slices.DeleteFunc(slices.Concat(r.topics, r.others), func(t wire.TopicMeta) bool {
		_, linked := r.activeLink(t.Name)
		return linked
	})
	unknown := slices.DeleteFunc(slices.Clone(uncopied), func(t wire.TopicMeta) bool { return m.delayTopics[t.ID] != nil })
	err := r.Upstream.EachDescribed(co, unknown, func(co *task.Coro, t wire.TopicMeta) error {
		d, err := r.Upstream.Describe(co, t)
		if err != nil && err != upstream.ErrNotDescribed && !errors.Is(err, wire.CodeDenied) {
			return host.About("topic "+t.Name, err)
		}
		if err == nil || !r.MatchesTopic(t.Name) {
			m.delayTopics[t.ID] = &sourceDelayTopic{target: upstream.DelayTarget(d.Settings)}
			return nil
		}
		return host.About("topic "+t.Name, err) // if it is a delay topic, sealing its target would strand its records
	})
	r.delayTopics = slices.DeleteFunc(uncopied, func(t wire.TopicMeta) bool {
		known := m.delayTopics[t.ID]
		if known == nil || known.target == "" {
			return true
		}
		return !r.MatchesTopic(t.Name) && !slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == known.target })
	})
	return err
}

// syncDelayTopics gives each of the source's delay topics a twin: an empty topic with the same settings,
// which is sealed until the promotion. The mirror copies no records of a delay topic.
func (r *round) syncDelayTopics(co *task.Coro) error {
	failure := r.findDelayTopics(co)
	return cmp.Or(failure, host.Each(co, r.delayTopics, func(co *task.Coro, t wire.TopicMeta) error {
		err := r.syncTwin(co, t)
		if doesNotFit(err) && r.State == wire.MirrorDraining {
			err = host.Refusef("%v", err)
		}
		return host.About("delay topic "+t.Name, err)
	}))
}

// syncTwin adopts a delay topic with the same name and target, as after a drill. It leaves any other topic alone.
func (r *round) syncTwin(co *task.Coro, t wire.TopicMeta) error {
	n := int32(len(t.Partitions))
	local, target := r.Image().AnyTopic(t.Name), wire.Setting{Key: "delay.target", Value: r.reconciler.delayTopics[t.ID].target}
	if _, linked := r.activeLink(target.Value); !linked {
		return nil
	}
	if local != nil && local.Trashed() && r.State == wire.MirrorDraining {
		return host.Refusef("this cluster has it in the trash, so a promotion would lack it; undelete or purge it")
	}
	if local != nil && (r.dryRun || local.Trashed()) {
		return nil
	}
	commit := func(cmd coord.Command) error {
		if !r.dryRun {
			if err := r.Confirm(co); err != nil { // or a topic could be sealed after the promotion
				return err
			}
		}
		return r.Commit(co, r.Submit, cmd)
	}
	if local != nil {
		_, linked := r.activeLink(local.Config.DelayTarget)
		switch isSealed, same := local.Config.Mirror == coord.MirrorSealed, local.Config.DelayTarget == target.Value; {
		case !same && !(isSealed && linked):
			return nil
		case !same || !isSealed:
			return commit(coord.AlterTopic{ID: local.ID, Set: []wire.Setting{target, sealed}})
		case int(n) > len(local.States):
			return commit(coord.AddPartitions{ID: local.ID, Total: n})
		case !r.refresh || r.State == wire.MirrorDraining: // no setting is worth a longer pause
			return nil
		}
	}
	d, err := r.Upstream.Describe(co, t)
	if err != nil {
		return err
	}
	if local == nil {
		settings := append(r.settingsOfNew(r.chosenSettings(d)), target, sealed)
		return commit(coord.CreateTopic{Name: t.Name, Partitions: n, Replication: r.Replication, Settings: settings, ValidateOnly: r.dryRun})
	}
	cmd := r.settingChanges(local, r.chosenSettings(d))
	cmd.Set = slices.DeleteFunc(cmd.Set, func(s wire.Setting) bool { // it keeps the protections that it has
		isSet := func(k coord.TopicSetting) bool {
			return k.Key == s.Key && k.Default != valueOf(local.Config.Settings(), s.Key)
		}
		return protects(s) && s.Key != coord.KeyHoldUntil && slices.ContainsFunc(coord.TopicSettings(), isSet)
	})
	return r.alterCopy(co, t.Name, cmd)
}

// drainDelayTopics seals the source's delay topics and waits until the delay coordinators have taken their records,
// which then move as pending records. The targets must still be writable. It skips a topic that no pattern
// names and that the mirror's user may not seal; the dry run warns of such topics.
func (r *round) drainDelayTopics(co *task.Coro) error {
	return host.Each(co, r.delayTopics, func(co *task.Coro, t wire.TopicMeta) error {
		known := r.reconciler.delayTopics[t.ID]
		if known.undrainable {
			return nil
		}
		d, err := r.Upstream.Describe(co, t)
		if err == nil && !slices.Contains(d.Settings, sealed) {
			err = r.Upstream.Ask(co, &wire.AlterTopicRequest{Name: t.Name, Set: []wire.Setting{sealed}}, new(wire.AlterTopicResponse))
			if known.undrainable = errors.Is(err, wire.CodeDenied) && !r.MatchesTopic(t.Name); known.undrainable {
				return nil
			}
			if since := r.reconciler.sealedAt; err == nil && since != 0 && r.Now().Mono-since >= txnGrace { // each new one would add a wait
				err = host.Refusef("it was created or unsealed during the promotion; promote again")
			}
			known.sealedAt, known.sealedEnds = 0, nil
			return cmp.Or(host.About("topic "+t.Name, err), host.ErrWait)
		}
		if err == nil && !known.taken(d.Partitions, r.Now().Mono) {
			if r.Now().Mono-known.sealedAt < 2*quickDrain {
				return host.ErrWait
			}
			if err = errDelaysUnknown; !slices.ContainsFunc(d.Partitions, undescribed) {
				err = r.whyNotTaken(co, known.target)
			}
		}
		return host.About("topic "+t.Name, err)
	})
}

// whyNotTaken refuses the promotion if the target is sealed already, since the wait could then never end.
func (r *round) whyNotTaken(co *task.Coro, target string) error {
	if i := slices.IndexFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == target }); i >= 0 {
		if d, err := r.Upstream.Describe(co, r.topics[i]); err == nil && slices.Contains(d.Settings, sealed) {
			return host.Refusef("it has records that its sealed target cannot take; promote again")
		}
	}
	return errDelaysNotTaken
}

// taken reports whether a sealed delay topic has been trimmed past all its records. An older
// source appends a marker for each transaction that it refuses.
func (t *sourceDelayTopic) taken(partitions []wire.PartitionDescription, now time.Duration) bool {
	t.sealedAt = cmp.Or(t.sealedAt, now)
	if now-t.sealedAt < quickDrain || slices.ContainsFunc(partitions, undescribed) {
		return false
	}
	for _, p := range partitions[min(len(t.sealedEnds), len(partitions)):] {
		t.sealedEnds = append(t.sealedEnds, p.End)
	}
	for n, p := range partitions {
		if p.Start < min(p.End, t.sealedEnds[n]) {
			return false
		}
		t.sealedEnds[n] = 0 // a new leader may not have trimmed yet
	}
	return true
}

func undescribed(p wire.PartitionDescription) bool { return p.Code != wire.CodeOK }

// unsealDelayTopics unseals the source's delay topics that no pattern names. The others are in r.topics,
// which the caller unseals.
func (r *round) unsealDelayTopics(co *task.Coro) error {
	failure := r.findDelayTopics(co)
	unselected := slices.DeleteFunc(r.delayTopics, func(t wire.TopicMeta) bool { return r.MatchesTopic(t.Name) })
	return cmp.Or(failure, host.Each(co, unselected, func(co *task.Coro, t wire.TopicMeta) error {
		if err := r.setSourceRole(co, []wire.TopicMeta{t}, "none"); !errors.Is(err, wire.CodeDenied) {
			return err
		}
		return nil // the source's operator has sealed it
	}))
}

// lateSealTime exceeds the time for which a source holds back the seal of a target while it empties the delay topics.
const lateSealTime = 6 * time.Second

// awaitLateSeals repeats the end of a cancelled drain while the seal of a target may still take effect.
// It runs after unsealDelayTopics.
func (r *round) awaitLateSeals(*task.Coro) error {
	if r.Failure != "" || r.drainedFor() >= lateSealTime { // a refusal leaves no request under way
		return nil
	}
	for _, t := range r.reconciler.delayTopics {
		if _, linked := r.activeLink(t.target); linked && !r.reconciler.unsealed[t.target] {
			return host.ErrWait
		}
	}
	return nil
}

// reopenDelayTopics unseals this cluster's delay topics whose targets return to it.
func (r *round) reopenDelayTopics(co *task.Coro) error {
	var commands []coord.AlterTopic
	for t := range r.Image().AllTopics() {
		if t.Config.Mirror != coord.MirrorSealed || t.Config.DelayTarget == "" || t.Trashed() {
			continue
		}
		if _, linked := r.activeLink(t.Config.DelayTarget); linked {
			commands = append(commands, coord.AlterTopic{ID: t.ID, Set: []wire.Setting{{Key: coord.KeyMirrorRole, Value: "none"}}})
		}
	}
	return host.Each(co, commands, func(co *task.Coro, cmd coord.AlterTopic) error { return r.Commit(co, r.Submit, cmd) })
}
