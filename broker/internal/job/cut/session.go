package cut

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

const (
	sessionLifetime = 15 * time.Second  // at least, after the last use
	maxSessionBytes = 2 * maxPagedBytes // of all on one broker
)

// A session is what a broker remembers of the last cut that it has taken for a mirror.
type session struct {
	id     wire.UUID
	user   string
	usedAt time.Duration
	unsent [][]byte
	basis  basis

	selection *selection // at the start of the cut
	covered   Set        // the topics of its scope
	// What the Follower has since.
	known, others Set
	hidden        Set // see TopicPart.Hidden
}

func userOf(who *admission.Caller) string {
	if who == nil {
		return ""
	}
	return who.Principal
}

// nextPage removes the parts of one response from unsent. A Follower that misses it takes a new cut.
func (x *session) nextPage() [][]byte {
	all, size := x.unsent, 0
	for n, p := range all {
		size += len(p) + PartOverhead
		if n > 0 && size > MaxBytes {
			x.unsent = all[n:]
			return all[:n]
		}
	}
	x.unsent = nil
	return all
}

func (x *session) bytes() int {
	if x.selection == nil { // of a watch
		return 0
	}
	return 32*(x.selection.asked.Len()+x.known.Len()+x.others.Len()) + sizeOf(x.unsent)
}

type sessions []*session

// use returns the caller's session with that id, or nil.
func (all sessions) use(id wire.UUID, who *admission.Caller, now time.Duration) *session {
	for _, x := range all {
		if x.id == id && x.user == userOf(who) {
			x.usedAt = now
			return x
		}
	}
	return nil
}

// replace removes old, which may be nil, and reports whether next has fitted.
func (all *sessions) replace(old, next *session) bool {
	*all = slices.DeleteFunc(*all, func(x *session) bool { return x == old })
	size := next.bytes()
	for _, x := range *all {
		size += x.bytes()
	}
	if len(*all) >= maxRequests || size > maxSessionBytes {
		return false
	}
	*all = append(*all, next)
	return true
}

func (all *sessions) expire(now, lifetime time.Duration) {
	*all = slices.DeleteFunc(*all, func(x *session) bool { return now-x.usedAt >= lifetime })
}
