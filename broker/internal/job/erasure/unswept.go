package erasure

import (
	"maps"
	"slices"
	"sync"
	"time"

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

func (u *unsweptSet) any() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.ids) > 0
}

// all returns their ids, oldest first.
func (u *unsweptSet) all() []string {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Sorted(maps.Keys(u.ids))
}

// abandonedAfter is how long a client may take from its first request to its last.
const abandonedAfter = time.Hour

// DueSweeps returns the erasures whose copies are to be searched for now, or have been purged.
func (s *Service) DueSweeps() (due []erased.Header) {
	if !s.isController() {
		return nil
	}
	image := s.Node.Image()
	allPresent := len(absentBrokers(image)) == 0
	for _, id := range s.unswept.all() {
		h, found := erased.Find(image, id)
		if h.Phase == erased.Searching && time.Duration(s.Node.Now().Wall-h.Created)*time.Millisecond > abandonedAfter {
			h.Phase, h.Interrupted = erased.Submitted, true
		}
		ready := found && h.Phase > erased.Searching && h.Phase < erased.Swept
		for p := range erased.Open(image, id) {
			x := erased.ProgressOf(image, p)
			leaderCleaned := x.State == nil || x.Of(erased.Replica(x.State, x.State.Leader)).Stage >= erased.Cleaned
			if ready = ready && (h.Phase == erased.Submitted && leaderCleaned || h.Phase == erased.Sweeping && x.Unreadable() && allPresent); !ready {
				break
			}
		}
		if ready {
			due = append(due, h)
		}
	}
	return due
}
