package export

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	maxSourceSessions = 4096            // further routes fetch without one
	sessionLifetime   = 5 * time.Second // at least, after the last request
	// replicasFollowIn is ample for the replicas to get their roles from an image.
	replicasFollowIn = 5 * time.Second
)

// A sourceSession is the source's side of a session. It ends with any change of how its partitions are served
// or of the caller's rights, so only a change of a log has to wake a partition.
type sourceSession struct {
	*dataplane.Session
	rights          cut.Rights
	seen            *coord.Image
	beganAt, usedAt time.Duration
	changedAt       map[wire.TopicID]time.Duration // of other topics, for replicasFollowIn
}

// sourceSessions holds the fetch sessions of other clusters' mirrors. It is safe for concurrent use.
type sourceSessions struct {
	s      *host.Host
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
		all.byKey[key] = &sourceSession{
			Session: all.s.Data.NewSession(), rights: rights, seen: image, beganAt: now, changedAt: map[wire.TopicID]time.Duration{},
		}
	}
	x := all.byKey[key]
	if x == nil || all.s.Stale() || x.rights != rights || !req.Registers && mayLackRegistration(x.seen, image) || !x.follow(image, req.Partitions, now) || x.Attach(f, req.Sequence) != nil {
		all.remove(key)
		return 0
	}
	x.usedAt = now
	if now-x.beganAt > replicasFollowIn {
		x.StopRechecks()
	}
	return key.id
}

// follow moves x to image, and reports whether it can go on with a request for the named positions.
func (x *sourceSession) follow(image *coord.Image, named []wire.FetchPartition, now time.Duration) bool {
	maps.DeleteFunc(x.changedAt, func(_ wire.TopicID, at time.Duration) bool { return now-at > replicasFollowIn })
	for c := range image.Changes(x.seen) {
		if c.Old == c.New && servedAlike(x.seen.TopicByID(c.ID.Topic), c.Topic) {
			continue
		}
		if x.Watches(c.ID) {
			return false
		}
		x.changedAt[c.ID.Topic] = now
	}
	for id := range tier.Changed(x.seen, image) { // a trim of tiered records wakes no watch
		if t := image.TopicByID(id.Topic); t != nil && meta.IsHandlerTopic(t.Name) && x.Watches(id) {
			return false
		}
	}
	x.seen = image
	return !slices.ContainsFunc(named, func(q wire.FetchPartition) bool {
		_, changed := x.changedAt[q.Topic]
		return changed
	})
}

// servedAlike reports whether a mirror that has caught up can ignore a topic's change from a to b.
func servedAlike(a, b *coord.Topic) bool {
	return a.Config.Mirror == b.Config.Mirror && a.Config.Cleanup == b.Config.Cleanup && a.PurgeAt == b.PurgeAt && len(a.States) == len(b.States)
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
