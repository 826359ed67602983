package group

import (
	"maps"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/wire"
)

// A group that a topic names in backlog.groups has its coordinator as the place where the
// topic's leaders learn its offsets and each other's backlog; see package backlog.

type backlogKey struct {
	group string
	topic wire.TopicID
}

func (k backlogKey) namedIn(image *coord.Image) bool {
	t := image.TopicByID(k.topic)
	return t != nil && slices.Contains(t.BacklogGroups(), k.group)
}

// holdsBacklog reports whether a group has an offset in a topic that names it. It must then not expire.
func holdsBacklog(image *coord.Image, name string, offsets map[wire.PartitionID]offset) bool {
	for id := range offsets {
		if (backlogKey{name, id.Topic}).namedIn(image) {
			return true
		}
	}
	return false
}

// ExchangeBacklog takes a broker's report, and returns the group's state in the whole topic.
// The group need not exist.
func (c *Coordinator) ExchangeBacklog(req *brokerapi.BacklogRequest, done func(*brokerapi.BacklogResponse, error)) {
	image := c.config.Image() // no newer than the one whose rewinds inShard follows
	c.inShard(req.Group, failure(done), func(s *machine) error {
		if !(backlogKey{req.Group, req.Topic}).namedIn(image) {
			return wire.Errorf(wire.CodeCoordinatorLoading, "the coordinator has not learned of the topic's backlog.groups")
		}
		t := image.TopicByID(req.Topic)
		resp := s.neededOffsets(req.Group, t)
		resp.Sizes = s.noteBacklog(image, t, req)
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
func (s *machine) noteBacklog(image *coord.Image, t *coord.Topic, req *brokerapi.BacklogRequest) []brokerapi.BacklogSize {
	key := backlogKey{req.Group, t.ID}
	if s.backlogs[key] == nil {
		maps.DeleteFunc(s.backlogs, func(k backlogKey, _ []brokerapi.BacklogSize) bool { return !k.namedIn(image) })
	}
	sizes := make([]brokerapi.BacklogSize, len(t.States)) // a response may still use the old ones
	copy(sizes, s.backlogs[key])
	for n, p := range t.States {
		if size, ok := req.Sizes[int32(n)]; ok && p.Leader == req.Node {
			sizes[n] = size
		}
	}
	s.backlogs[key] = sizes
	return sizes
}

// neededOffsets returns a response without sizes.
func (s *machine) neededOffsets(name string, t *coord.Topic) *brokerapi.BacklogResponse {
	g := s.groups[name]
	resp := &brokerapi.BacklogResponse{Offsets: make([]wire.Offset, len(t.States)), Exists: g != nil}
	if g == nil {
		return resp
	}
	for n := range resp.Offsets {
		id := wire.PartitionID{Topic: t.ID, Partition: int32(n)}
		o, committed := g.offsets[id]
		resp.Reads = resp.Reads || committed
		if g.suspect(id) { // it may return to any earlier offset
			continue
		}
		for _, p := range g.pending[id] { // its transaction may end either way
			o.next = min(o.next, p.next)
		}
		resp.Offsets[n] = max(o.next, 0)
	}
	if !resp.Reads {
		_, resp.Reads = g.subscriptions()[t.ID]
	}
	return resp
}
