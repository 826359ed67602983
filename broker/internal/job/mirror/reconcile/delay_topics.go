package reconcile

import (
	"errors"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

var errDelaysNotTaken = errors.New("this delay topic still holds records; if that lasts, `teralog cluster health` in the source says why")

// drainDelayTopics seals the source's delay topics and waits until they are empty, while
// their targets still take records. Those then move as pending ones.
func (r *round) drainDelayTopics(co *task.Coro) error {
	holdsRecords := func(p wire.PartitionDescription) bool { return p.Code != wire.CodeOK || p.Start < p.End }
	unselected, err := delayTransfer{r}.unselectedDelayTopics(co)
	if err != nil {
		return err
	}
	return host.Each(co, slices.Concat(r.topics, unselected), func(co *task.Coro, t wire.TopicMeta) error {
		if _, linked := r.activeLink(t.Name); linked {
			return nil
		}
		d, err := r.Upstream.Describe(co, t)
		switch {
		case err != nil: // if it is a delay topic, sealing its target would strand its records
		case !upstream.IsDelayTopic(d.Settings):
		case !slices.Contains(d.Settings, sealed):
			req := &wire.AlterTopicRequest{Name: t.Name, Set: []wire.Setting{sealed}}
			if err = r.Upstream.Ask(co, req, new(wire.AlterTopicResponse)); err == nil {
				return host.ErrWait
			}
		case slices.ContainsFunc(d.Partitions, holdsRecords):
			err = errDelaysNotTaken
		}
		return host.About("topic "+t.Name, err)
	})
}

// unselectedDelayTopics returns the source's delay topics that no pattern names, though their targets are
// mirrored. It leaves out those that the mirror's user may not seal, of which the dry run warns.
func (h delayTransfer) unselectedDelayTopics(co *task.Coro) ([]wire.TopicMeta, error) {
	r, m := h.r, h.r.reconciler
	if m.drains == nil {
		m.drains = map[wire.TopicID]bool{}
	}
	err := host.Each(co, r.others, func(co *task.Coro, t wire.TopicMeta) error {
		if _, known := m.drains[t.ID]; known {
			return nil
		}
		d, err := r.Upstream.Describe(co, t)
		target := upstream.DelayTarget(d.Settings)
		feeds := target != "" && slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == target })
		if feeds {
			req := &wire.AlterTopicRequest{Name: t.Name, Set: []wire.Setting{sealed}, ValidateOnly: true}
			err = r.Upstream.Ask(co, req, new(wire.AlterTopicResponse))
		}
		if err != nil && err != upstream.ErrNotDescribed && !errors.Is(err, wire.CodeDenied) {
			return host.About("topic "+t.Name, err)
		}
		m.drains[t.ID] = feeds && err == nil
		return nil
	})
	return slices.DeleteFunc(slices.Clone(r.others), func(t wire.TopicMeta) bool { return !m.drains[t.ID] }), err
}

// CancelExported has the checkpointer apply the cut's tombstones to the records that came by export.
func (h delayTransfer) cancelExported(co *task.Coro) error {
	r, image := h.r, h.r.Image()
	lostCopies := func(l meta.Link) bool {
		on, _ := meta.RecoveredOf(image, r.ID, l.Topic)
		return on.Lost > 0
	}
	store := image.Partition(meta.StorePartition)
	if store == nil || image.Level() < feature.DelayCancellations || !slices.ContainsFunc(meta.LinksOf(image, r.Name), lostCopies) {
		return nil
	}
	_, err := checkpoint.AskPeer(co, r.Host, store.Leader, checkpoint.CancelRequest{Address: checkpoint.AddressOf(r.Record)}, nil)
	return host.About("the tombstones of delay topics", err)
}

// reopenDelayTopics unseals this cluster's delay topics whose targets return to it.
func (h delayTransfer) reopenDelayTopics(co *task.Coro) error {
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
	return host.Each(co, commands, func(co *task.Coro, cmd coord.AlterTopic) error { return r.Commit(co, r.Submit, cmd) })
}
