package export

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// MaxHandlerGroups bounds the groups of one request.
const MaxHandlerGroups = 1024

// ServeHandlers names the retry and dead-letter topics that listings hide from the caller, for
// the groups that it may describe and the topics that it may read. Their names follow from
// those two, so the caller learns only that they exist.
func (s *Source) ServeHandlers(who *admission.Caller, groups []string, done func([]manageapi.HiddenTopic, error)) {
	var hidden []manageapi.HiddenTopic
	s.Request(func(err error) { done(hidden, err) }, func(*task.Coro) error {
		if len(groups) > MaxHandlerGroups {
			return host.Invalid("one request names at most %d groups", MaxHandlerGroups)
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
