package group

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// An assignment tells the member of a share group where to fetch. Several members may have a partition, so
// there is nothing to hand over. A member only finishes its records before it leaves one (share_leaving.go).
// An epoch tells a member that its assignment may have changed.

// shareAssignor is the name of Kafka's only assignor for share groups.
const shareAssignor = "simple"

// A shareGroup spreads its members over the leaders of their partitions. The states of the
// partitions are the group's offsets; see share_state.go.
type shareGroup struct {
	*group
	topics   topicSet               // subscribed, as of the last epoch
	layouts  map[string]shareLayout // of topics
	pools    map[string]*pool       // by subscription
	seats    map[uint64]*seat       // by seat.holder
	locks    *lockIndex             // nil until a heartbeat needs it
	widths   []int                  // [n] counts the seats of width n+1; the last is not 0
	backlog  bool                   // at the last sample, records were ready in a partition with work in progress
	sampling bool                   // a query of watch is in flight
}

type shareMember struct {
	*membership
	rack          string
	epoch         int32  // of the last response to the member
	storedLeaders []byte // seat.leaders as encoded in the member's record
	seat          *seat
}

func (m *shareMember) size() int { return m.membership.size() + len(m.storedLeaders) }

func (m *shareMember) stored() storedMember {
	return storedMember{membership: m.membership, subscription: subscription{rack: m.rack},
		assignment: m.storedLeaders, generation: m.epoch, extended: true}
}

func (g *shareGroup) restore(s storedMember) member {
	return &shareMember{membership: s.membership, rack: s.rack, epoch: s.generation, storedLeaders: s.assignment}
}

func (g *shareGroup) onAttach(member)                                {}
func (g *shareGroup) onDetach(m member)                              { g.unseat(m.(*shareMember)) }
func (g *shareGroup) onEmpty()                                       { g.topics = nil }
func (g *shareGroup) endPhase()                                      {} // its rebalances have no phases
func (g *shareGroup) assignedTopics() topicSet                       { return g.topics }
func (g *shareGroup) isOwned(wire.PartitionID) bool                  { return false }
func (g *shareGroup) describeMember(member, *wire.MemberDescription) {}

func (g *shareGroup) onChange() {
	if len(g.members) > 0 { // or else becomeEmpty follows
		g.beginEpoch()
	}
}

// checkGeneration only chooses the error, since checkCommit refuses every member of a share group.
func (g *shareGroup) checkGeneration(m member, generation int32, _ []wire.GroupOffset, _ bool) error {
	if generation != g.generation {
		return errGeneration(generation, g.generation)
	}
	g.renew(m)
	return nil
}

// HeartbeatShare serves the one request by which a member of a share group joins,
// subscribes and leaves.
func (c *Coordinator) HeartbeatShare(req kafkagroup.ShareHeartbeat, done func(kafkagroup.HeartbeatResult, error)) {
	if err := checkShareHeartbeat(&req); err != nil {
		failure(done)(err)
		return
	}
	c.inShard(req.Group, failure(done), func(s *machine) error {
		if req.Epoch == kafkagroup.JoinEpoch {
			return s.joinShare(&req, done)
		}
		if g := s.groups[req.Group]; g != nil && !g.isShare() {
			return g.errNotShare()
		}
		g, m, err := s.member(wire.GroupMember{Group: req.Group, Member: req.Member})
		switch {
		case err != nil:
			return err
		case req.Epoch == kafkagroup.LeaveEpoch:
			g.remove(m, "left")
			s.Commit(result(done, kafkagroup.HeartbeatResult{Epoch: req.Epoch}))
			return nil
		case req.Epoch > g.generation:
			s.stats.fenced.Add(1)
			return laterGeneration{ErrStaleEpoch}
		}
		return g.kind.(*shareGroup).heartbeat(m.(*shareMember), &req, done)
	})
}

func checkShareHeartbeat(req *kafkagroup.ShareHeartbeat) error {
	switch {
	case req.Member == "":
		return wire.Errorf(wire.CodeInvalidRequest, "the member id is empty")
	case req.Epoch < kafkagroup.LeaveEpoch:
		return wire.Errorf(wire.CodeInvalidRequest, "the member epoch is below -1")
	case req.Epoch == kafkagroup.JoinEpoch && len(req.Topics) == 0:
		return wire.Errorf(wire.CodeInvalidRequest, "the first heartbeat needs topics")
	case len(req.Rack) > wire.MaxGroupName:
		return wire.Errorf(wire.CodeInvalidRequest, "a rack id is limited to %d bytes", wire.MaxGroupName)
	}
	return checkJoin(req.Member, "", req.SessionTimeout)
}

func (g *group) errNotShare() error {
	return wire.Errorf(wire.CodeUnknownGroup, "group %q is not a share group", g.name)
}

// shareOrNew returns a share group, or a group that may become one because it has never had members.
// Its offsets may be those of a consumer that assigns its own partitions, which would be locked out.
func (s *machine) shareOrNew(name string) (*group, error) {
	g, err := s.groupOrNew(name)
	switch {
	case err != nil || g.isShare():
	case g.protocolType != "":
		return nil, g.errNotShare()
	case len(g.offsets) > 0 && len(SettingsOf(s.config.Image(), name).share) == 0:
		const format = "group %q has offsets and is not a share group; give it any share setting to let it become one"
		return nil, wire.Errorf(wire.CodeUnknownGroup, format, name)
	}
	return g, err
}

// newShareMember returns a member with what req declares. rack and topics apply if req leaves them out.
func newShareMember(req *kafkagroup.ShareHeartbeat, rack string, topics []string) *shareMember {
	p := newProfile(req.Client, req.Host, req.SessionTimeout, 0)
	p.topics = topics
	if req.Topics != nil {
		p.topics = sortedSet(req.Topics)
	}
	return &shareMember{membership: &membership{id: req.Member, profile: p}, rack: cmp.Or(req.Rack, rack)}
}

func (s *machine) joinShare(req *kafkagroup.ShareHeartbeat, done func(kafkagroup.HeartbeatResult, error)) error {
	g, err := s.shareOrNew(req.Group)
	if err != nil {
		return err
	}
	if g.members[req.Member] == nil {
		joiner := newShareMember(req, "", nil)
		if err := g.checkSubscriber(joiner, nil); err != nil {
			return err
		}
		if err := g.becomeShare(); err != nil {
			return err
		}
		g.kind.(*shareGroup).admit(joiner, req.Native)
	}
	return g.kind.(*shareGroup).heartbeat(g.members[req.Member].(*shareMember), req, done)
}

// admit adds a new member. A pool that a native client starts does not wait for further members.
func (g *shareGroup) admit(m *shareMember, native bool) {
	g.attach(m)
	g.seat(m)
	if native && len(m.seat.pool.seats) == 1 {
		m.seat.pool.gathering = false
	}
	g.prepareRebalance(fmt.Sprintf("%s joined", m))
	m.epoch = g.generation
	g.saveMember(m)
	g.fixStarts(m.seat.pool)
}

// heartbeat sends the assignment to a member that has declared its topics or is in an older epoch.
func (g *shareGroup) heartbeat(m *shareMember, req *kafkagroup.ShareHeartbeat, done func(kafkagroup.HeartbeatResult, error)) error {
	declares := req.Topics != nil || req.Rack != ""
	if declares || req.SessionTimeout != m.sessionTimeout {
		if err := g.setProfile(m, newShareMember(req, m.rack, m.topics)); err != nil {
			return err
		}
	}
	g.renew(m)
	if g.shard.CutOff() {
		return errCutOff
	}
	g.reassign(m, req.Epoch)
	r := kafkagroup.HeartbeatResult{Epoch: g.generation, HasAssignment: declares || req.Epoch != g.generation,
		Waiting: m.seat.provisional(g.shard.Now().Mono)}
	if !r.HasAssignment {
		done(r, nil)
		return nil
	}
	r.Assignment = m.seat.sent
	g.shard.Commit(result(done, r))
	return nil
}

// reassign updates the assignment and the epoch of a member whose heartbeat names an epoch.
func (g *shareGroup) reassign(m *shareMember, epoch int32) {
	s := m.seat
	g.awaitHeartbeat(s)
	switch changed := g.assign(s); {
	case changed && m.epoch == g.generation && epoch != kafkagroup.JoinEpoch:
		g.generation++ // or the loss of the response would go unnoticed
		g.save()
	case !changed && epoch == m.epoch:
		g.setWidth(s, s.sentWidth)
	}
	m.epoch = g.generation
	if stored := encodeLeaders(s.leaders); len(s.pool.loads) > 1 && !bytes.Equal(stored, m.storedLeaders) {
		m.storedLeaders = stored
		g.saveMember(m)
	}
}

func (g *shareGroup) setProfile(m, next *shareMember) error {
	if err := g.checkSubscriber(next, m); err != nil {
		return err
	}
	resubscribed, before := !slices.Equal(m.topics, next.topics), g.memberRecord(m).Value
	m.profile, m.rack = next.profile, next.rack
	if resubscribed {
		g.seat(m)
		g.prepareRebalance(fmt.Sprintf("%s changed its subscription", m))
	}
	if !bytes.Equal(g.memberRecord(m).Value, before) {
		g.saveMember(m)
	}
	return nil
}

// beginEpoch completes a rebalance at once. After a load it begins one too, because the
// topics of the last epoch are not stored.
func (g *shareGroup) beginEpoch() {
	g.topics = topicSet{}
	for _, p := range g.pools {
		g.topics.add(p.topics, g.shard.config.Cluster)
	}
	g.followLeaders(nil)
	g.protocol = shareAssignor
	g.generation++
	g.settle(wire.GroupStable)
}

// DescribeShares returns a share group with the assignments of its members. A group of
// another kind is unknown.
func (c *Coordinator) DescribeShares(name string, done func(*kafkagroup.Description, error)) {
	c.inGroup(name, failure(done), func(g *group) error {
		if !g.isShare() {
			return g.errNotShare()
		}
		d := &kafkagroup.Description{GroupSummary: g.summary()}
		d.Protocol = shareAssignor
		for _, m := range sortedAs[*shareMember](g) {
			d.Members = append(d.Members, kafkagroup.MemberDescription{ID: m.id, Rack: m.rack, Client: m.client, Host: m.host,
				Epoch: m.epoch, Topics: m.topics, Assignment: m.seat.sent})
		}
		g.shard.Commit(result(done, d))
		return nil
	})
}
