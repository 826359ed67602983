package liveness

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// restoreTicks is how long a demoted broker must be free of a fault.
	restoreTicks = int(3 * time.Second / TickInterval)
	// slowLinkTicks is how long a slow broker's link may be reported as broken. It misses heartbeats
	// now and then, and that demotion would cut its lossless handovers short.
	slowLinkTicks = int(3 * time.Second / TickInterval)
)

// roles is what the choice of demotions needs of a *coord.Image.
type roles interface {
	Demotion(wire.NodeID) coord.Demotion
	Load(wire.NodeID) coord.Load
}

// ageLinks counts for how long s has not reached brokers that are otherwise fine. A
// broken link to this broker's peer port is a matter for fencing.
func (v *view) ageLinks(s *session) {
	old := s.broken
	if s.broken = nil; !s.serving() || s.cut() {
		return
	}
	for _, node := range slices.Concat(s.report.Silent, s.report.NoReplicaPort) {
		if other := v.session(node); other != nil && other != s && other.serving() && !other.cut() {
			if s.broken == nil {
				s.broken = map[wire.NodeID]int{}
			}
			s.broken[node] = old[node] + 1
		}
	}
}

// lacksClients reports whether no other voter reaches one of s's client ports.
func (v *view) lacksClients(s *session) bool {
	reports := 0
	for _, node := range v.voters {
		if voter := v.session(node); voter != nil && voter != s && voter.Active() && !voter.silent() {
			if !slices.Contains(voter.report.NoClientPort, s.Node) {
				return false
			}
			if voter.recent() && !voter.slow.failsDials {
				reports++
			}
		}
	}
	return reports > 0
}

// A link is a direction in which one broker cannot connect to another.
type link struct{ from, to wire.NodeID }

// brokenLinks returns the reported links that a demotion names already, and all others
// once the oldest of their reports has settled.
func (v *view) brokenLinks(r roles) (links []link) {
	var fresh []link
	settled := false
	for _, s := range v.sessions {
		for to, ticks := range s.broken {
			if slices.Contains(r.Demotion(s.Node).Peers, to) || slices.Contains(r.Demotion(to).Peers, s.Node) {
				links = append(links, link{s.Node, to})
			} else if ticks >= slowLinkTicks || !r.Demotion(s.Node).Slow && !r.Demotion(to).Slow {
				fresh, settled = append(fresh, link{s.Node, to}), settled || ticks >= settleTicks
			}
		}
	}
	if settled {
		links = append(links, fresh...)
	}
	return links
}

// blame picks one end of every link, and returns the other ends by the brokers it
// picked. Any leader may need any coordinator, so two brokers without a link cannot
// both lead. The result does not depend on the order of links, which it overwrites.
func (v *view) blame(links []link, r roles) (peers map[wire.NodeID][]wire.NodeID) {
	for len(links) > 0 {
		total, inbound := map[wire.NodeID]int{}, map[wire.NodeID]int{}
		for _, l := range links {
			total[l.from]++
			total[l.to]++
			inbound[l.to]++
		}
		node := links[0].to
		for n := range total {
			if cmp.Or(
				cmp.Compare(total[n], total[node]),
				cmp.Compare(v.suspicion(n, r), v.suspicion(node, r)),
				cmp.Compare(len(r.Demotion(n).Peers), len(r.Demotion(node).Peers)),   // keep an earlier choice
				cmp.Compare(min(r.Load(node).Leaders, 1), min(r.Load(n).Leaders, 1)), // move no leader
				cmp.Compare(inbound[n], inbound[node]),                               // a broker that cannot be dialled can still follow
				cmp.Compare(r.Load(node).Leaders, r.Load(n).Leaders),
				cmp.Compare(n, node),
			) > 0 {
				node = n
			}
		}
		var others []wire.NodeID
		links = slices.DeleteFunc(links, func(l link) bool {
			if l.from == node {
				others = append(others, l.to)
			} else if l.to == node {
				others = append(others, l.from)
			}
			return l.from == node || l.to == node
		})
		if slices.Sort(others); peers == nil {
			peers = map[wire.NodeID][]wire.NodeID{}
		}
		peers[node] = slices.Compact(others)
	}
	return peers
}

// demotion returns the command that demotes or restores a broker, or nil. peers are
// the other ends of the links that it is blamed for. Call it once per tick.
func (v *view) demotion(s *session, peers []wire.NodeID, current coord.Demotion) coord.Command {
	var want coord.Demotion
	if s.serving() && len(v.sessions) > 1 { // a lone broker has no successor
		want = coord.Demotion{Peers: peers, NoClients: v.lacksClients(s), Dirs: s.report.Unwritable}
	}
	want.Slow = v.wantsSlow(s)
	if want.Slow && !current.Slow && !s.serving() { // a late report does not show that the other faults have ended
		want.Peers, want.NoClients, want.Dirs = current.Peers, current.NoClients, current.Dirs
	}
	noNewFault := subset(want.Peers, current.Peers) && subset(want.Dirs, current.Dirs) &&
		(current.NoClients || !want.NoClients) && (current.Slow || !want.Slow)
	count(&s.recovered, noNewFault && !want.Equal(current))
	if noNewFault && s.recovered < restoreTicks {
		return nil
	}
	s.recovered = 0
	want.Evidence = v.evidence(s, want)
	return coord.DemoteBroker{Node: s.Node, Epoch: s.Epoch, Demotion: want}
}

func subset[T comparable](some, all []T) bool {
	return !slices.ContainsFunc(some, func(x T) bool { return !slices.Contains(all, x) })
}
