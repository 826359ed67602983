package reconcile

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/mirror/export"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// findHidden notes the handlers' topics that belong to the mirror, but that its user cannot
// see. They refuse a planned promotion.
func (h handlerTopics) findHidden(co *task.Coro) error {
	r := h.r
	draining := r.State == wire.MirrorDraining
	if r.FromKafka() || len(r.Groups) == 0 || !draining && (!r.refresh || r.State != wire.MirrorRunning) {
		return nil
	}
	groups, err := r.listGroups(co)
	if err != nil {
		return err
	}
	var names, found []string
	for _, g := range groups {
		names = append(names, g.name)
	}
	for some := range slices.Chunk(names, export.MaxHandlerGroups) {
		var hidden []manageapi.HiddenTopic
		err := r.Upstream.IfSupported(func() error { return r.Upstream.Manage(co, manageapi.MirrorHandlers, some, &hidden) })
		if err != nil {
			return err
		}
		for _, h := range hidden {
			if slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == h.Source }) {
				found = append(found, h.Name)
			}
		}
	}
	r.reconciler.hidden = found
	if draining && len(found) > 0 {
		return fmt.Errorf("topic %s would stay in the source, since the mirror's user cannot see it: %w",
			slices.Max(found), wire.CodeDenied)
	}
	return nil
}
