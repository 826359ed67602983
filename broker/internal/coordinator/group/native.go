package group

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// Join adds a native member or changes its subscription. Partitions follow
// through Heartbeat, except that a static member takes over its predecessor's.
func (c *Coordinator) Join(req *wire.JoinGroupRequest, host string, done func(wire.GroupAssignment, error)) {
	c.inShard(req.Group, failure(done), func(s *machine) error {
		m, err := newNativeMember(req, host)
		if err != nil {
			return err
		}
		if req.Generation != 0 {
			if _, _, err := s.member(req.GroupMember); err != nil {
				return err
			}
		}
		g, err := s.groupOrNew(req.Group)
		if err != nil {
			return err
		}
		if m, err = g.joinNative(req, m); err != nil {
			return err
		}
		s.Commit(result(done, m.currentAssignment()))
		return nil
	})
}

func millis(n uint32) time.Duration { return time.Duration(n) * time.Millisecond }

func newNativeMember(req *wire.JoinGroupRequest, host string) (*member, error) {
	switch {
	case req.Member == "":
		return nil, wire.Errorf(wire.CodeInvalidRequest, "the member id is empty")
	case req.Strategy > wire.StrategyRoundRobin:
		return nil, wire.Errorf(wire.CodeInvalidRequest, "unknown %s", req.Strategy)
	case len(req.Topics) > wire.MaxGroupTopics:
		return nil, wire.Errorf(wire.CodeGroupLimit, "subscription to %d topics; the limit is %d", len(req.Topics), wire.MaxGroupTopics)
	}
	for _, name := range req.Topics {
		if !wire.ValidName(name) {
			return nil, wire.Errorf(wire.CodeInvalidName, "%.*q is not a topic name", wire.MaxName, name)
		}
	}
	m := &member{id: req.Member, instance: req.Instance, grants: map[wire.PartitionID]grant{},
		profile: newProfile(req.Client, host, millis(req.SessionMillis), millis(req.RebalanceMillis))}
	m.topics = slices.Compact(slices.Sorted(slices.Values(req.Topics)))
	return m, checkJoin(m.id, m.instance, m.sessionTimeout)
}

func (g *group) checkNative(req *wire.JoinGroupRequest) error {
	active := len(g.members) > 0
	switch {
	case active && !g.isNative(), shares{g}.isQueue():
		return g.errProtocolType()
	case active && g.protocol != req.Strategy.String():
		return wire.Errorf(wire.CodeInconsistentProtocol, "group %q uses the %s strategy, not %s; stop its members to change that", g.name, g.protocol, req.Strategy)
	case req.Temporary != g.temporary && (active || len(g.offsets)+len(g.pending) > 0):
		return wire.Errorf(wire.CodeInconsistentProtocol, "group %q already exists with temporary=%t", g.name, g.temporary)
	}
	return nil
}

// joinNative returns the member that now stands for joiner.
func (g *group) joinNative(req *wire.JoinGroupRequest, joiner *member) (*member, error) {
	m := g.members[joiner.id]
	if m == nil {
		m = g.instances[joiner.instance]
	}
	if err := g.checkNative(req); err != nil {
		return nil, err
	}
	if err := g.checkCapacity(joiner, m); err != nil {
		return nil, err
	}
	if m == nil {
		g.protocolType, g.protocol, g.temporary = wire.NativeProtocol, req.Strategy.String(), req.Temporary
		g.attach(joiner)
		g.prepareRebalance(fmt.Sprintf("%s joined", joiner))
		g.publish(joiner)
		return joiner, nil
	}
	resubscribed := !slices.Equal(m.topics, joiner.topics)
	m.profile = joiner.profile
	g.renew(m)
	if m.id != joiner.id {
		g.replace(m, joiner.id)
		g.release(m, m.generation)
		g.checkTopics() // it must not take an outdated assignment for a stable one
	}
	if resubscribed {
		g.prepareRebalance(fmt.Sprintf("%s changed its subscription", m))
		for id, grant := range m.grants {
			if !m.subscribes(grant.topic) {
				g.revoke(m, id)
			}
		}
		g.publish(m)
	}
	return m, nil
}

// Heartbeat renews a native member's session and responds with its assignment
// once that is newer than who.Generation, or with generation 0 after maxWait.
// Unless the assignment changes it never waits for the log.
func (c *Coordinator) Heartbeat(who wire.GroupMember, maxWait time.Duration, done func(wire.GroupAssignment, error)) {
	c.asMember(who, true, failure(done), func(g *group, m *member) error {
		g.renew(m)
		failParked(&m.poll, nil)
		m.poll = done
		m.pollTimer.Reset(min(maxWait, m.sessionTimeout/3))
		if who.Generation < m.generation {
			g.notify(m)
		}
		return nil
	})
}

// Sync releases the partitions revoked from a native member up to who.Generation.
func (c *Coordinator) Sync(who wire.GroupMember, done func(error)) {
	c.asMember(who, true, done, func(g *group, m *member) error {
		if who.Generation > m.generation {
			return errGeneration(who.Generation, m.generation)
		}
		g.release(m, who.Generation)
		g.shard.Commit(done)
		return nil
	})
}

// A laterGeneration refuses a generation that this coordinator has not reached. A
// successor may have issued it, so the refusal holds only if this one still leads.
type laterGeneration struct{ error }

func (e laterGeneration) Unwrap() error { return e.error }

func errGeneration(got, current int32) error {
	err := wire.Errorf(wire.CodeIllegalGeneration, "generation %d is not the current one, %d", got, current)
	if got > current {
		return laterGeneration{err}
	}
	return err
}
