package group

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	topicCheckInterval = time.Second
	expiryInterval     = 30 * time.Second
	// shortRetention applies to groups that are temporary or have no offsets. It
	// lets a member whose session has expired come back.
	shortRetention = 5 * time.Minute
)

// A machine holds the groups of one shard.
type machine struct {
	*shard.Shard
	config *Config
	stats  *stats

	groups    map[string]*group
	loaded    map[string]map[string]storedMember // by group and id, until Start, when each group's kind is known
	sampler   sampler
	bytes     int                                // counted against maxShardBytes
	txnGroups map[wire.ProducerID]map[string]int // number of pending offsets by producer and group
	verifying map[wire.ProducerID]*verification
	queries   []*lagQuery
	losses    lossCheck
	backlogs  map[string]topicBacklogs // by group; not stored, since the leaders repeat them
	lowSpace  lowSpace
	readers   readerIndex
	awaited   map[wire.TopicID]bool // a broker keeps expired records for a group of this shard
	grown     *coord.Image          // as of which added partitions have offsets; nil until the shard has a group
	changes   *changeLog            // may be nil
	ticking   bool
}

func (c *Coordinator) newMachine(s *shard.Shard) *machine {
	m := &machine{Shard: s, config: &c.config, stats: &c.stats, groups: map[string]*group{}, loaded: map[string]map[string]storedMember{},
		txnGroups: map[wire.ProducerID]map[string]int{}, verifying: map[wire.ProducerID]*verification{},
		readers: readerIndex{}, awaited: map[wire.TopicID]bool{},
		backlogs: map[string]topicBacklogs{}, losses: lossCheck{asking: map[wire.NodeID]bool{}, unchecked: map[string]*group{}}}
	m.sampler = sampler{shard: m, poll: c.config.Follow(), awake: map[string]*group{},
		readers: groupIndex[wire.TopicID]{}, subscribers: groupIndex[string]{}}
	return m
}

// Start gives every member a fresh session, so a failover causes no rebalance.
func (s *machine) Start() {
	for name, members := range s.loaded {
		g := s.groups[name]
		for id, stored := range members {
			g.members[id] = g.kind.restore(stored)
		}
	}
	clear(s.loaded)
	for _, g := range sortedValues(s.groups) {
		s.startTicking()
		for _, m := range g.sortedMembers() {
			g.attach(m)
		}
		if g.lastUsed < s.restoredAt() {
			g.adoptRestored()
		}
		g.catchUpGrowths(s.grown)
		if len(g.members) > 0 {
			g.kind.afterLoad()
		} else if g.state != wire.GroupEmpty {
			g.becomeEmpty()
		}
	}
}

// Close implements shard.Machine.
func (s *machine) Close(err error) {
	s.stats.blocked.Delete(s)
	s.stats.usage.Delete(s)
	for _, name := range slices.Sorted(maps.Keys(s.backlogs)) { // a reload within the epoch shows nowhere else
		s.noteMembership(name)
	}
	for _, topic := range slices.Sorted(maps.Keys(s.awaited)) {
		s.noteProgress(topic)
	}
	for _, g := range sortedValues(s.groups) {
		s.stats.remove(g.name)
		for _, m := range g.sortedMembers() {
			m.failWaiting(err)
		}
	}
	for _, v := range sortedValues(s.verifying) {
		for _, c := range v.commits {
			c.done(err)
		}
	}
	for _, q := range s.queries {
		q.done(err)
	}
}

// startTicking starts the periodic work when the shard gets its first group.
func (s *machine) startTicking() {
	if s.ticking {
		return
	}
	s.ticking, s.grown = true, s.config.Image()
	for _, g := range s.groups {
		s.sampler.wake(g)
	}
	s.checkBlocked()
	s.Post(s.checkLosses)
	s.sampler.checked = s.config.Image()
	s.NewTimer(s.sampler.checkTopics).Reset(topicCheckInterval)
	s.everyGroup(resumeAfter, func(g *group) {
		if share, ok := g.kind.(*shareGroup); ok {
			share.resume()
		}
	})
	s.everyGroup(expiryInterval, (*group).expire)
	s.sampler.schedule(time.Second)
}

// everyGroup leaves out the groups that rest.
func (s *machine) everyGroup(interval time.Duration, f func(*group)) {
	s.NewTimer(func() {
		for _, g := range sortedValues(s.sampler.awake) {
			f(g)
		}
		s.everyGroup(interval, f)
	}).Reset(interval)
}

// groupOrNew returns the named group. A new one is not part of the shard until it
// is saved, so a request that is then refused leaves nothing behind.
func (s *machine) groupOrNew(name string) (*group, error) {
	if g := s.groups[name]; g != nil {
		return g, nil
	}
	if len(s.groups) >= maxShardGroups {
		return nil, wire.Errorf(wire.CodeGroupLimit, "shard %d has reached the limit of %d groups; delete unused groups", s.Partition(), maxShardGroups)
	}
	g := s.newGroup(name)
	g.touch()
	return g, nil
}

// member finds the sender of a request.
func (s *machine) member(who wire.GroupMember) (*group, member, error) {
	if g := s.groups[who.Group]; g != nil {
		if m := g.instances[who.Instance]; m != nil && m.base().id != who.Member {
			return nil, nil, errFenced(who.Instance)
		}
		if m := g.members[who.Member]; m != nil && (who.Instance == "" || who.Instance == m.base().instance || !g.isClassic()) {
			return g, m, nil
		}
	}
	return nil, nil, wire.Errorf(wire.CodeUnknownMember, "group %q has no member %.255q", who.Group, cmp.Or(who.Member, who.Instance))
}

func errFenced(instance string) error {
	return wire.Errorf(wire.CodeFencedInstance, "another member has joined with instance id %q", instance)
}

// sortedValues and sortedIDs keep decisions independent of map order.
func sortedValues[K cmp.Ordered, V any](m map[K]V) []V {
	values := make([]V, 0, len(m))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[k])
	}
	return values
}

func sortedIDs[V any](m map[wire.PartitionID]V) []wire.PartitionID {
	return slices.SortedFunc(maps.Keys(m), func(a, b wire.PartitionID) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}
