package group

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A group that a topic names in backlog.groups or backlog.queues has its coordinator as the place where the
// topic's leaders learn its offsets and each other's backlog; see package backlog.

type backlogKey struct {
	group string
	topic wire.TopicID
}

func (k backlogKey) namedIn(image *coord.Image) bool {
	t := image.TopicByID(k.topic)
	return t != nil && slices.Contains(append(t.BacklogGroups(), t.Queues()...), k.group)
}

// holdsBacklog reports whether a group has an offset in a topic that names it. It must then not expire.
func holdsBacklog(image *coord.Image, name string, offsets map[wire.PartitionID]offset) bool {
	for id := range offsets {
		if !(backlogKey{name, id.Topic}).namedIn(image) {
			continue
		}
		// An idle topic may still list a queue that is no longer strict.
		if slices.Contains(image.TopicByID(id.Topic).BacklogGroups(), name) || SettingsOf(image, name).Strict() {
			return true
		}
	}
	return false
}

// ExchangeBacklog takes a broker's report, and returns the group's state in the whole topic.
// The group need not exist.
func (c *Coordinator) ExchangeBacklog(req *peer.BacklogRequest, done func(*peer.BacklogResponse, error)) {
	image := c.config.Image() // no newer than the one whose rewinds inShard follows
	c.inShard(req.Group, failure(done), func(s *machine) error {
		if !(backlogKey{req.Group, req.Topic}).namedIn(image) {
			return wire.Errorf(wire.CodeCoordinatorLoading, "the coordinator has not learned of the topic's backlog.groups")
		}
		t := image.TopicByID(req.Topic)
		resp := s.neededOffsets(req.Group, t)
		if g := s.shareGroup(req.Group); g != nil && slices.Contains(t.BacklogGroups(), g.name) {
			resp.Windows = g.windows(t, req.Node)
		}
		resp.Sizes = s.noteBacklog(image, t, req)
		resp.LowSpace = s.lowSpace.note(req, s.Now().Mono)
		resp.Confirmed = req.Confirm > 0 && image.Version() >= req.Confirm
		if resp.Confirmed {
			s.Confirm(result(done, resp))
		} else {
			done(resp, nil)
		}
		return nil
	})
}

// noteBacklog stores the sizes in req, and returns those of all partitions.
func (s *machine) noteBacklog(image *coord.Image, t *coord.Topic, req *peer.BacklogRequest) []peer.BacklogSize {
	old := s.backlogs[req.Group][t.ID]
	if old == nil {
		s.forgetUnnamed(image)
	}
	if s.backlogs[req.Group] == nil {
		s.backlogs[req.Group] = topicBacklogs{}
	}
	sizes := make([]peer.BacklogSize, len(t.States)) // a response may still use the old ones
	copy(sizes, old)
	for n, p := range t.States {
		if size, ok := req.Sizes[int32(n)]; ok && p.Leader == req.Node {
			sizes[n] = size
		}
	}
	s.backlogs[req.Group][t.ID] = sizes
	if !slices.Equal(sizes, old) {
		s.announce(t.ID)
	}
	return sizes
}

// lowSpaceFor is how long a report of low space counts. A broker repeats it while its disk stays so full.
const lowSpaceFor = 10 * time.Second

// lowSpace holds when brokers last reported a nearly full disk, by topic. The zero value is empty.
type lowSpace struct {
	reports  map[wire.TopicID]map[wire.NodeID]time.Duration
	expireAt time.Duration
}

// note takes a report, and returns the brokers with low space for its topic.
func (l *lowSpace) note(req *peer.BacklogRequest, now time.Duration) []wire.NodeID {
	if now >= l.expireAt {
		l.expireAt = now + time.Second
		maps.DeleteFunc(l.reports, func(_ wire.TopicID, nodes map[wire.NodeID]time.Duration) bool {
			maps.DeleteFunc(nodes, func(_ wire.NodeID, at time.Duration) bool { return now-at > lowSpaceFor })
			return len(nodes) == 0
		})
	}
	switch nodes := l.reports[req.Topic]; {
	case !req.LowSpace:
		delete(nodes, req.Node)
	case l.reports == nil:
		l.reports = map[wire.TopicID]map[wire.NodeID]time.Duration{req.Topic: {req.Node: now}}
	case nodes == nil:
		l.reports[req.Topic] = map[wire.NodeID]time.Duration{req.Node: now}
	default:
		nodes[req.Node] = now
	}
	return slices.Sorted(maps.Keys(l.reports[req.Topic]))
}

// topicBacklogs holds a group's sizes by topic and partition.
type topicBacklogs map[wire.TopicID][]peer.BacklogSize

func (s *machine) forgetUnnamed(image *coord.Image) {
	maps.DeleteFunc(s.backlogs, func(name string, topics topicBacklogs) bool {
		maps.DeleteFunc(topics, func(id wire.TopicID, _ []peer.BacklogSize) bool { return !backlogKey{name, id}.namedIn(image) })
		return len(topics) == 0
	})
}

func (s *machine) announce(topic wire.TopicID) {
	if s.config.OnBacklog != nil {
		s.config.OnBacklog(topic)
	}
}

// noteOffset follows each change of a committed or a pending offset.
func (s *machine) noteOffset(g *group, id wire.PartitionID) {
	s.sampler.wake(g)
	s.noteProgress(id.Topic)
	if s.backlogs[g.name][id.Topic] != nil {
		s.announce(id.Topic)
	}
}

// noteMembership follows a group's creation, rebalance or deletion.
func (s *machine) noteMembership(name string) {
	for _, topic := range slices.Sorted(maps.Keys(s.backlogs[name])) {
		s.announce(topic)
	}
}

// neededOffsets returns a response without sizes.
func (s *machine) neededOffsets(name string, t *coord.Topic) *peer.BacklogResponse {
	g := s.groups[name]
	resp := &peer.BacklogResponse{Offsets: make([]wire.Offset, len(t.States)), Exists: g != nil}
	if g == nil {
		return resp
	}
	for n := range resp.Offsets {
		id := wire.PartitionID{Topic: t.ID, Partition: int32(n)}
		_, committed := g.offsets[id]
		resp.Reads = resp.Reads || committed
		resp.Offsets[n] = g.neededOffset(id)
	}
	if !resp.Reads {
		_, resp.Reads = g.subscriptions()[t.ID]
	}
	return resp
}

// neededOffset returns the lowest offset from which g may come to read a partition.
func (g *group) neededOffset(id wire.PartitionID) wire.Offset {
	if g.suspect(id) { // it may return to any earlier offset
		return 0
	}
	next := g.offsets[id].next
	for _, p := range g.pending[id] { // its transaction may end either way
		next = min(next, p.next)
	}
	return max(next, 0)
}

// windows decodes only the states of partitions that a broker may come to lead.
func (g *shareGroup) windows(t *coord.Topic, node wire.NodeID) []peer.BacklogWindow {
	windows := make([]peer.BacklogWindow, len(t.States))
	for n, p := range t.States {
		id := wire.PartitionID{Topic: t.ID, Partition: int32(n)}
		if slices.Contains(p.Replicas, node) && !g.suspect(id) {
			st := g.offsets[id].shareState()
			windows[n] = peer.BacklogWindow{Next: st.Next, Unfinished: st.Undelivered() + st.Count(state.Kind.Dead)}
		}
	}
	return windows
}
