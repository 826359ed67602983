package changes

import "github.com/teralog/teralog/coord"

// TopicNames returns the former and the present names of the topics that differ between old,
// which may be nil, and image.
func TopicNames(old, image *coord.Image) (names []string) {
	for before, after := range image.TopicChanges(old) {
		if before != nil {
			names = append(names, before.Name)
		}
		if after != nil && (before == nil || before.Name != after.Name) {
			names = append(names, after.Name)
		}
	}
	return names
}
