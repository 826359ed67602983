package group

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// The assignors that members of a consumer group may ask for.
const (
	uniformAssignor = "uniform"
	rangeAssignor   = "range"
)

// firstEpoch is a member's epoch until a target assignment includes it. No target
// has this epoch, so a member that was removed and joins again under the same id
// does not make its old commits valid.
const firstEpoch = 1

// Refusals of the consumer protocol that Kafka has codes of its own for.
var (
	ErrStaleEpoch         = wire.Errorf(wire.CodeIllegalGeneration, "the member epoch is not the current one")
	ErrUnreleasedInstance = wire.Errorf(wire.CodeFencedInstance, "another member has this instance id, and has neither left nor expired")
	ErrUnknownAssignor    = wire.Errorf(wire.CodeInvalidRequest, "the assignor must be %s or %s", uniformAssignor, rangeAssignor)
)

// consumerState is what a member has only in a consumer group.
type consumerState struct {
	previousEpoch int32                       // named by its last heartbeat, whose response may be lost
	away          bool                        // a static member has stopped, and its partitions wait for its successor
	target        map[wire.PartitionID]string // with topic names; nil until a target assignment includes it
	askedAt       time.Duration               // when releasing was set
}

func (g *group) isConsumer() bool { return g.protocolType == kafkagroup.ConsumerType }

func (m *member) isClassic() bool { return len(m.protocols) > 0 }

// HeartbeatConsumer serves the one request by which a member of a consumer group
// joins, subscribes, releases partitions and leaves. It needs feature level 3.
func (c *Coordinator) HeartbeatConsumer(req kafkagroup.Heartbeat, done func(kafkagroup.HeartbeatResult, error)) {
	if err := checkHeartbeat(&req); err != nil {
		failure(done)(err)
		return
	}
	c.inShard(req.Group, failure(done), func(s *machine) error {
		if req.Generation == kafkagroup.JoinEpoch {
			return s.joinConsumer(&req, done)
		}
		g, m, err := s.consumer(req.GroupMember)
		if err != nil {
			return err
		}
		switch {
		case req.Generation == kafkagroup.LeaveEpoch:
			g.remove(m, "left")
		case req.Generation == kafkagroup.AwayEpoch:
			m.away = true
			g.renew(m)
			g.saveMember(m)
			g.reconcile(m, nothing)
		default:
			return g.heartbeatConsumer(m, &req, done)
		}
		s.Commit(result(done, kafkagroup.HeartbeatResult{Epoch: req.Generation}))
		return nil
	})
}

func checkHeartbeat(req *kafkagroup.Heartbeat) error {
	invalid := func(why string) error { return wire.Errorf(wire.CodeInvalidRequest, "%s", why) }
	switch joins := req.Generation == kafkagroup.JoinEpoch; {
	case req.Member == "":
		return invalid("the member id is empty")
	case req.Generation < kafkagroup.AwayEpoch:
		return invalid("the member epoch is below -2")
	case req.Generation == kafkagroup.AwayEpoch && req.Instance == "":
		return invalid("member epoch -2 needs an instance id")
	case joins && (req.RebalanceTimeout <= 0 || req.Topics == nil && req.Pattern == nil):
		return invalid("the first heartbeat needs a rebalance timeout, and topics or a regular expression")
	case joins && (req.Owned == nil || len(req.Owned) > 0):
		return invalid("the first heartbeat needs an empty list of owned partitions")
	case len(req.Rack) > wire.MaxGroupName:
		return invalid(fmt.Sprintf("a rack id is limited to %d bytes", wire.MaxGroupName))
	case req.Assignor != "" && req.Assignor != uniformAssignor && req.Assignor != rangeAssignor:
		return ErrUnknownAssignor
	}
	return checkJoin(req.Member, req.Instance, req.SessionTimeout)
}

// consumer finds a member that uses the consumer protocol.
func (s *machine) consumer(who wire.GroupMember) (*group, *member, error) {
	g, m, err := s.member(who)
	if err == nil && (!g.isConsumer() || m.isClassic() || who.Instance != "" && who.Instance != m.instance) {
		err = wire.Errorf(wire.CodeUnknownMember, "member %q joined with another protocol or instance id", m.id)
	}
	return g, m, err
}

// updated returns p with the fields that req sets. What a pattern has matched
// stays until SetMatches replaces it.
func (p profile) updated(req *kafkagroup.Heartbeat) profile {
	next := newProfile(req.Client, req.Host, req.SessionTimeout, cmp.Or(req.RebalanceTimeout, p.rebalanceTimeout))
	next.rack, next.assignor = cmp.Or(req.Rack, p.rack), cmp.Or(req.Assignor, p.assignor)
	next.named, next.pattern = p.named, *cmp.Or(req.Pattern, &p.pattern)
	if req.Topics != nil {
		next.named = sortedSet(req.Topics)
	}
	if next.pattern != "" {
		next.matched = p.matched
	}
	next.topics = sortedSet(next.named, next.matched)
	return next
}

func sortedSet(lists ...[]string) []string {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// joinConsumer adds a member, or gives it what it or its predecessor still holds.
func (s *machine) joinConsumer(req *kafkagroup.Heartbeat, done func(kafkagroup.HeartbeatResult, error)) error {
	g, err := s.groupOrNew(req.Group)
	if err != nil {
		return err
	}
	var inherited profile
	m := cmp.Or(g.members[req.Member], g.instances[req.Instance])
	switch {
	case m == nil:
	case m.instance != req.Instance:
		return wire.Errorf(wire.CodeInvalidRequest, "member %q joined with another instance id", m.id)
	case g.isConsumer() && m.id != req.Member && !m.away && !m.isClassic():
		return ErrUnreleasedInstance
	case req.Pattern != nil && *req.Pattern == m.pattern:
		inherited.matched = m.matched
	}
	joiner := &member{id: req.Member, instance: req.Instance, profile: inherited.updated(req)}
	if err := g.checkConsumer(joiner, m); err != nil {
		return err
	}
	if err := g.becomeConsumer(); err != nil {
		return err
	}
	resubscribed := m != nil && !slices.Equal(m.topics, joiner.topics)
	if m = g.admit(joiner, m); resubscribed {
		g.beginEpoch() // or it would start to read its predecessor's topics
	}
	s.Commit(result(done, g.advance(m, req)))
	return nil
}

// admit adds joiner to a consumer group, in the place of m unless that is nil. It
// returns the member that now stands for joiner.
func (g *group) admit(joiner, m *member) *member {
	if m == nil {
		m = joiner
		m.generation, m.grants = firstEpoch, map[wire.PartitionID]grant{}
		g.attach(m)
		g.prepareRebalance(fmt.Sprintf("%s joined", m))
	} else {
		g.setReleasing(m, m.id == joiner.id && m.hasRevoked()) // joining again buys no time
		g.setProfile(m, joiner.profile)
		if m.id != joiner.id {
			g.replace(m, joiner.id)
		}
	}
	m.away, m.complete, m.assignment = false, false, nil
	g.renew(m)
	g.saveMember(m)
	return m
}

// setProfile saves p if it is new, and starts a rebalance if it affects the assignment.
func (g *group) setProfile(m *member, p profile) {
	if !slices.Equal(m.topics, p.topics) || m.assignor != p.assignor || m.isClassic() != (len(p.protocols) > 0) {
		g.prepareRebalance(fmt.Sprintf("%s changed its subscription", m))
	}
	before := g.memberRecord(m).Value
	if m.profile = p; !bytes.Equal(g.memberRecord(m).Value, before) {
		g.saveMember(m)
	}
}

func (g *group) heartbeatConsumer(m *member, req *kafkagroup.Heartbeat, done func(kafkagroup.HeartbeatResult, error)) error {
	if err := m.checkEpoch(req); err != nil {
		g.shard.stats.fenced.Add(1)
		return err
	}
	declares := req.Topics != nil || req.Pattern != nil || req.Rack != "" || req.Assignor != "" || req.RebalanceTimeout != 0
	if declares || req.SessionTimeout != m.sessionTimeout {
		p := m.updated(req)
		if err := g.checkConsumer(&member{profile: p}, m); err != nil {
			return err
		}
		g.setProfile(m, p)
	}
	if g.renew(m); g.shard.CutOff() {
		return errCutOff
	}
	if r := g.advance(m, req); declares || req.Owned != nil || r.HasAssignment {
		g.shard.Commit(result(done, r)) // neither side says anything twice
	} else {
		done(r, nil)
	}
	return nil
}

// checkEpoch fences a member that has missed more than the last response.
func (m *member) checkEpoch(req *kafkagroup.Heartbeat) error {
	repeated := req.Generation == m.previousEpoch && m.holdsAll(req.Owned)
	if m.away || req.Generation != m.generation && !repeated {
		return m.errEpoch(req.Generation)
	}
	return nil
}

func (m *member) holdsAll(ids map[wire.PartitionID]bool) bool {
	for id := range ids {
		if _, held := m.grants[id]; !held {
			return false
		}
	}
	return true
}

func (m *member) errEpoch(epoch int32) error {
	if epoch > m.generation {
		return laterGeneration{ErrStaleEpoch}
	}
	return ErrStaleEpoch
}

// advance reconciles m and returns its response. That repeats the assignment until
// the member reports it back, since a client may retry without knowing what it missed.
func (g *group) advance(m *member, req *kafkagroup.Heartbeat) kafkagroup.HeartbeatResult {
	m.previousEpoch = req.Generation
	// In a stable group no member holds more than its target, so the counts suffice.
	settled := g.state == wire.GroupStable && m.complete && m.generation == g.generation && len(m.grants) == len(m.target)
	if !settled {
		g.reconcile(m, req.Owned)
	}
	if req.Owned != nil {
		m.complete = !m.releasing && len(req.Owned) == len(m.grants) && m.holdsAll(req.Owned)
	}
	full := req.Owned != nil && req.RebalanceTimeout != 0
	r := kafkagroup.HeartbeatResult{Epoch: m.generation, Pattern: m.pattern,
		HasAssignment: full || !m.complete || req.Generation != m.generation,
		Waiting:       g.state == wire.GroupPreparingRebalance || g.unreconciled[m]}
	if r.HasAssignment {
		r.Assignment = m.granted(false)
	}
	return r
}

// SetMatches subscribes a member to the topics, in order of name, that its pattern
// matches. The caller finds them after each heartbeat: it knows the member's rights,
// and a slow pattern must not hold up the shard.
func (c *Coordinator) SetMatches(who wire.GroupMember, pattern string, topics []string, done func(changed bool, err error)) {
	c.inShard(who.Group, failure(done), func(s *machine) error {
		g, m, err := s.consumer(who)
		if err != nil {
			return err
		}
		changed := m.pattern == pattern && !slices.Equal(m.matched, topics)
		if changed {
			p := m.profile
			p.matched, p.topics = topics, sortedSet(p.named, topics)
			if err := g.checkConsumer(&member{profile: p}, m); err != nil {
				return err
			}
			g.setProfile(m, p)
		}
		done(changed, nil)
		return nil
	})
}

// checkConsumerCommit accepts the member's epoch, and an earlier one for partitions
// that it has held since then. So a commit may race with a heartbeat.
func (m *member) checkConsumerCommit(epoch int32, offsets []wire.GroupOffset) error {
	moved := func(o wire.GroupOffset) bool {
		grant, held := m.grants[o.ID]
		return !held || grant.since > epoch
	}
	switch {
	case m.isClassic() && epoch != m.generation:
		return errGeneration(epoch, m.generation)
	case m.away || epoch > m.generation || epoch < m.generation && slices.ContainsFunc(offsets, moved):
		return m.errEpoch(epoch)
	}
	return nil
}

// CheckReader refuses a fetch of offsets in the name of a member that a consumer
// group does not have. Other groups do not identify readers.
func (c *Coordinator) CheckReader(who wire.GroupMember, done func(error)) {
	c.inShard(who.Group, done, func(s *machine) error {
		if g := s.groups[who.Group]; g != nil && g.isConsumer() {
			_, m, err := s.member(who)
			if err != nil {
				return err
			}
			if who.Generation > m.generation {
				return m.errEpoch(who.Generation)
			}
		}
		done(nil)
		return nil
	})
}
