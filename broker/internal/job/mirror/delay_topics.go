package mirror

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// isDelayTopic reports whether a source topic is a delay topic. Those are not copied:
// the copy would deliver again what the source has delivered.
func isDelayTopic(settings []wire.Setting) bool { return delayTarget(settings) != "" }

func delayTarget(settings []wire.Setting) string {
	for _, s := range settings {
		if s.Key == "delay.target" && s.Value != "none" {
			return s.Value
		}
	}
	return ""
}

var errDelaysNotTaken = errors.New("this delay topic still holds records; if that lasts, `teralog cluster health` in the source says why")

// drainDelayTopics seals the source's delay topics and waits until they are empty, while
// their targets still take records. Those then move as pending ones.
func (r *round) drainDelayTopics(co *task.Coro) error {
	holdsRecords := func(p wire.PartitionDescription) bool { return p.Code != wire.CodeOK || p.Start < p.End }
	unselected, err := handover{r}.unselectedDelayTopics(co)
	if err != nil {
		return err
	}
	return each(co, slices.Concat(r.topics, unselected), func(co *task.Coro, t wire.TopicMeta) error {
		if _, linked := r.activeLink(t.Name); linked {
			return nil
		}
		d, err := r.source.describe(co, t)
		switch {
		case err != nil: // if it is a delay topic, sealing its target would strand its records
		case !isDelayTopic(d.Settings):
		case !slices.Contains(d.Settings, sealed):
			req := &wire.AlterTopicRequest{Name: t.Name, Set: []wire.Setting{sealed}}
			if err = r.source.ask(co, req, new(wire.AlterTopicResponse)); err == nil {
				return errWait
			}
		case slices.ContainsFunc(d.Partitions, holdsRecords):
			err = errDelaysNotTaken
		}
		return about("topic "+t.Name, err)
	})
}

// unselectedDelayTopics returns the source's delay topics that no pattern names, though their targets are
// mirrored. It leaves out those that the mirror's user may not seal, of which the dry run warns.
func (h handover) unselectedDelayTopics(co *task.Coro) ([]wire.TopicMeta, error) {
	r, m := h.r, h.r.manager
	if m.drains == nil {
		m.drains = map[wire.TopicID]bool{}
	}
	err := each(co, r.others, func(co *task.Coro, t wire.TopicMeta) error {
		if _, known := m.drains[t.ID]; known {
			return nil
		}
		d, err := r.source.describe(co, t)
		target := delayTarget(d.Settings)
		feeds := target != "" && slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == target })
		if feeds {
			req := &wire.AlterTopicRequest{Name: t.Name, Set: []wire.Setting{sealed}, ValidateOnly: true}
			err = r.source.ask(co, req, new(wire.AlterTopicResponse))
		}
		if err != nil && err != errNotDescribed && !errors.Is(err, wire.CodeDenied) {
			return about("topic "+t.Name, err)
		}
		m.drains[t.ID] = feeds && err == nil
		return nil
	})
	return slices.DeleteFunc(slices.Clone(r.others), func(t wire.TopicMeta) bool { return !m.drains[t.ID] }), err
}

// cancelExported has the keeper apply the cut's tombstones to the records that came by export.
func (h handover) cancelExported(co *task.Coro) error {
	r, image := h.r, h.r.Image()
	lostCopies := func(l link) bool {
		on, _ := landedOf(image, r.id, l.topic)
		return on.lost > 0
	}
	store := image.Partition(storePartition)
	if store == nil || image.Level() < feature.DelayCancellations || !slices.ContainsFunc(linksOf(image, r.Name), lostCopies) {
		return nil
	}
	_, err := askPeer(co, r.host, store.Leader, actCancel, order{Mirror: r.Name, Version: r.version}, nil)
	return about("the tombstones of delay topics", err)
}

// reopenDelayTopics unseals this cluster's delay topics whose targets return to it.
func (h handover) reopenDelayTopics(co *task.Coro) error {
	r := h.r
	var commands []coord.AlterTopic
	for t := range r.Image().AllTopics() {
		if t.Config.Mirror != coord.MirrorSealed || t.Config.DelayTarget == "" || t.Trashed() {
			continue
		}
		if _, linked := r.activeLink(t.Config.DelayTarget); linked {
			commands = append(commands, coord.AlterTopic{ID: t.ID, Set: []wire.Setting{{Key: coord.KeyMirrorRole, Value: "none"}}})
		}
	}
	return each(co, commands, func(co *task.Coro, cmd coord.AlterTopic) error { return r.commit(co, r.Submit, cmd) })
}
