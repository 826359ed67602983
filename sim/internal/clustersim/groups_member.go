package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const memberSession = time.Second

// A groupMember is one membership. It takes its time to apply an assignment, and
// commits under the old one meanwhile.
type groupMember struct {
	wire.GroupMember // with the applied generation
	w                *groups
	client           *client
	owned            []int32
	heard            int32 // the newest generation received
	stalled          bool  // it commits, but sends no heartbeats
	committing       bool
	ended            bool
}

func (w *groups) addMember() {
	m := &groupMember{Group: memberGroup, Member: w.c.newID().String(), w: w, client: w.c.newClient()}
	w.members = append(w.members, m)
	req, resp := &wire.JoinGroupRequest{GroupMember: m.GroupMember, Topics: []string{sharedTopic}, Strategy: w.strategy,
		SessionMillis: uint32(memberSession.Milliseconds()), RebalanceMillis: 2000}, new(wire.JoinGroupResponse)
	w.ask(m.client, memberGroup, req, resp, func(err error) { m.receive(resp.GroupAssignment, err) })
}

// replace ends the membership without telling the coordinator, and starts another.
func (m *groupMember) replace() {
	if !m.ended {
		m.ended = true
		m.w.members = slices.DeleteFunc(m.w.members, func(other *groupMember) bool { return other == m })
		m.w.addMember()
	}
}

func (m *groupMember) disturb() {
	switch c := m.w.c; c.Rand("groups").IntN(3) {
	case 0:
		m.w.ask(m.client, memberGroup, &wire.LeaveGroupRequest{GroupMember: m.GroupMember}, new(wire.LeaveGroupResponse), m.expect)
		m.replace()
	case 1:
		m.replace()
	default:
		m.stalled = true
	}
}

// expect accepts the loss of the membership as the only failure.
func (m *groupMember) expect(err error) {
	if wire.CodeOf(err) == wire.CodeUnknownMember {
		m.replace()
	} else {
		m.w.c.expect(err)
	}
}

func (m *groupMember) heartbeat() {
	req, resp := &wire.GroupHeartbeatRequest{GroupMember: m.GroupMember, MaxWaitMillis: 300}, new(wire.GroupHeartbeatResponse)
	req.Generation = m.heard
	resuming := m.stalled
	m.client.askShard(coord.GroupsTopic, memberGroup, req, resp, func(err error) {
		m.stalled = m.stalled && !resuming
		m.receive(resp.GroupAssignment, err)
	})
}

func (m *groupMember) receive(a wire.GroupAssignment, err error) {
	if m.expect(err); m.ended || err != nil {
		return
	}
	c := m.w.c
	if a.Generation > m.heard {
		var partitions []int32
		for _, t := range a.Partitions {
			partitions = append(partitions, t.Partitions...)
		}
		m.heard = a.Generation
		m.claim(partitions)
		c.After(c.Between("groups", 0, 300*time.Millisecond), func() { m.apply(a.Generation, partitions) })
	}
	if m.stalled {
		c.After(c.Between("groups", 0, 3*memberSession), m.heartbeat)
	} else {
		m.heartbeat()
	}
}

func (m *groupMember) claim(partitions []int32) {
	for _, p := range partitions {
		if owner := &m.w.owners[p]; owner.Generation == m.heard {
			m.w.c.Violate("partition %d has two owners in generation %d", p, m.heard)
		} else if owner.Generation < m.heard {
			owner.Member, owner.Generation = m.Member, m.heard
		}
	}
}

func (m *groupMember) apply(generation int32, partitions []int32) {
	if !m.ended && generation > m.Generation {
		m.Generation, m.owned = generation, partitions
		m.w.ask(m.client, memberGroup, &wire.SyncGroupRequest{GroupMember: m.GroupMember}, new(wire.SyncGroupResponse), m.expect)
	}
}

func (m *groupMember) commit() {
	if m.committing || len(m.owned) == 0 {
		return
	}
	c, who := m.w.c, m.GroupMember
	p := m.owned[c.Rand("groups").IntN(len(m.owned))]
	owner := m.w.owners[p]
	m.committing = true
	m.w.commit(m.client, who, m.w.offsets[p], func(err error) {
		m.committing = false
		switch code := wire.CodeOf(err); {
		case owner.Member != who.Member && err == nil:
			c.Violate("partition %d was committed in generation %d, after another member got it in %d", p, who.Generation, owner.Generation)
		case code == wire.CodeUnknownMember || code == wire.CodeIllegalGeneration:
			c.Count("stale commit refused")
		case !code.Retriable():
			c.expect(err)
		}
	})
}
