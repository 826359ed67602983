package repl

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

var (
	errSuspended     = &wire.Error{Code: wire.CodeNotLeader, Message: "this broker hears neither the controller nor a follower, so it may have been replaced"}
	errMaybeReplaced = &wire.Error{Code: wire.CodeNotLeader, Message: "this broker may have been replaced, and deletes nothing until it knows"}
	errSuspendedLate = &wire.Error{Code: wire.CodeTimeout, Message: "the leader lost contact with the cluster while the request waited; it may still take effect"}
)

// SetStale says whether this node may be missing changes of the metadata. While it
// is, each leader that no follower fetches from is suspended: it responds with
// NOT_LEADER and ends its waiting requests. It keeps its epoch, and serves again as
// soon as either contact returns. Safety does not depend on this.
func (s *Set) SetStale(stale bool) {
	if s.stale.Swap(stale) || !stale {
		return
	}
	for _, p := range s.Partitions() {
		if p.leader.suspended() {
			p.loop.Wake()
		}
	}
}

// PermitDeletion lets leaders trim and apply retention until a monotonic time; before the first call
// there is no limit. The caller of SetStale renews it, so that a process that wakes from a pause
// deletes nothing before it has found out whether its metadata is stale.
func (s *Set) PermitDeletion(until time.Duration) { s.deleteBy.Store(int64(until)) }

// mayDelete reports whether the leader's settings can be trusted for a deletion. A replaced leader
// could have missed a hold or a longer retention, and its log start would spread when it leads again.
// With stale metadata it is not replaced as long as the whole ISR follows it.
func (l *leader) mayDelete(now mem.Now) bool {
	if mem.Mutant("a replaced leader deletes") {
		return true
	}
	if by := l.set.deleteBy.Load(); by != 0 && now.Mono > time.Duration(by) {
		return false
	}
	a := l.role.current
	return !l.set.stale.Load() || !slices.ContainsFunc(a.ISR, func(n wire.NodeID) bool {
		_, at, ok := l.source.Position(n)
		return n != a.Leader && (!ok || at.LeaderEpoch != a.LeaderEpoch)
	})
}

// Suspended reports whether this node's replica is a suspended leader; see SetStale.
func (s *Set) Suspended(id wire.PartitionID) bool {
	p := s.get(id)
	return p != nil && p.leader.suspended()
}

// Isolated reports whether this node's metadata is stale and no follower has a
// fetch session with it.
func (s *Set) Isolated() bool { return s.stale.Load() && s.fetchServer.Sessions() == 0 }

// IsolatedWith is Isolated, but disregards the followers that near accepts.
func (s *Set) IsolatedWith(near func(wire.NodeID) bool) bool {
	return s.stale.Load() && s.fetchServer.ServesOnly(near)
}

// suspended may be called from any goroutine. It reads no state of the event loop,
// which may be stuck on a hung disk.
func (l *leader) suspended() bool {
	if !l.set.stale.Load() {
		return false
	}
	a := l.role.newest.Load()
	irreplaceable := len(a.Replicas) <= 1 || len(a.ISR) == 1 && a.MinISR <= 1 && !a.TooFewRacks
	followers := a.Replicas
	if len(a.Remote) > 0 {
		followers = a.Remote
	}
	return a.Leader == l.set.config.Self && !irreplaceable && !slices.ContainsFunc(followers, func(n wire.NodeID) bool {
		_, at, ok := l.source.Position(n)
		return ok && at.LeaderEpoch == a.LeaderEpoch
	})
}
