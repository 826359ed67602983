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

// A consumerGroup moves its members towards a target assignment. The group's generation is the target's epoch.
type consumerGroup struct {
	assigner
	unreconciled map[*consumerMember]bool // have yet to reach their targets
}

// A consumerMember is a member of a consumer group. It may use the classic protocol.
type consumerMember struct {
	holder
	subscription
	epoch         int32
	previousEpoch int32                       // named by its last heartbeat, whose response may be lost
	informed      bool                        // it is known to have its assignment
	away          bool                        // a static member has stopped, and its partitions wait for its successor
	target        map[wire.PartitionID]string // with topic names; nil until a target assignment includes it
	askedAt       time.Duration               // when releasing was set

	// classicAssignment is stored during a conversion, for a coordinator that loads the group as a classic one.
	classicAssignment []byte
}

// A subscription is what a member of a consumer group declares beyond its profile.
type subscription struct {
	rack, assignor, pattern string
	named, matched          []string     // sorted; the profile's topics are their union
	protocols               protocolList // in place of the other fields, if the member uses the classic protocol
}

func (g *group) isConsumer() bool { return g.protocolType == kafkagroup.ConsumerType }

func (s subscription) isClassic() bool { return len(s.protocols) > 0 }

func newConsumerMember(base *membership, s subscription) *consumerMember {
	return &consumerMember{holder: holder{membership: base, grants: grantSet{}}, subscription: s}
}

func (m *consumerMember) offered() protocolList { return m.protocols }

func (m *consumerMember) size() int {
	n := m.membership.size() + m.protocols.size() + len(m.pattern)
	return n + len(m.classicAssignment) + max(len(m.grants), len(m.target))*offsetOverhead
}

func (m *consumerMember) stored() storedMember {
	return storedMember{membership: m.membership, subscription: m.subscription, assignment: m.classicAssignment,
		generation: m.epoch, complete: m.informed, grants: m.grants, previousEpoch: m.previousEpoch, away: m.away, extended: true}
}

func (g *consumerGroup) restore(s storedMember) member {
	return &consumerMember{holder: holder{membership: s.membership, grants: s.grants}, subscription: s.subscription,
		classicAssignment: s.assignment, epoch: s.generation, informed: s.complete, previousEpoch: s.previousEpoch, away: s.away}
}

func (g *consumerGroup) onAttach(m member) { g.addHolder(&m.(*consumerMember).holder) }
func (g *consumerGroup) onDetach(m member) { g.removeHolder(&m.(*consumerMember).holder) }
func (g *consumerGroup) onEmpty()          { g.topics, g.unreconciled = nil, nil }
func (g *consumerGroup) endPhase()         { g.beginEpoch() }

func (g *consumerGroup) describeMember(who member, d *wire.MemberDescription) {
	m := who.(*consumerMember)
	d.Partitions, d.Blocking, d.Assignment = m.grants.list(true), m.releasing, m.classicAssignment
	d.Overdue = d.Overdue || m.away
}

// HeartbeatConsumer serves the one request by which a member of a consumer group
// joins, subscribes, releases partitions and leaves.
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
			return g.heartbeat(m, &req, done)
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
func (s *machine) consumer(who wire.GroupMember) (*consumerGroup, *consumerMember, error) {
	g, found, err := s.member(who)
	if err != nil {
		return nil, nil, err
	}
	m, ok := found.(*consumerMember)
	if !ok || m.isClassic() || who.Instance != "" && who.Instance != m.instance {
		return nil, nil, wire.Errorf(wire.CodeUnknownMember, "member %q joined with another protocol or instance id", who.Member)
	}
	return g.kind.(*consumerGroup), m, nil
}

// declared returns an unattached member with the fields that req sets, and otherwise the fields
// of old. What a pattern has matched stays until SetMatches replaces it.
func declared(req *kafkagroup.Heartbeat, old subscription, oldRebalanceTimeout time.Duration) *consumerMember {
	s := subscription{rack: cmp.Or(req.Rack, old.rack), assignor: cmp.Or(req.Assignor, old.assignor),
		named: old.named, pattern: *cmp.Or(req.Pattern, &old.pattern)}
	if req.Topics != nil {
		s.named = sortedSet(req.Topics)
	}
	if s.pattern != "" {
		s.matched = old.matched
	}
	p := newProfile(req.Client, req.Host, req.SessionTimeout, cmp.Or(req.RebalanceTimeout, oldRebalanceTimeout))
	p.topics = sortedSet(s.named, s.matched)
	return newConsumerMember(&membership{id: req.Member, instance: req.Instance, profile: p}, s)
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
	old := cmp.Or(g.members[req.Member], g.instances[req.Instance])
	if old != nil && old.base().instance != req.Instance {
		return wire.Errorf(wire.CodeInvalidRequest, "member %q joined with another instance id", old.base().id)
	}
	var inherited subscription
	if m, ok := old.(*consumerMember); ok {
		if m.id != req.Member && !m.away && !m.isClassic() {
			return ErrUnreleasedInstance
		}
		if req.Pattern != nil && *req.Pattern == m.pattern {
			inherited.matched = m.matched
		}
	}
	joiner := declared(req, inherited, 0)
	if err := g.checkSubscriber(joiner, old); err != nil {
		return err
	}
	if err := g.becomeConsumer(); err != nil {
		return err
	}
	s.Commit(result(done, g.kind.(*consumerGroup).join(joiner, req)))
	return nil
}

// join admits a member that has passed the checks of joinConsumer, and returns its response.
func (g *consumerGroup) join(joiner *consumerMember, req *kafkagroup.Heartbeat) kafkagroup.HeartbeatResult {
	old, _ := cmp.Or(g.members[joiner.id], g.instances[joiner.instance]).(*consumerMember)
	resubscribed := old != nil && !slices.Equal(old.topics, joiner.topics)
	m := g.admit(joiner, old)
	if resubscribed {
		g.beginEpoch() // or it would start to read its predecessor's topics
	}
	return g.advance(m, req)
}

// admit adds joiner, in the place of m unless m is nil. It returns the member that now stands for joiner.
func (g *consumerGroup) admit(joiner, m *consumerMember) *consumerMember {
	if m == nil {
		m = joiner
		m.epoch = firstEpoch
		g.attach(m)
		g.prepareRebalance(fmt.Sprintf("%s joined", m))
	} else {
		g.setReleasing(m, m.id == joiner.id && m.hasRevoked()) // joining again buys no time
		g.redeclare(m, joiner)
		if m.id != joiner.id {
			g.replace(m, joiner.id)
		}
	}
	m.away, m.informed, m.classicAssignment = false, false, nil
	g.renew(m)
	g.saveMember(m)
	return m
}

// redeclare gives m the profile and subscription of next. It saves them if they are new, and
// starts a rebalance if they affect the assignment.
func (g *consumerGroup) redeclare(m, next *consumerMember) {
	if !slices.Equal(m.topics, next.topics) || m.assignor != next.assignor || m.isClassic() != next.isClassic() {
		g.prepareRebalance(fmt.Sprintf("%s changed its subscription", m))
	}
	before := g.memberRecord(m).Value
	m.profile, m.subscription = next.profile, next.subscription
	if !bytes.Equal(g.memberRecord(m).Value, before) {
		g.saveMember(m)
	}
}

func (g *consumerGroup) heartbeat(m *consumerMember, req *kafkagroup.Heartbeat, done func(kafkagroup.HeartbeatResult, error)) error {
	if err := m.checkEpoch(req); err != nil {
		g.shard.stats.fenced.Add(1)
		return err
	}
	declares := req.Topics != nil || req.Pattern != nil || req.Rack != "" || req.Assignor != "" || req.RebalanceTimeout != 0
	if declares || req.SessionTimeout != m.sessionTimeout {
		next := declared(req, m.subscription, m.rebalanceTimeout)
		if err := g.checkSubscriber(next, m); err != nil {
			return err
		}
		g.redeclare(m, next)
	}
	g.renew(m)
	if g.shard.CutOff() {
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
func (m *consumerMember) checkEpoch(req *kafkagroup.Heartbeat) error {
	repeated := req.Generation == m.previousEpoch && m.holdsAll(req.Owned)
	if m.away || req.Generation != m.epoch && !repeated {
		return m.errEpoch(req.Generation)
	}
	return nil
}

func (m *consumerMember) holdsAll(ids map[wire.PartitionID]bool) bool {
	for id := range ids {
		if _, held := m.grants[id]; !held {
			return false
		}
	}
	return true
}

func (m *consumerMember) errEpoch(epoch int32) error {
	if epoch > m.epoch {
		return laterGeneration{ErrStaleEpoch}
	}
	return ErrStaleEpoch
}

// advance reconciles m and returns its response. That repeats the assignment until
// the member reports it back, since a client may retry without knowing what it missed.
func (g *consumerGroup) advance(m *consumerMember, req *kafkagroup.Heartbeat) kafkagroup.HeartbeatResult {
	m.previousEpoch = req.Generation
	// In a stable group no member holds more than its target, so the counts suffice.
	settled := g.state == wire.GroupStable && m.informed && m.epoch == g.generation && len(m.grants) == len(m.target)
	if !settled {
		g.reconcile(m, req.Owned)
	}
	if req.Owned != nil {
		m.informed = !m.releasing && len(req.Owned) == len(m.grants) && m.holdsAll(req.Owned)
	}
	full := req.Owned != nil && req.RebalanceTimeout != 0
	r := kafkagroup.HeartbeatResult{Epoch: m.epoch, Pattern: m.pattern,
		HasAssignment: full || !m.informed || req.Generation != m.epoch,
		Waiting:       g.state == wire.GroupPreparingRebalance || g.unreconciled[m]}
	if r.HasAssignment {
		r.Assignment = m.grants.list(false)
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
			next := newConsumerMember(&membership{profile: m.profile}, m.subscription)
			next.matched, next.topics = topics, sortedSet(m.named, topics)
			if err := g.checkSubscriber(next, m); err != nil {
				return err
			}
			g.redeclare(m, next)
		}
		done(changed, nil)
		return nil
	})
}

// checkGeneration accepts the member's epoch, and an earlier one for partitions
// that it has held since then. So a commit may race with a heartbeat.
func (g *consumerGroup) checkGeneration(who member, epoch int32, offsets []wire.GroupOffset, _ bool) error {
	m := who.(*consumerMember)
	moved := func(o wire.GroupOffset) bool {
		grant, held := m.grants[o.ID]
		return !held || grant.since > epoch
	}
	switch {
	case m.isClassic() && epoch != m.epoch:
		return errGeneration(epoch, m.epoch)
	case m.away || epoch > m.epoch || epoch < m.epoch && slices.ContainsFunc(offsets, moved):
		return m.errEpoch(epoch)
	}
	return nil
}

// CheckReader refuses a fetch of offsets in the name of a member that a consumer
// group does not have. Other groups do not identify readers.
func (c *Coordinator) CheckReader(who wire.GroupMember, done func(error)) {
	c.inShard(who.Group, done, func(s *machine) error {
		if g := s.groups[who.Group]; g != nil && g.isConsumer() {
			_, found, err := s.member(who)
			if err != nil {
				return err
			}
			m := found.(*consumerMember)
			if who.Generation > m.epoch {
				return m.errEpoch(who.Generation)
			}
		}
		done(nil)
		return nil
	})
}
