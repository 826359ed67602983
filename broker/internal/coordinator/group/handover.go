package group

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Changes less than nativeQuietPeriod apart share one assignment.
const (
	nativeQuietPeriod = 30 * time.Millisecond
	nativeMaxDelay    = time.Second
)

// A grant is a member's right to consume and commit one partition. It lasts
// beyond its revocation, until the member releases it. A revocation is never taken
// back, because the release may already be on its way.
type grant struct {
	topic   string
	since   int32 // generation
	revoked int32 // generation; 0: not revoked
}

// plan returns the owner that each subscribed partition should have.
func (g *group) plan(members []*member) map[wire.PartitionID]*member {
	g.topics = map[string]Topic{}
	for _, m := range members {
		for _, name := range m.topics {
			if _, known := g.topics[name]; !known {
				g.topics[name] = g.shard.config.Cluster.Topic(name)
			}
		}
	}
	topics := sortedValues(g.topics)
	layout := newLayout(topics, members)
	layout.assign(g.protocol)
	target := map[wire.PartitionID]*member{}
	for t, topic := range topics {
		for p, owner := range layout.topics[t].owners {
			target[wire.PartitionID{Topic: topic.ID, Partition: int32(p)}] = members[owner]
		}
	}
	return target
}

// assign ends PreparingRebalance. It grants free partitions and revokes those
// that have to move.
func (g *group) assign() {
	members := g.sortedMembers()
	target, changed := g.plan(members), map[*member]bool{}
	g.state, g.heirs = wire.GroupCompletingRebalance, map[wire.PartitionID]*member{}
	for _, m := range members {
		m.awaited = 0
		for id, grant := range m.grants {
			if target[id] != m || grant.revoked != 0 {
				changed[m] = g.revoke(m, id) || changed[m]
				g.heirs[id] = target[id]
			}
		}
	}
	names := g.topicNames()
	for id, m := range target {
		switch {
		case g.owners[id] == nil || g.owners[id] != m && mem.Mutant("two owners"):
			g.grant(m, id, names[id.Topic])
			changed[m] = true
		case g.heirs[id] == m:
			m.awaited++
		}
	}
	g.publish(slices.DeleteFunc(members, func(m *member) bool { return !changed[m] && m.complete == (m.awaited == 0) })...)
	g.maybeSettle()
}

func (g *group) topicNames() map[wire.TopicID]string {
	names := make(map[wire.TopicID]string, len(g.topics))
	for _, t := range g.topics {
		names[t.ID] = t.Name
	}
	return names
}

// grant and revoke take effect in the generation that the next publish begins.
func (g *group) grant(m *member, id wire.PartitionID, topic string) {
	m.grants[id], g.owners[id] = grant{topic: topic, since: g.generation + 1}, m
}

func (g *group) revoke(m *member, id wire.PartitionID) (changed bool) {
	if !m.releasing {
		m.releasing = true
		m.releaseTimer.Reset(m.rebalanceTimeout)
	}
	grant := m.grants[id]
	if grant.revoked != 0 {
		return false
	}
	grant.revoked = g.generation + 1
	m.grants[id] = grant
	return true
}

// release frees what was revoked from m up to a generation and passes it on.
func (g *group) release(m *member, generation int32) {
	released, remaining := map[wire.PartitionID]string{}, false
	for id, grant := range m.grants {
		switch {
		case grant.revoked > generation:
			remaining = true
		case grant.revoked != 0:
			released[id] = grant.topic
			delete(m.grants, id)
			delete(g.owners, id)
		}
	}
	if len(released) == 0 {
		return
	}
	if m.releasing = remaining; remaining {
		m.releaseTimer.Reset(m.rebalanceTimeout)
	} else {
		m.releaseTimer.Stop()
	}
	g.saveMember(m) // before the heirs, so that no prefix of the log has two owners
	if g.state != wire.GroupCompletingRebalance {
		return // the coming assignment finds them free
	}
	heirs := map[*member]bool{}
	for id, topic := range released {
		if heir := g.heirs[id]; heir != nil {
			g.grant(heir, id, topic)
			heir.awaited--
			heirs[heir] = true
		}
		delete(g.heirs, id)
	}
	g.publish(slices.SortedFunc(maps.Keys(heirs), compareMembers)...)
	g.maybeSettle()
}

func (g *group) maybeSettle() {
	if len(g.heirs) == 0 {
		g.settle(wire.GroupStable)
	}
}

// publish begins a new generation for the members whose assignments have changed.
func (g *group) publish(members ...*member) {
	if len(members) == 0 {
		return
	}
	g.generation++
	g.save()
	for _, m := range members {
		m.generation = g.generation
		m.complete = m.awaited == 0 && g.state != wire.GroupPreparingRebalance
		g.saveMember(m)
		g.notify(m)
	}
}

// notify sends m its assignment, once committed, if a heartbeat is waiting.
func (g *group) notify(m *member) {
	if done := m.poll; done != nil {
		m.poll = nil
		m.pollTimer.Stop()
		g.shard.Commit(result(done, m.currentAssignment()))
	}
}

func (m *member) currentAssignment() wire.GroupAssignment {
	return wire.GroupAssignment{Generation: m.generation, Complete: m.complete, Partitions: m.granted(false)}
}

func (m *member) granted(withRevoked bool) (topics []wire.GroupTopic) {
	for _, id := range sortedIDs(m.grants) {
		if grant := m.grants[id]; grant.revoked == 0 || withRevoked {
			topics = appendPartition(topics, grant.topic, id)
		}
	}
	return topics
}

// appendPartition takes partitions in ascending order.
func appendPartition(topics []wire.GroupTopic, name string, id wire.PartitionID) []wire.GroupTopic {
	if len(topics) == 0 || topics[len(topics)-1].ID != id.Topic {
		topics = append(topics, wire.GroupTopic{Name: name, ID: id.Topic})
	}
	last := &topics[len(topics)-1]
	last.Partitions = append(last.Partitions, id.Partition)
	return topics
}

// resumeNative rebuilds the plan after a load. Every strategy leaves its own
// result as it is, so nothing changes for a stable group.
func (g *group) resumeNative() {
	g.rebalance = rebalance{began: g.shard.Now().Mono, cause: "the coordinator changed during a rebalance"}
	if rebalancing(g.state) {
		g.rebalance.changes++
	}
	g.assign()
}

// checkTopics rebalances if a subscribed topic was created, deleted or grown.
func (g *group) checkTopics() {
	if g.state == wire.GroupPreparingRebalance {
		return
	}
	var changed []string
	for name, t := range g.topics {
		if g.shard.config.Cluster.Topic(name) != t {
			changed = append(changed, name)
		}
	}
	if len(changed) > 0 {
		g.prepareRebalance(fmt.Sprintf("the partitions of topic %s changed", slices.Min(changed)))
	}
}
