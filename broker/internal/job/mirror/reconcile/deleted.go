package reconcile

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A mirror copies no deletion, so a copy can outlive its source topic. These steps follow listSource.

func (r *round) listedTopics() map[wire.TopicID]bool {
	listed := map[wire.TopicID]bool{}
	for _, t := range r.topics {
		listed[t.ID] = true
	}
	return listed
}

// checkDeleted refuses a planned promotion with a copy that would never drain, while the source stayed sealed.
func (r *round) checkDeleted(co *task.Coro) error {
	listed := r.listedTopics()
	for _, l := range meta.LinksOf(r.Image(), r.Name) {
		if l.Promoted() || listed[l.Source] {
			continue
		}
		// The listing may come from a broker that lags, and does not tell a deleted topic from a hidden one.
		name := l.Topic.Name
		topics, err := r.Upstream.CurrentMetadata(co, name, []string{name})
		switch {
		case errors.Is(err, wire.CodeDenied), len(topics) > 0 && topics[0].Code == wire.CodeDenied:
			return host.Refusef("topic %s: the mirror's user may no longer see it; restore that right or delete its copy, and promote again", name)
		case err != nil:
			return err
		case len(topics) == 0 || topics[0].Code == wire.CodeUnknownTopic || topics[0].Code == wire.CodeOK && topics[0].ID != l.Source:
			return host.Refusef("topic %s: the source has deleted it; undelete it there or delete its copy, and promote again", name)
		}
	}
	return nil
}

// releaseKey names the item of coord.OverridesTable that the controller stores when a user releases the hold of a copy.
func releaseKey(topic wire.TopicID) string { return meta.TopicPrefix(topic) + "hold.release" }

// finishReleases ends the open hold of a copy whose source topic is gone, if a user has asked for that. The
// source's word alone is not enough, since it may have lost the topic. Other copies follow their source's hold.
func (r *round) finishReleases(co *task.Coro) error {
	var released []meta.Link
	for _, l := range r.links {
		if _, asked := r.Image().Get(coord.OverridesTable, releaseKey(l.Topic.ID)); asked && !l.Promoted() {
			released = append(released, l)
		}
	}
	if len(released) == 0 {
		return nil
	}
	listed := r.listedTopics()
	return host.Each(co, released, func(co *task.Coro, l meta.Link) error {
		if !listed[l.Source] && r.Image().FollowsSource(l.Topic.ID, coord.KeyHold) {
			off := coord.AlterTopic{ID: l.Topic.ID, Set: []wire.Setting{{Key: coord.KeyHold, Value: "off"}}}
			if err := r.alterCopy(co, l.Topic.Name, off); err != nil {
				return err
			}
		}
		return r.PutAll(co, r.Submit, []coord.Op{{Table: coord.OverridesTable, Key: releaseKey(l.Topic.ID), Delete: true}})
	})
}
