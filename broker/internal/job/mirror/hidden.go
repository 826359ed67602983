package mirror

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// maxHandlerGroups bounds the groups of one request.
const maxHandlerGroups = 1024

// ServeHandlers names the retry and dead-letter topics that listings hide from the caller, for
// the groups that it may describe and the topics that it may read. Their names follow from
// those two, so the caller learns only that they exist.
func (s *Source) ServeHandlers(who *admission.Caller, groups []string, done func([]manageapi.HiddenTopic, error)) {
	var hidden []manageapi.HiddenTopic
	s.request(func(err error) { done(hidden, err) }, func(*task.Coro) error {
		if len(groups) > maxHandlerGroups {
			return invalid("one request names at most %d groups", maxHandlerGroups)
		}
		image := s.Image()
		topics := image.Topics()
		slices.Sort(groups)
		for _, group := range slices.Compact(groups) {
			for _, source := range ownership.SourcesOf(topics, group) {
				if !who.May(wire.OpDescribe, wire.ResourceGroup, group) || !who.May(wire.OpRead, wire.ResourceTopic, source) {
					continue
				}
				for _, name := range []string{wire.RetryTopic(group, source), wire.DeadLetterTopic(group)} {
					if image.Topic(name) != nil && !who.May(wire.OpDescribe, wire.ResourceTopic, name) {
						hidden = append(hidden, manageapi.HiddenTopic{Name: name, Source: source})
					}
				}
			}
		}
		return nil
	})
}

// findHidden notes the handlers' topics that belong to the mirror, but that its user cannot
// see. They refuse a planned promotion.
func (h handlerTopics) findHidden(co *task.Coro) error {
	r := h.r
	draining := r.state == wire.MirrorDraining
	if r.FromKafka() || len(r.Groups) == 0 || !draining && (!r.refresh || r.state != wire.MirrorRunning) {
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
	for some := range slices.Chunk(names, maxHandlerGroups) {
		var hidden []manageapi.HiddenTopic
		err := r.source.ifSupported(func() error { return r.source.manage(co, manageapi.MirrorHandlers, some, &hidden) })
		if err != nil {
			return err
		}
		for _, h := range hidden {
			if slices.ContainsFunc(r.topics, func(t wire.TopicMeta) bool { return t.Name == h.Source }) {
				found = append(found, h.Name)
			}
		}
	}
	r.manager.hidden = found
	if draining && len(found) > 0 {
		return fmt.Errorf("topic %s would stay in the source, since the mirror's user cannot see it: %w",
			slices.Max(found), wire.CodeDenied)
	}
	return nil
}
