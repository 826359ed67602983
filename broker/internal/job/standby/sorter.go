package standby

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/wire"
)

// A Sorter is Topics for the successive cuts of a cut.Follower. It sorts only the topics that
// have changed. The zero value is ready to use.
type Sorter struct {
	parts  []*cut.Part
	topics []*Topic // of parts
}

// Topics keeps parts. The results of its calls share their Ends and Parts, which must not be changed.
func (s *Sorter) Topics(parts []*cut.Part) ([]*Topic, error) {
	added, dropped, changed := parts, map[*cut.Part]bool{}, map[wire.TopicID]bool{}
	for _, p := range s.parts { // a Follower puts the kept parts first, in their order
		if len(added) > 0 && added[0] == p {
			added = added[1:]
		} else {
			dropped[p], changed[p.Topic] = true, true
		}
	}
	for _, p := range added {
		changed[p.Topic] = true
	}
	unsorted := slices.Clone(added)
	var kept []*Topic
	for _, t := range s.topics {
		if !changed[t.Topic] {
			kept = append(kept, t)
			continue
		}
		for _, p := range t.Parts {
			if !dropped[p] {
				unsorted = append(unsorted, p)
			}
		}
	}
	fresh, err := Topics(unsorted)
	if err != nil {
		return nil, err
	}
	s.parts, s.topics = parts, append(kept, fresh...)
	slices.SortFunc(s.topics, func(a, b *Topic) int { return cmp.Compare(a.Topic, b.Topic) })
	copies := make([]*Topic, len(s.topics))
	for i, t := range s.topics {
		copies[i] = new(*t)
	}
	return copies, nil
}
