package changes

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Selection holds the topics that have some property. The zero value is empty. It is not safe for concurrent use.
type Selection struct {
	seen   *coord.Image
	topics []*coord.Topic
}

// Update returns the topics of image that match, in order of id; they are valid until the next call. It
// looks only at those that have changed, so match must be the same each time, and depend on the topic alone.
func (s *Selection) Update(image *coord.Image, match func(*coord.Topic) bool) []*coord.Topic {
	for before, after := range image.TopicChanges(s.seen) {
		i, found := slices.BinarySearchFunc(s.topics, cmp.Or(after, before).ID, func(t *coord.Topic, id wire.TopicID) int { return cmp.Compare(t.ID, id) })
		switch matches := after != nil && match(after); {
		case matches && found:
			s.topics[i] = after
		case matches:
			s.topics = slices.Insert(s.topics, i, after)
		case found:
			s.topics = slices.Delete(s.topics, i, i+1)
		}
	}
	s.seen = image
	return s.topics
}
