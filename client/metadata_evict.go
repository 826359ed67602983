package client

import (
	"maps"
	"slices"
	"time"
)

// evictInterval is the least time between two evictions, and by how much an entry outlasts MetadataMaxAge.
const evictInterval = 10 * time.Minute

// evict drops outdated topics. Those of producers and consumers stay, since to them a
// missing entry means that the topic was deleted.
func (m *metadata) evict() {
	now := m.c.now()
	if now-m.evictedAt < evictInterval {
		return
	}
	m.evictedAt = now
	used := m.topicsInUse()
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.topics, func(name string, t *topic) bool { return !used[name] && now-t.at-evictInterval > m.c.o.MetadataMaxAge })
}

func (m *metadata) topicsInUse() map[string]bool {
	c := m.c
	c.mu.Lock()
	users := slices.Collect(maps.Keys(c.users))
	c.mu.Unlock()
	used := map[string]bool{}
	for _, u := range users {
		switch u := u.(type) {
		case *Producer:
			for _, name := range u.sender.Topics() {
				used[name] = true
			}
		case *Consumer:
			u.markTopics(used)
		case *GroupConsumer:
			u.markTopics(used)
		}
	}
	return used
}

func (x *Consumer) markTopics(used map[string]bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, c := range x.cursors {
		used[c.topic] = true
	}
}

func (g *GroupConsumer) markTopics(used map[string]bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for p := range g.claims {
		used[p.Topic] = true
	}
	g.x.markTopics(used)
}
