package liveness

import (
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// suspects returns the brokers with a fault that no fencing or demotion in the metadata accounts
// for yet. Every broker keeps track of them, so that a new controller knows them at once.
func (v *view) suspects(r roles) (nodes []wire.NodeID) {
	for _, s := range v.sessions {
		if s.Fenced || s.resting {
			continue
		}
		restoring := v.controller == v.self && s.recovered > 0 && len(r.Demotion(s.Node).Peers) > 0
		if !s.recent() || s.cut() || s.deciding || restoring {
			nodes = append(nodes, s.Node)
		}
		for to := range s.broken {
			if !slices.Contains(r.Demotion(s.Node).Peers, to) && !slices.Contains(r.Demotion(to).Peers, s.Node) {
				nodes = append(nodes, s.Node, to)
			}
		}
	}
	return nodes
}

// verdictTicks is longer than the verdict on any steady fault takes.
const verdictTicks = int(20 * time.Second / TickInterval)

// undecided is an unbroken time with suspects. Faults that come and go can prolong it at will. It has
// no limit, since partitions that then picked different sides would stay apart until the cut ends.
type undecided struct {
	ticks int
	nodes []wire.NodeID // suspected at some point of it, ascending
}

// ageSuspects returns the suspects. Call it once per tick.
func (v *view) ageSuspects(r roles) []wire.NodeID {
	nodes, u := v.suspects(r), &v.undecided
	if len(nodes) == 0 || v.controller != v.self {
		*u = undecided{}
		return nodes
	}
	u.ticks++
	u.nodes = append(u.nodes, nodes...)
	slices.Sort(u.nodes)
	u.nodes = slices.Compact(u.nodes)
	return nodes
}

// A side caches coord.Image.SoleRacks, which visits every partition.
type side struct {
	version wire.Offset
	racks   []string
}

// noteSide brings v.side up to date if a verdict may depend on it.
func (v *view) noteSide(image *coord.Image) {
	hasBrokenLinks := func(s *session) bool { return len(s.broken) > 0 }
	if v.controller == v.self && v.side.version != image.Version() && slices.ContainsFunc(v.sessions, hasBrokenLinks) {
		v.side = side{image.Version(), image.SoleRacks()}
	}
}

// blameSides is blame, except that a rack which has gone on alone stays in charge: a broker that
// is cut off from all of it is blamed, however few brokers the rack has left.
func (v *view) blameSides(links []link, r roles) map[wire.NodeID][]wire.NodeID {
	if len(links) == 0 || len(v.side.racks) != 1 || mem.Mutant("side chosen afresh") {
		return v.blame(links, r)
	}
	var winners []wire.NodeID
	for _, s := range v.sessions {
		if s.Rack == v.side.racks[0] && s.serving() {
			winners = append(winners, s.Node)
		}
	}
	peers := map[wire.NodeID][]wire.NodeID{}
	for _, s := range v.sessions {
		linked := func(n wire.NodeID) bool {
			return !slices.Contains(links, link{s.Node, n}) && !slices.Contains(links, link{n, s.Node})
		}
		if !slices.ContainsFunc(winners, linked) {
			peers[s.Node] = winners
		}
	}
	links = slices.DeleteFunc(links, func(l link) bool {
		return slices.Contains(peers[l.from], l.to) || slices.Contains(peers[l.to], l.from)
	})
	for node, others := range v.blame(links, r) {
		peers[node] = slices.Sorted(slices.Values(slices.Concat(peers[node], others)))
	}
	return peers
}

// DetectionTime returns how long after a cut the controller has the reports on it, given the failure timeout.
func DetectionTime(timeout time.Duration) time.Duration {
	return max(timeout, MinTimeout) + 4*HeartbeatInterval
}
