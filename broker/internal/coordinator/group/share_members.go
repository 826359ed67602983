package group

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/wire"
)

// An assignment only tells the member of a share group where to fetch. Leaders do not check it, so
// there is nothing to hand over, and a member can finish its records in a partition that it has lost.
// An epoch tells a member that its assignment may have changed.

// shareAssignor is the name of Kafka's only assignor for share groups.
const shareAssignor = "simple"

// HeartbeatShare serves the one request by which a member of a share group joins,
// subscribes and leaves. It needs feature level 4.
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
			return shares{g}.errOtherKind()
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
		return shares{g}.heartbeat(m, &req, done)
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

func (sh shares) errOtherKind() error {
	return wire.Errorf(wire.CodeUnknownGroup, "group %q is not a share group", sh.g.name)
}

// shareOrNew returns a share group, or a group that may become one because it has never had members.
// Its offsets may be those of a consumer that assigns its own partitions, which would be locked out.
func (s *machine) shareOrNew(name string) (*group, error) {
	g, err := s.groupOrNew(name)
	switch {
	case err != nil || g.isShare():
	case g.protocolType != "":
		return nil, shares{g}.errOtherKind()
	case len(g.offsets) > 0 && len(SettingsOf(s.config.Image(), name).share) == 0:
		const format = "group %q has offsets and is not a share group; give it any share setting to let it become one"
		return nil, wire.Errorf(wire.CodeUnknownGroup, format, name)
	}
	return g, err
}

// updatedShare returns p with the fields that req sets.
func (p profile) updatedShare(req *kafkagroup.ShareHeartbeat) profile {
	next := newProfile(req.Client, req.Host, req.SessionTimeout, 0)
	next.rack, next.topics = cmp.Or(req.Rack, p.rack), p.topics
	if req.Topics != nil {
		next.topics = sortedSet(req.Topics)
	}
	return next
}

func (s *machine) joinShare(req *kafkagroup.ShareHeartbeat, done func(kafkagroup.HeartbeatResult, error)) error {
	g, err := s.shareOrNew(req.Group)
	if err != nil {
		return err
	}
	m := g.members[req.Member]
	if m == nil {
		m = &member{id: req.Member, profile: profile{}.updatedShare(req)}
		if err := g.checkConsumer(m, nil); err != nil {
			return err
		}
		if !g.isShare() {
			if err := (shares{g}).become(); err != nil {
				return err
			}
		}
		g.attach(m)
		shares{g}.seat(m)
		if req.Native && len(m.seat.pool.seats) == 1 {
			m.seat.pool.gathering = false
		}
		g.prepareRebalance(fmt.Sprintf("%s joined", m))
		m.generation = g.generation
		g.saveMember(m)
		shares{g}.fixStarts(m.seat.pool)
	}
	return shares{g}.heartbeat(m, req, done)
}

// heartbeat sends the assignment to a member that has declared its topics or is in an older epoch.
func (sh shares) heartbeat(m *member, req *kafkagroup.ShareHeartbeat, done func(kafkagroup.HeartbeatResult, error)) error {
	g := sh.g
	declares := req.Topics != nil || req.Rack != ""
	if declares || req.SessionTimeout != m.sessionTimeout {
		if err := sh.setProfile(m, m.updatedShare(req)); err != nil {
			return err
		}
	}
	g.renew(m)
	if g.shard.CutOff() {
		return errCutOff
	}
	sh.reassign(m, req.Epoch)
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
func (sh shares) reassign(m *member, epoch int32) {
	g, s := sh.g, m.seat
	sh.awaitHeartbeat(s)
	switch changed := sh.assign(s); {
	case changed && m.generation == g.generation && epoch != kafkagroup.JoinEpoch:
		g.generation++ // or the loss of the response would go unnoticed
		g.save()
	case !changed && epoch == m.generation:
		g.sharing.setWidth(s, s.sentWidth)
	}
	m.generation = g.generation
	if stored := encodeLeaders(s.leaders); len(s.pool.loads) > 1 && !bytes.Equal(stored, m.assignment) {
		m.assignment = stored
		g.saveMember(m)
	}
}

func (sh shares) setProfile(m *member, p profile) error {
	g := sh.g
	if err := g.checkConsumer(&member{profile: p}, m); err != nil {
		return err
	}
	resubscribed, before := !slices.Equal(m.topics, p.topics), g.memberRecord(m).Value
	m.profile = p
	if resubscribed {
		sh.seat(m)
		g.prepareRebalance(fmt.Sprintf("%s changed its subscription", m))
	}
	if !bytes.Equal(g.memberRecord(m).Value, before) {
		g.saveMember(m)
	}
	return nil
}

// beginEpoch completes a rebalance at once. After a load it begins one too, because the
// topics of the last epoch are not stored.
func (sh shares) beginEpoch() {
	g := sh.g
	g.topics = map[string]Topic{}
	for _, p := range g.sharing.pools {
		for _, name := range p.topics {
			if _, known := g.topics[name]; !known {
				g.topics[name] = g.shard.config.Cluster.Topic(name)
			}
		}
	}
	sh.followLeaders(nil)
	g.protocol = shareAssignor
	g.generation++
	g.settle(wire.GroupStable)
}

// DescribeShares returns a share group with the assignments of its members. A group of
// another kind is unknown.
func (c *Coordinator) DescribeShares(name string, done func(*kafkagroup.Description, error)) {
	c.inGroup(name, failure(done), func(g *group) error {
		if !g.isShare() {
			return shares{g}.errOtherKind()
		}
		d := &kafkagroup.Description{GroupSummary: g.summary()}
		d.Protocol = shareAssignor
		for _, m := range g.sortedMembers() {
			d.Members = append(d.Members, kafkagroup.MemberDescription{ID: m.id, Rack: m.rack, Client: m.client, Host: m.host,
				Epoch: m.generation, Topics: m.topics, Assignment: m.seat.sent})
		}
		g.shard.Commit(result(done, d))
		return nil
	})
}
