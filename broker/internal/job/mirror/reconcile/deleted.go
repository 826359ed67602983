package reconcile

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// A mirror copies no deletion, so a copy can outlive its source topic. These steps follow listSource.

// unlistedOf removes from links all but the active ones whose source topics the round's listing lacks.
func (r *round) unlistedOf(links []meta.Link) []meta.Link {
	listed := map[wire.TopicID]bool{}
	for _, t := range r.topics {
		listed[t.ID] = true
	}
	return slices.DeleteFunc(links, func(l meta.Link) bool { return l.Promoted() || listed[l.Source] })
}

// lookUpSource returns OK, UNKNOWN_TOPIC or DENIED for a link's source topic. Unlike a
// listing, it tells a deleted topic from a hidden one, and takes no word of a broker that lags.
func (r *round) lookUpSource(co *task.Coro, l meta.Link) (wire.Code, error) {
	topics, err := r.Upstream.CurrentMetadata(co, l.Topic.Name, []string{l.Topic.Name})
	if len(topics) == 0 || topics[0].Code == wire.CodeOK && topics[0].ID != l.Source {
		return wire.CodeUnknownTopic, err
	}
	return topics[0].Code, err
}

// checkDeleted refuses a planned promotion with a copy that would never drain, while the source stayed sealed.
func (r *round) checkDeleted(co *task.Coro) error {
	return host.Each(co, r.unlistedOf(meta.LinksOf(r.Image(), r.Name)), func(co *task.Coro, l meta.Link) error {
		switch code, err := r.lookUpSource(co, l); {
		case err != nil:
			return err
		case code == wire.CodeUnknownTopic:
			return host.Refusef("topic %s: the source has deleted it; undelete it there or delete its copy, and promote again", l.Topic.Name)
		case code == wire.CodeDenied:
			return host.Refusef("topic %s: the mirror's user may no longer see it; restore that right or delete its copy, and promote again", l.Topic.Name)
		}
		return nil // the next listing has it
	})
}

// followDeletedHolds ends the open hold that a copy has from a deleted topic, which cannot have had one
// at its deletion. A release on the copy also waits for this step. A hold that was placed on the copy stays.
func (r *round) followDeletedHolds(co *task.Coro) error {
	var held []meta.Link
	for _, l := range r.links {
		if l.Topic.Config.Hold && r.Image().FollowsSource(l.Topic.ID, coord.KeyHold) {
			held = append(held, l)
		}
	}
	return host.Each(co, r.unlistedOf(held), func(co *task.Coro, l meta.Link) error {
		if code, err := r.lookUpSource(co, l); err != nil || code != wire.CodeUnknownTopic {
			return err
		}
		return r.alterCopy(co, l.Topic.Name, coord.AlterTopic{ID: l.Topic.ID, Set: []wire.Setting{{Key: coord.KeyHold, Value: "off"}}})
	})
}
