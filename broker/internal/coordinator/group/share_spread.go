package group

import (
	"cmp"
	"slices"
	"sort"

	"github.com/teralog/teralog/wire"
)

// A client buffers one fetch for each broker while the locks run, or else waits at each broker in
// turn. So the members of a share group are spread over leaders rather than partitions.

// A placement is the leaders from which one member fetches.
type placement struct {
	leaders []wire.NodeID
	helps   wire.NodeID // a further one while its own are idle, or wire.NoNode
	busy    bool        // it holds locks, so after a move it would buffer from two leaders
	absent  bool        // it seems not to fetch, so its leaders need other members
}

// all returns a new, sorted list.
func (p *placement) all() []wire.NodeID {
	all := slices.Clone(p.leaders)
	if p.helps != wire.NoNode {
		all = append(all, p.helps)
	}
	slices.Sort(all)
	return all
}

// A demand is a leader's need of members.
type demand struct {
	leader  wire.NodeID
	backlog int64 // records that have been waiting for a member
	idle    bool  // it has long had neither such records nor locks
}

// A team is the members of one leader while spread runs.
type team struct {
	demand
	members []*placement // the busy ones first
	helpers int
}

type teams []*team // ascending by leader

// spread places members that have the same subscription, and moves as few as it can. Each leader gets
// a member that is not absent, if there is one, and no member has two leaders of its own while
// another shares one. While gathering, no member gets a second leader, so some may be left without.
// The demands ascend by leader.
func spread(members []*placement, demands []demand, gathering bool) {
	ts := make(teams, len(demands))
	for i, d := range demands {
		ts[i] = &team{demand: d}
	}
	present := make([]*placement, 0, len(members))
	for _, p := range members {
		p.leaders = slices.DeleteFunc(p.leaders, func(id wire.NodeID) bool { return ts.find(id) == nil })
		if p.absent || ts.find(p.helps) == nil {
			p.helps = wire.NoNode
		}
		if !p.absent {
			present = append(present, p)
		} else if len(p.leaders) == 0 && len(ts) > 0 {
			p.leaders = append(p.leaders, ts[0].leader) // so that it can show that it is back
		}
	}
	if len(present) == 0 {
		present = members
	}
	switch {
	case len(ts) == 0 || len(present) == 0:
		return
	case len(present) < len(ts):
		ts.divideLeaders(present, gathering)
	default:
		ts.divideMembers(present)
	}
	ts.placeHelpers(present)
}

func (ts teams) find(leader wire.NodeID) *team {
	i, found := slices.BinarySearchFunc(ts, leader, func(t *team, id wire.NodeID) int { return cmp.Compare(t.leader, id) })
	if !found {
		return nil
	}
	return ts[i]
}

func bySize(a, b *team) int { return cmp.Compare(len(a.members), len(b.members)) }

// byNeed compares the backlog that a further member would get.
func byNeed(a, b *team) int {
	need := func(t *team) float64 { return float64(t.backlog) / float64(len(t.members)+t.helpers+1) }
	return cmp.Compare(need(a), need(b))
}

// add makes t the only leader of p.
func (t *team) add(p *placement) {
	p.leaders, t.members = append(p.leaders[:0], t.leader), append(t.members, p)
	if last := len(t.members) - 1; p.busy {
		i := sort.Search(last, func(i int) bool { return !t.members[i].busy })
		t.members[last] = t.members[i]
		t.members[i] = p
	}
}

func pop[T any](s *[]T) T {
	last := (*s)[len(*s)-1]
	*s = (*s)[:len(*s)-1]
	return last
}

// divideLeaders gives each leader one member.
func (ts teams) divideLeaders(members []*placement, gathering bool) {
	byWidth := func(a, b *placement) int { return cmp.Compare(len(a.leaders), len(b.leaders)) }
	taken := map[wire.NodeID]bool{}
	for _, p := range slices.SortedStableFunc(slices.Values(members), byWidth) {
		p.leaders = slices.DeleteFunc(p.leaders, func(id wire.NodeID) bool { return taken[id] })
		for _, id := range p.leaders {
			taken[id] = true
		}
	}
	for _, t := range ts {
		if p := slices.MinFunc(members, byWidth); !taken[t.leader] && (!gathering || len(p.leaders) == 0) {
			p.leaders = append(p.leaders, t.leader)
		}
	}
	for {
		from, to := slices.MaxFunc(members, byWidth), slices.MinFunc(members, byWidth)
		if len(from.leaders) <= len(to.leaders)+1 {
			return
		}
		to.leaders = append(to.leaders, pop(&from.leaders))
	}
}

// divideMembers gives each member one leader. Any leader with a backlog gets its even share, so that
// a larger backlog elsewhere cannot starve it. Beyond that only members without locks move.
func (ts teams) divideMembers(members []*placement) {
	ts.enrol(members)
	even := len(members) / len(ts)
	calm := slices.MaxFunc(ts, byNeed).backlog == 0
	for _, t := range ts {
		entitled := len(t.members) == 0 || t.backlog > 0
		for len(t.members) < even {
			from := slices.MaxFunc(ts, bySize)
			if !entitled && !(calm && from.idle) { // its members may be why it has no backlog
				break
			}
			t.add(pop(&from.members))
		}
	}
	for _, from := range ts {
		for !calm && from.backlog == 0 && len(from.members) > 1 && !from.members[len(from.members)-1].busy {
			to := slices.MaxFunc(ts, byNeed)
			if to.backlog <= int64(len(to.members)-even) {
				return
			}
			to.add(pop(&from.members))
		}
	}
}

// enrol puts each member into the smallest team of its leaders, or else of all.
func (ts teams) enrol(members []*placement) {
	for _, p := range members {
		if len(p.leaders) == 1 {
			ts.find(p.leaders[0]).add(p)
		}
	}
	for _, p := range members {
		if len(p.leaders) > 1 {
			ts.find(slices.MinFunc(p.leaders, func(a, b wire.NodeID) int { return bySize(ts.find(a), ts.find(b)) })).add(p)
		}
	}
	for _, p := range members {
		if len(p.leaders) == 0 {
			slices.MinFunc(ts, bySize).add(p)
		}
	}
}

// placeHelpers lets the last member of idle leaders also fetch from one with a backlog. It stays
// until that is idle too or another needs it, since it may be why the backlog has gone.
func (ts teams) placeHelpers(members []*placement) {
	calm := slices.MaxFunc(ts, byNeed).backlog == 0
	rulesOut := func(id wire.NodeID) bool {
		t := ts.find(id)
		return !t.idle || len(t.members) > 1
	}
	var free []*placement
	for _, p := range members {
		switch t := ts.find(p.helps); {
		case slices.ContainsFunc(p.leaders, rulesOut):
			p.helps = wire.NoNode
		case t != nil && !t.idle && (calm || t.backlog > 0):
			t.helpers++
		default:
			p.helps, free = wire.NoNode, append(free, p)
		}
	}
	for _, p := range free {
		if t := slices.MaxFunc(ts, byNeed); t.backlog > 0 {
			p.helps = t.leader
			t.helpers++
		}
	}
}
