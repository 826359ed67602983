package mirror

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	maxSourceSessions = 4096            // further routes fetch without one
	sessionLifetime   = 5 * time.Second // at least, after the last request
	// replicasFollowIn is ample for the replicas to get their roles from an image.
	replicasFollowIn = 5 * time.Second
)

// A sourceSession is the source's side of a session. It ends with any change of a topic or of
// the caller's rights, so only a change of a log has to wake a partition.
type sourceSession struct {
	*dataplane.Session
	rights          cut.Rights
	seen            *coord.Image
	beganAt, usedAt time.Duration
}

// sourceSessions holds the fetch sessions of other clusters' mirrors. It is safe for concurrent use.
type sourceSessions struct {
	s      *Service
	expiry *work.Task

	mu     sync.Mutex
	byKey  map[sessionKey]*sourceSession
	lastID uint64
}

type sessionKey struct {
	who *admission.Caller
	id  uint64
}

// attach makes f a request in the session that req asks for, and returns its id, or 0 if there is none.
func (all *sourceSessions) attach(f *dataplane.Fetch, req *wire.MirrorFetchRequest, image *coord.Image) uint64 {
	all.mu.Lock()
	defer all.mu.Unlock()
	key, now, rights := sessionKey{f.Caller, req.Session}, all.s.Now().Mono, cut.RightsOf(f.Caller, image)
	if req.Sequence == 1 {
		all.remove(key)
		if len(all.byKey) >= maxSourceSessions {
			return 0
		}
		if len(all.byKey) == 0 {
			all.expiry.WakeAt(now + sessionLifetime)
		}
		all.lastID++
		key.id = all.lastID
		all.byKey[key] = &sourceSession{Session: all.s.Data.NewSession(), rights: rights, seen: image, beganAt: now}
	}
	x := all.byKey[key]
	if x == nil || all.s.Stale() || x.rights != rights || topicsDiffer(x.seen, image) || x.Attach(f, req.Sequence) != nil {
		all.remove(key)
		return 0
	}
	x.seen, x.usedAt = image, now
	if now-x.beganAt > replicasFollowIn {
		x.StopRechecks()
	}
	return key.id
}

func topicsDiffer(old, image *coord.Image) bool {
	for range image.TopicChanges(old) {
		return true
	}
	return false
}

func (all *sourceSessions) remove(key sessionKey) {
	if x := all.byKey[key]; x != nil {
		x.Close()
		delete(all.byKey, key)
	}
}

func (all *sourceSessions) expire() {
	all.mu.Lock()
	defer all.mu.Unlock()
	now := all.s.Now().Mono
	var expired []sessionKey
	for key, x := range all.byKey {
		if now-x.usedAt >= sessionLifetime {
			expired = append(expired, key)
		}
	}
	slices.SortFunc(expired, func(a, b sessionKey) int { return cmp.Compare(a.id, b.id) })
	for _, key := range expired {
		all.remove(key)
	}
	if len(all.byKey) > 0 {
		all.expiry.WakeAt(now + sessionLifetime)
	}
}
