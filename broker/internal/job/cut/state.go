package cut

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/teralog/teralog/wire"
)

// endsPerPart is how many partitions share one of the EndsParts that are made from increments.
const endsPerPart = 64

var errIncomplete = errors.New("a cut lacks one of its parts")

// A State is one topic in a cut. It is immutable. Each list of parts is in the order of compareParts.
type State struct {
	*TopicPart
	Ends   []End // by partition
	Groups []*GroupPart
	Delays

	endsParts []*EndsPart
}

// Delays are the parts with delayed records and their cancellations.
type Delays struct {
	Pending   []*PendingPart
	Untaken   []*UntakenPart
	Cancelled []*CancelPart
}

// Add adds a part if it is of one of the three types.
func (d *Delays) Add(part Part) {
	switch p := part.(type) {
	case *PendingPart:
		d.Pending = append(d.Pending, p)
	case *UntakenPart:
		d.Untaken = append(d.Untaken, p)
	case *CancelPart:
		d.Cancelled = append(d.Cancelled, p)
	}
}

// All returns the parts of all three types.
func (d *Delays) All() []Part {
	return appendParts(appendParts(appendParts(nil, d.Pending), d.Untaken), d.Cancelled)
}

func appendParts[P Part](all []Part, parts []P) []Part {
	for _, p := range parts {
		all = append(all, p)
	}
	return all
}

// Parts returns all parts of t, which may be nil.
func (t *State) Parts() []Part {
	if t == nil {
		return nil
	}
	return append(appendParts(appendParts([]Part{t.TopicPart}, t.endsParts), t.Groups), t.Delays.All()...)
}

// SameParts reports whether two lists have equal parts.
func SameParts[P Part](a, b []P) bool {
	return slices.EqualFunc(a, b, func(p, q P) bool { return p.header().Hash == q.header().Hash })
}

// Size returns what t, which may be nil, counts towards the limits of a cut.
func (t *State) Size() (n int) {
	for _, p := range t.Parts() {
		n += len(p.header().Encoded) + PartOverhead
	}
	return n
}

// Group returns the offsets of a group in t, or nil. t may be nil.
func (t *State) Group(name string) *GroupPart {
	if t == nil {
		return nil
	}
	if i, found := slices.BinarySearchFunc(t.Groups, name, func(p *GroupPart, name string) int { return cmp.Compare(p.Group, name) }); found {
		return t.Groups[i]
	}
	return nil
}

// compareParts orders parts by the name of their group or delay topic, and then by hash.
func compareParts(a, b Part) int {
	return cmp.Or(cmp.Compare(recordOf(a).Name, recordOf(b).Name), bytes.Compare(a.header().Hash[:], b.header().Hash[:]))
}

func byTopic(parts []Part) map[wire.TopicID][]Part {
	all := map[wire.TopicID][]Part{}
	for _, p := range parts {
		all[p.header().Topic] = append(all[p.header().Topic], p)
	}
	return all
}

// States sorts the parts of a whole cut into topics, in the order of their ids.
func States(parts []Part) (states []*State, _ error) {
	all := byTopic(parts)
	for _, id := range slices.Sorted(maps.Keys(all)) {
		t, err := newState(all[id])
		if err != nil {
			return nil, err
		}
		states = append(states, t)
	}
	return states, nil
}

// newState takes the parts of one topic, and fails unless they are complete.
func newState(parts []Part) (*State, error) {
	t, heads := new(State), 0
	slices.SortFunc(parts, compareParts)
	for _, part := range parts {
		switch p := part.(type) {
		case *TopicPart:
			t.TopicPart, heads = p, heads+1
		case *EndsPart:
			t.endsParts, t.Ends = append(t.endsParts, p), append(t.Ends, p.Ends...)
		case *GroupPart:
			t.Groups = append(t.Groups, p)
		default:
			t.Add(p)
		}
	}
	slices.SortFunc(t.Ends, func(a, b End) int { return cmp.Compare(a.Partition, b.Partition) })
	for n, e := range t.Ends {
		if int(e.Partition) != n {
			return nil, errIncomplete
		}
	}
	if heads != 1 || slices.ContainsFunc(t.Delays.All(), func(p Part) bool { return int(PartitionOf(p)) >= len(t.Ends) }) {
		return nil, errIncomplete
	}
	return t, nil
}

// updated returns t after an Increment with some parts. It keeps no GroupPart that is void.
func (t *State) updated(changes []Part, void func(*GroupPart) bool) (*State, error) {
	head, replaced := t.TopicPart, map[string]bool{}
	var parts []Part
	var ends []End
	for _, part := range changes {
		switch p := part.(type) {
		case *TopicPart:
			head = p
		case *EndsPart:
			ends = append(ends, p.Ends...)
		case *GroupPart:
			replaced[p.Group] = true
			if len(p.Offsets) > 0 {
				parts = append(parts, p)
			}
		default:
			parts = append(parts, p)
		}
	}
	for _, p := range t.Groups {
		if !replaced[p.Group] && !void(p) {
			parts = append(parts, p)
		}
	}
	if head == nil {
		return nil, errIncomplete
	}
	ends, err := t.updatedEnds(int(head.Partitions), ends)
	if err != nil {
		return nil, err
	}
	for chunk := range slices.Chunk(ends, endsPerPart) {
		parts = append(parts, t.endsPart(head.Topic, chunk))
	}
	return newState(append(parts, head))
}

func (t *State) updatedEnds(partitions int, changes []End) ([]End, error) {
	if partitions > len(t.Ends)+len(changes) {
		return nil, errIncomplete
	}
	ends := slices.Repeat([]End{{Start: -1}}, partitions)
	for n := range copy(ends, t.Ends) {
		ends[n].Released = false
	}
	for _, e := range changes {
		if int(e.Partition) >= partitions {
			return nil, errResponse
		}
		if e.Start < 0 {
			e.Start = ends[e.Partition].Start
		}
		ends[e.Partition] = e
	}
	if slices.ContainsFunc(ends, func(e End) bool { return e.Start < 0 }) {
		return nil, errIncomplete
	}
	return ends, nil
}

// endsPart returns t's own if that is still right.
func (t *State) endsPart(topic wire.TopicID, ends []End) *EndsPart {
	if i := slices.IndexFunc(t.endsParts, func(p *EndsPart) bool { return slices.Equal(p.Ends, ends) }); i >= 0 {
		return t.endsParts[i]
	}
	p := &EndsPart{Header{Topic: topic}, slices.Clone(ends)}
	p.Encoded = Encode(p)
	p.Hash = HashOf(p.Encoded)
	return p
}
