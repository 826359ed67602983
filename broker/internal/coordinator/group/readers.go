package group

import (
	"math"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// The built-in periods of retention wait for every group that has an offset in a topic. When records are
// about to expire, their broker asks all shards for the slowest of those groups; see package backlog.

// A readerIndex counts the offsets that each group has in each topic.
type readerIndex map[wire.TopicID]map[*group]int

func (x readerIndex) add(g *group, topic wire.TopicID) {
	if x[topic] == nil {
		x[topic] = map[*group]int{}
	}
	x[topic][g]++
}

func (x readerIndex) remove(g *group, topic wire.TopicID) {
	groups := x[topic]
	if groups[g]--; groups[g] == 0 {
		delete(groups, g)
	}
	if len(groups) == 0 {
		delete(x, topic)
	}
}

// SlowestReaders responds with offsets on which a deletion may rest. If a group holds records
// back, Config.OnBacklog reports the next change of an offset in their topic.
func (c *Coordinator) SlowestReaders(req *peer.SlowestReadersRequest, done func(*peer.SlowestReadersResponse, error)) {
	current := c.config.Image().Version() >= req.Version // before followRewinds takes its image
	c.runtime.DoAt(req.Shard, func(s *machine) {
		if !current {
			done(nil, wire.Errorf(wire.CodeCoordinatorLoading, "the coordinator's metadata is behind"))
			return
		}
		s.followRewinds()
		s.followGrowths()
		resp := new(peer.SlowestReadersResponse)
		for _, p := range req.Partitions {
			slowest := s.slowestReader(p.ID)
			if slowest.Offset < p.Below {
				s.awaited[p.ID.Topic] = true
			}
			resp.Readers = append(resp.Readers, slowest)
		}
		s.Confirm(result(done, resp))
	}, failure(done))
}

func (s *machine) slowestReader(id wire.PartitionID) peer.SlowestReader {
	slowest := peer.SlowestReader{Offset: math.MaxInt64}
	for g := range s.readers[id.Topic] {
		if first := g.firstUnread(id); first < slowest.Offset || first == slowest.Offset && g.name < slowest.Group {
			slowest = peer.SlowestReader{Group: g.name, Offset: first}
		}
	}
	return slowest
}

// firstUnread returns the first offset that a reader of a topic may need in one of its partitions.
func (g *group) firstUnread(id wire.PartitionID) wire.Offset {
	o, committed := g.offsets[id]
	// Members share all partitions, and some commit only where they have had a record. A
	// consumer that has never joined has chosen its partitions.
	if g.temporary || !committed && len(g.pending[id]) == 0 && g.protocolType == "" {
		return math.MaxInt64
	}
	if first := g.neededOffset(id); first != o.next || g.suspect(id) {
		return first
	}
	return max(o.next, o.emptyUntil)
}

// noteProgress follows a change that may let retention delete more of a topic.
func (s *machine) noteProgress(topic wire.TopicID) {
	if s.awaited[topic] {
		delete(s.awaited, topic)
		s.announce(topic)
	}
}
