package coord

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/teralog/teralog/wire"
)

func validRack(s string) bool {
	return s != "" && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

// inLeaderRack reports whether node is in the rack that t prefers for its leaders.
func (d *decision) inLeaderRack(t *Topic, node wire.NodeID) bool {
	return t.Config.LeaderRack != "" && d.image.inRack([]wire.NodeID{node}, t.Config.LeaderRack) > 0
}

// preferred returns the first replica in t's leader rack, or else the first of all.
func (d *decision) preferred(t *Topic, replicas []wire.NodeID) wire.NodeID {
	return replicas[max(slices.IndexFunc(replicas, func(n wire.NodeID) bool { return d.inLeaderRack(t, n) }), 0)]
}

// nearer reports whether a is in the topic's leader rack and b is not.
func (x *transition) nearer(a, b wire.NodeID) bool {
	t := x.topic()
	return x.d.inLeaderRack(t, a) && !x.d.inLeaderRack(t, b)
}

// outranks reports whether a would be a better leader than b.
func (x *transition) outranks(a, b wire.NodeID) bool {
	fa, fb := x.fitness(a), x.fitness(b)
	return fa > fb || fa == fb && x.nearer(a, b)
}

// pickInLeaderRack returns a host that would be the first of replicas in the topic's
// leader rack and can serve now, or nil.
func (p *placer) pickInLeaderRack(replicas []wire.NodeID, racks []int) *host {
	rack := p.topic.Config.LeaderRack
	if rack == "" || p.d.image.inRack(replicas, rack) > 0 {
		return nil
	}
	var excluded []wire.NodeID
	for n := range p.hosts {
		if h := &p.hosts[n]; h.Rack != rack || h.reluctance > 0 {
			excluded = append(excluded, h.Node)
		}
	}
	h, _ := p.pick(excluded, racks) // the caller then looks elsewhere
	return h
}
