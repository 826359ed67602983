package erasure

import (
	"maps"
	"slices"
	"sync"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
)

// An unsweptSet follows the erasures that have not reached erased.Swept, so that the finished ones cost nothing.
type unsweptSet struct {
	mu   sync.Mutex
	seen *coord.Image
	ids  map[string]bool
}

// follow takes in an image, and reports whether the set has any.
func (u *unsweptSet) follow(image *coord.Image) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.seen == nil {
		u.ids = map[string]bool{}
	}
	for id := range image.ChangedKeys(u.seen, erased.HeadersTable) {
		if h, found := erased.Find(image, id); found && h.Phase < erased.Swept {
			u.ids[id] = true
		} else {
			delete(u.ids, id)
		}
	}
	u.seen = image
	return len(u.ids) > 0
}

// all returns their ids, oldest first.
func (u *unsweptSet) all() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Sorted(maps.Keys(u.ids))
}
