package group

import (
	"slices"
	"time"

	"github.com/teralog/teralog/internal/api/kafkagroup"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// An empty classic group waits for further members before its first generation,
// since every later join interrupts all of them.
const (
	classicQuietPeriod = 300 * time.Millisecond
	classicMaxDelay    = 3 * time.Second
)

func (g *group) prepareClassic(entering bool) {
	if g.rebalance.initial {
		g.collectChanges(classicQuietPeriod, classicMaxDelay)
		return
	}
	if entering {
		for _, m := range g.sortedMembers() {
			if m.sync != nil {
				g.renew(m)
				failParked(&m.sync, errRebalancing)
			}
		}
		g.startClassicPhase()
	}
	g.maybeCompleteJoin()
}

// startClassicPhase allows the longest rebalance timeout of any member.
func (g *group) startClassicPhase() {
	timeout := minSessionTimeout
	for _, m := range g.members {
		timeout = max(timeout, m.rebalanceTimeout)
	}
	g.timer.Reset(timeout)
}

// blocks reports whether the current rebalance waits for m.
func (g *group) blocks(m *member) bool {
	switch {
	case g.assignsHere():
		return m.releasing
	case g.state == wire.GroupPreparingRebalance:
		return m.join == nil
	}
	return g.state == wire.GroupCompletingRebalance && m.id == g.leader
}

func (g *group) maybeCompleteJoin() {
	if g.assignsHere() || g.state != wire.GroupPreparingRebalance || g.rebalance.initial || len(g.reservedIDs) > 0 {
		return
	}
	for _, m := range g.members {
		if m.join == nil {
			return
		}
	}
	g.completeJoin()
}

// endClassicPhase removes the members that are late. As in Kafka, a static member
// may miss a join for as long as its session lasts.
func (g *group) endClassicPhase() {
	if g.state == wire.GroupCompletingRebalance {
		g.remove(g.members[g.leader], "sent no assignments in time")
		return
	}
	late := slices.DeleteFunc(g.sortedMembers(), func(m *member) bool { return m.join != nil || m.instance != "" })
	for _, m := range late {
		g.remove(m, "did not rejoin in time")
	}
	if g.state == wire.GroupPreparingRebalance {
		g.completeJoin()
	}
}

func (g *group) completeJoin() {
	g.startClassicPhase()
	joined := slices.DeleteFunc(g.sortedMembers(), func(m *member) bool { return m.join == nil })
	if len(joined) == 0 {
		return
	}
	if !slices.Contains(joined, g.members[g.leader]) {
		g.leader = joined[0].id
	}
	g.generation++
	g.state, g.protocol, g.rebalance.initial = wire.GroupCompletingRebalance, g.electProtocol(), false
	g.save()
	for _, m := range joined {
		g.renew(m)
		g.shard.Commit(result(m.join, g.joinResponse(m, g.leader)))
		m.join = nil
	}
}

func (g *group) joinResponse(m *member, leader string) kafkagroup.ClassicJoined {
	r := kafkagroup.ClassicJoined{Generation: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Leader: leader, Member: m.id}
	if m.id == leader {
		for _, m := range g.sortedMembers() {
			metadata, _ := m.metadata(g.protocol)
			r.Members = append(r.Members, kafkagroup.ClassicMember{ID: m.id, Instance: m.instance, Metadata: metadata})
		}
	}
	return r
}

func (m *member) metadata(protocol string) (metadata []byte, supported bool) {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return nil, false
}

func (g *group) allSupport(protocol string, except *member) bool {
	for _, m := range g.members {
		if _, supported := m.metadata(protocol); !supported && m != except && m.isClassic() {
			return false
		}
	}
	return true
}

// electProtocol lets each member vote for its favourite among the protocols that
// all support. The leader's preference breaks ties.
func (g *group) electProtocol() string {
	candidates, votes := g.members[g.leader].protocols, map[string]int{}
	for _, p := range candidates {
		if g.allSupport(p.Name, nil) {
			votes[p.Name] = 1
		}
	}
	for _, m := range g.members {
		if i := slices.IndexFunc(m.protocols, func(p kafkagroup.Protocol) bool { return votes[p.Name] > 0 }); i >= 0 {
			votes[m.protocols[i].Name]++
		}
	}
	return slices.MaxFunc(candidates, func(a, b kafkagroup.Protocol) int { return votes[a.Name] - votes[b.Name] }).Name
}

// storeAssignments ends CompletingRebalance. The group's record comes last, so a
// new coordinator repeats the rebalance unless it has every assignment.
func (g *group) storeAssignments(assignments map[string][]byte) error {
	members, growth := g.sortedMembers(), 0
	for _, m := range members {
		if len(assignments[m.id]) > maxMemberBytes {
			return wire.Errorf(wire.CodeTooLarge, "an assignment is limited to %d bytes", maxMemberBytes)
		}
		growth += len(assignments[m.id]) - len(m.assignment)
	}
	if err := g.shard.checkGrowth(growth); err != nil {
		return err
	}
	for _, m := range members {
		if m.assignment == nil || !mem.Mutant("two owners in a classic group") {
			m.assignment = assignments[m.id]
		}
		g.saveMember(m)
	}
	g.settle(wire.GroupStable)
	for _, m := range members {
		g.completeSync(m)
	}
	return nil
}

func (g *group) completeSync(m *member) {
	if done := m.sync; done != nil {
		m.sync = nil
		g.renew(m)
		g.shard.Commit(result(done, kafkagroup.ClassicSynced{ProtocolType: g.protocolType, Protocol: g.protocol, Assignment: m.assignment}))
	}
}
