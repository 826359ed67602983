package client

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// watchTopics finds out whether a topic of which the member has no partition
// exists at all. The group waits for one that does not, and LastError says so.
func (s *groupSession) watchTopics() {
	for running := true; running; running = task.Sleep(s.ctx, patternInterval) {
		s.g.missing.Store(new(s.checkTopics()))
	}
}

func (s *groupSession) checkTopics() error {
	g := s.g
	g.mu.Lock()
	unassigned := slices.DeleteFunc(slices.Clone(g.o.Topics), func(name string) bool {
		return slices.ContainsFunc(s.latest.Partitions, func(t wire.GroupTopic) bool { return t.Name == name })
	})
	g.mu.Unlock()
	if len(unassigned) == 0 {
		return nil
	}
	resp, err := g.c.meta.fetch(s.ctx, &wire.MetadataRequest{Topics: unassigned, NamesOnly: true}, false)
	if err != nil {
		return nil // the next check tries again
	}
	for _, t := range resp.Topics {
		if t.Code == wire.CodeUnknownTopic {
			return fmt.Errorf("group %q is waiting for topic %q: %w", g.o.Group, t.Name, t.Code)
		}
	}
	return nil
}

func (g *GroupConsumer) missingTopic() error {
	if err := g.missing.Load(); err != nil {
		return *err
	}
	return nil
}
