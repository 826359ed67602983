package queue

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// While one member keeps up with a partition, each stored state has a grant for it. The member then gets
// new records without waiting for a save, and the next leader locks for it whichever of them it finds.
// A record that was never sent then counts as delivered once, as it does after a lost response.

const (
	// grantLease is how long a grant may be used after the start of a save that was confirmed.
	// It bounds what a deposed leader hands out. Slower hand-outs get no grant.
	grantLease = time.Second
	// grantLapse is how long a grant stays without hand-outs.
	grantLapse = 2 * time.Second
	// minGrantDeliveries leaves a record enough deliveries, if a failover counts one too many.
	minGrantDeliveries = 3
	// maxFreed bounds the keys that a grant tracks between two saves.
	maxFreed = 2 * state.GrantOffsets
)

// An ownGrant is what this leader has granted. Times are monotonic.
type ownGrant struct {
	state.Grant               // zero: none
	era         state.Era     // the last that the scan had reached
	since       uint64        // the change from which all states have it
	end         wire.Offset   // of its offsets in the last confirmed state
	until       time.Duration // end of that state's lease
	freed       []freedKey

	lastMember uint64 // of the last hand-out that left no backlog, or 0
	lastAt     time.Duration
}

// A freedKey has lost a record after a change. A state up to that change still blocks the key's next record.
type freedKey struct {
	key, change uint64
}

// An inheritedGrant is an earlier leader's, whose records the scan has yet to lock.
type inheritedGrant struct {
	state.Grant               // zero: none
	end         wire.Offset   // no record from here on was handed out
	until       time.Duration // end of the locks
	ordered     bool          // no record was handed out behind an unfinished one of its key
}

// mayGrant reports whether the next leader could tell from the state alone which records a grant covers.
func (q *Queue) mayGrant() bool {
	limit, era := q.rules.MaxDeliveries, q.Growth.last().Era
	return q.rules.Grants && q.rules.Filter == nil && (limit == 0 || limit >= minGrantDeliveries) && !q.InheritsGrant() &&
		q.Parked() == 0 && era <= q.Growth.cleared && q.Len()+state.GrantOffsets <= state.MaxRecords
}

// grantedUntil returns until when picks may be sent although their locks are not stored, or 0.
// The scan was at from before they were taken.
func (q *Queue) grantedUntil(member uint64, from wire.Offset, picks []Pick, now time.Duration) time.Duration {
	g, last := &q.grant, picks[len(picks)-1]
	if g.Member != member || now >= g.until || !q.mayGrant() || q.Growth.last().Era != g.era ||
		picks[0].Ref().Offset < from || last.Ref().Offset >= g.end || last.Batch.Stored.LeaderEpoch() > g.Epoch {
		return 0
	}
	for _, p := range picks {
		freed := func(f freedKey) bool { return f.key == p.Ref().Key }
		if slices.ContainsFunc(g.freed, freed) && !mem.Mutant("grant ignores unsaved acknowledgements") {
			return 0
		}
	}
	return g.until
}

// renewGrant follows a hand-out. The second in quick succession to one member brings it a grant.
func (q *Queue) renewGrant(t *Taker, picks []Pick, now time.Duration) {
	g := &q.grant
	keepsUp, again := t.Records > 0 && !q.Full(), g.lastMember == t.Holder.Member && now-g.lastAt < grantLease
	wanted := state.Grant{Member: t.Holder.Member, Epoch: picks[len(picks)-1].Batch.Stored.LeaderEpoch()}
	if !t.MayGrant || g.Member != wanted.Member || g.Epoch < wanted.Epoch || g.era != q.Growth.last().Era {
		q.Revoke()
	}
	if !t.MayGrant || !keepsUp {
		return
	}
	if g.Member == 0 && again && q.mayGrant() {
		q.changes++
		g.Grant, g.era, g.since = wanted, q.Growth.last().Era, q.changes
	}
	g.lastMember, g.lastAt = wanted.Member, now
}

// Grantee returns the member that this leader has given a grant, or 0.
func (q *Queue) Grantee() uint64 { return q.grant.Member }

// Revoke ends this leader's grant. The next state has the locks that were made under it.
func (q *Queue) Revoke() {
	if q.grant.Member != 0 {
		q.grant = ownGrant{freed: q.grant.freed[:0]}
		q.changes++
	}
}

// Stored reports that a save has been confirmed, which began at a time with the state of a change and its Next.
func (q *Queue) Stored(change uint64, next wire.Offset, began time.Duration) {
	if g := &q.grant; g.Member != 0 && change >= g.since {
		g.end, g.until = next+state.GrantOffsets, began+grantLease
		g.freed = slices.DeleteFunc(g.freed, func(f freedKey) bool { return f.change < change })
	}
}

// noteFreed must precede the change in which a record leaves its key's chain.
func (q *Queue) noteFreed(key uint64) {
	switch g := &q.grant; {
	case g.Member == 0:
	case len(g.freed) < maxFreed:
		g.freed = append(g.freed, freedKey{key, q.changes})
	default:
		q.Revoke()
	}
}

// grantDeadline returns when the grant lapses, or Never.
func (q *Queue) grantDeadline() time.Duration {
	if q.grant.Member == 0 {
		return Never
	}
	return q.grant.lastAt + grantLapse
}

// InheritsGrant reports whether records after the scan position may have been handed out by an earlier leader.
func (q *Queue) InheritsGrant() bool { return q.inherited.Member != 0 }

// LimitGrant tells an inherited grant that no earlier leader could read from an offset on.
func (q *Queue) LimitGrant(end wire.Offset) { q.inherited.end = min(q.inherited.end, end) }

// lockGranted admits and locks the records of an inherited grant, as far as the cache has them.
// It ignores the window's size, and the filter, which is newer than the grant.
func (q *Queue) lockGranted(now time.Duration) {
	g := &q.inherited
	if !q.InheritsGrant() || !q.order.complete() {
		return
	}
	for q.passGap(); q.next < g.end && q.next >= q.logStart; {
		b := q.Cache.find(q.next)
		if b == nil {
			q.Cache.want(ToDeliver, q.next)
			return
		}
		if b.Stored != nil && b.Stored.LeaderEpoch() > g.Epoch {
			break
		}
		if q.Reach(b.Era); q.Growth.holds(0, q.next) {
			break
		}
		for i, _ := b.search(q.next); i < len(b.Records) && b.Records[i].Offset < g.end; i++ {
			if q.passParked(&b.Records[i]) {
				continue
			}
			if r := q.admit(&b.Records[i], now); !r.blocked || !g.ordered {
				r.kind, r.holder, r.deliveries = state.Locked, state.Holder{Member: g.Member}, 1
				r.restored, r.mayBeSeen = true, true
				q.window.wait(r, g.until)
			}
		}
		q.next = min(b.Next, g.end)
		q.changes++
	}
	*g = inheritedGrant{}
	q.changes++
}
