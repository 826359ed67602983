package group

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// A profile is what a member declares when it joins.
type profile struct {
	client, host     string
	sessionTimeout   time.Duration
	rebalanceTimeout time.Duration
	topics           []string              // sorted
	protocols        []kafkagroup.Protocol // classic, in order of preference

	// The consumer protocol.
	rack, assignor, pattern string
	named, matched          []string // sorted; topics is their union
}

func newProfile(client, host string, session, rebalance time.Duration) profile {
	if rebalance <= 0 {
		rebalance = session
	}
	return profile{client: fmt.Sprintf("%.255s", client), host: host, sessionTimeout: session, rebalanceTimeout: min(rebalance, maxRebalanceTimeout)}
}

type member struct {
	id, instance string
	profile
	lastSeen time.Duration
	session  *shard.Timer
	charged  int // bytes counted in the shard

	// Native members.
	generation   int32 // in which its assignment last changed
	complete     bool  // as last published
	awaited      int   // partitions it is the heir of
	grants       map[wire.PartitionID]grant
	releasing    bool // some grants are revoked, and releaseTimer is set
	releaseTimer *shard.Timer
	poll         func(wire.GroupAssignment, error) // a waiting heartbeat
	pollTimer    *shard.Timer
	retries      uint64 // as last reported
	inherited    bool   // it has not reported to this coordinator yet

	// Members of consumer groups also use grants and the release timer. Their generation is
	// the member epoch, and complete says that they are known to have their assignment.
	consumerState

	seat *seat // in a share group, which stores its leaders as the assignment

	// Classic members.
	assignment []byte
	join       func(kafkagroup.ClassicJoined, error) // a waiting JoinGroup
	sync       func(kafkagroup.ClassicSynced, error) // a waiting SyncGroup
}

// String names the member in rebalance causes.
func (m *member) String() string {
	return fmt.Sprintf("member %s (%s at %s)", cmp.Or(m.instance, m.id), m.client, m.host)
}

func (m *member) size() int {
	n := memberOverhead + len(m.assignment) + len(m.pattern) + max(len(m.grants), len(m.target))*offsetOverhead
	for _, t := range m.topics {
		n += len(t) + 16
	}
	for _, p := range m.protocols {
		n += len(p.Name) + len(p.Metadata)
	}
	return n
}

func (m *member) subscribes(topic string) bool {
	_, found := slices.BinarySearch(m.topics, topic)
	return found
}

// failWaiting responds to the member's parked requests.
func (m *member) failWaiting(err error) {
	failParked(&m.poll, err)
	failParked(&m.join, err)
	failParked(&m.sync, err)
}

func failParked[T any](parked *func(T, error), err error) {
	if done := *parked; done != nil {
		*parked = nil
		failure(done)(err)
	}
}

// sortedMembers puts a restarted static member in its predecessor's place.
func (g *group) sortedMembers() []*member {
	return slices.SortedFunc(maps.Values(g.members), compareMembers)
}

func compareMembers(a, b *member) int {
	return cmp.Or(cmp.Compare(a.instance, b.instance), cmp.Compare(a.id, b.id))
}

// attach indexes a member and starts its session.
func (g *group) attach(m *member) {
	g.members[m.id] = m
	g.shard.sampler.wake(g)
	if m.instance != "" {
		g.instances[m.instance] = m
	}
	m.session = g.shard.NewTimer(func() { g.expireSession(m) })
	m.pollTimer = g.shard.NewTimer(func() { failParked(&m.poll, nil) })
	m.releaseTimer = g.shard.NewTimer(func() {
		g.shard.stats.releaseTimeouts.Add(1)
		g.remove(m, "did not release its partitions in time")
	})
	for id := range m.grants {
		g.owners[id] = m
	}
	g.charge(m, m.size())
	g.renew(m)
}

// detach undoes attach.
func (g *group) detach(m *member, err error) {
	delete(g.members, m.id)
	delete(g.instances, m.instance)
	shares{g}.unseat(m)
	m.session.Stop()
	m.pollTimer.Stop()
	m.releaseTimer.Stop()
	for id := range m.grants {
		delete(g.owners, id)
	}
	g.charge(m, 0)
	m.failWaiting(err)
}

func (g *group) charge(m *member, bytes int) {
	g.shard.bytes += bytes - m.charged
	m.charged = bytes
}

func (g *group) renew(m *member) {
	m.lastSeen = g.shard.Now().Mono
	m.session.Reset(m.sessionTimeout)
}

func (g *group) expireSession(m *member) {
	if m.join != nil || m.sync != nil { // it cannot send heartbeats while it waits
		g.renew(m)
		return
	}
	g.shard.stats.timeouts.Add(1)
	g.remove(m, "missed its heartbeats")
}

// replace gives a static member a new id and fences the old one.
func (g *group) replace(m *member, id string) {
	tombstone := shard.Record{Key: g.memberKey(m)}
	g.detach(m, errFenced(m.instance))
	if g.leader == m.id {
		g.leader = id
	}
	m.id, m.retries, m.inherited = id, 0, false
	g.attach(m)
	g.shard.Append(tombstone, g.memberRecord(m), g.record())
}

func (g *group) remove(m *member, reason string) {
	cause := fmt.Sprintf("%s %s", m, reason)
	g.detach(m, wire.Errorf(wire.CodeUnknownMember, "%s", cause))
	if g.leader == m.id && len(g.members) > 0 { // as in Kafka, before a newcomer can take the role
		g.leader = slices.Min(slices.Collect(maps.Keys(g.members)))
	}
	g.prepareRebalance(cause) // first, so that the log never shows a stable group with a gap
	g.shard.Append(shard.Record{Key: g.memberKey(m)})
	if len(g.members) == 0 {
		g.becomeEmpty()
	}
}

// Leave removes a member of any kind. Without a member id it removes the
// static member that has the instance id.
func (c *Coordinator) Leave(who wire.GroupMember, done func(error)) {
	c.inShard(who.Group, done, func(s *machine) error {
		if g := s.groups[who.Group]; g != nil {
			if m := g.instances[who.Instance]; m != nil && who.Member == "" {
				who.Member = m.id
			}
			if g.releaseID(who.Member) {
				g.maybeCompleteJoin()
				done(nil)
				return nil
			}
		}
		g, m, err := s.member(who)
		if err != nil {
			return err
		}
		g.remove(m, "left")
		if g.temporary && len(g.members)+len(g.pending) == 0 {
			g.delete()
		}
		s.Commit(done)
		return nil
	})
}
