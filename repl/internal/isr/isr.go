package isr

import (
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// A follower outside the ISR that is less than joinLag behind already holds
	// back the high watermark. Under constant load it would otherwise never reach it.
	joinLag = 200 * time.Millisecond
	// retryDelay separates proposals within one partition epoch.
	retryDelay = 250 * time.Millisecond

	longAgo = time.Duration(math.MinInt64 / 2)
)

// A Follower is what the leader knows of one other replica.
type Follower struct {
	Node        wire.NodeID
	InSync      bool                 // in the committed ISR
	BrokerEpoch int64                // -1 before the first report
	Position    peer.ReplicaPosition // the last one reported; offsets are -1 before the first
	Connected   bool                 // Position comes from a live session and matches the leader's log
	Delays      *Delays              // of its broker; nil: not measured

	counted  wire.Offset // replicated below
	measured wire.Offset // counted at the last Advance
	proposed bool        // may be in the ISR by a proposal in this partition epoch
	joining  bool        // close enough to hold back the high watermark
	near     bool        // caught up recently enough to join
	current  bool        // had the whole log at the last Advance

	// The follower has everything that the leader had at caughtUp. Reaching
	// target moves that to targetAt.
	caughtUp, targetAt time.Duration
	target             wire.Offset
}

// Lag returns how long ago the leader had no more than the follower has now;
// -1 if the follower has not caught up under this leader.
func (f *Follower) Lag(now time.Duration) time.Duration {
	switch {
	case f.current:
		return 0
	case f.caughtUp == longAgo:
		return -1
	}
	return max(now-f.caughtUp, 0)
}

func (f *Follower) observe(end wire.Offset, now time.Duration) {
	was := f.current
	f.current = f.Connected && f.counted >= end
	switch {
	case was || f.current:
		f.caughtUp = now
	case f.Connected && f.counted >= f.target:
		f.caughtUp = max(f.caughtUp, f.targetAt)
	default:
		return
	}
	f.target, f.targetAt = end, now
}

// A Tracker follows the replicas during one leader epoch. The zero value is a
// leader without followers.
type Tracker struct {
	LagTime    time.Duration
	LagRecords int64                         // 0: no limit
	EpochStart wire.Offset                   // a follower needs the log up to here to join
	MinStart   wire.Offset                   // and must have trimmed durably up to here
	Eligible   func(wire.NodeID, int64) bool // whether a broker epoch may join
	Followers  []Follower

	// Only a follower's flushed records count in sync mode, or until it has flushed up to FlushAwaited.
	SyncMode     bool
	FlushAwaited wire.Offset

	MinLagTime  time.Duration // no follower leaves before it has been behind this long
	TooFewRacks bool          // of the ISR that the next Assign takes in

	end            wire.Offset // of the leader's log at the last Advance
	partitionEpoch int32
	short          bool // the committed ISR is below the minimum
	matched        bool
	inFlight       bool
	retryAt        time.Duration
}

// Assign takes in the committed state of the partition.
func (t *Tracker) Assign(self wire.NodeID, partitionEpoch int32, replicas, isr []wire.NodeID, minISR int, now time.Duration) {
	settled := partitionEpoch != t.partitionEpoch
	if settled {
		t.partitionEpoch, t.inFlight = partitionEpoch, false
	}
	t.short = len(isr) < minISR || t.TooFewRacks
	old := t.Followers
	t.Followers = nil
	for _, n := range replicas {
		if n == self {
			continue
		}
		f := Follower{Node: n, BrokerEpoch: -1, counted: -1, caughtUp: longAgo, targetAt: longAgo,
			Position: peer.ReplicaPosition{Start: -1, End: -1, Flushed: -1, Cleaned: -1, HighWatermark: -1}}
		if i := slices.IndexFunc(old, func(f Follower) bool { return f.Node == n }); i >= 0 {
			f = old[i]
		}
		if in := slices.Contains(isr, n); in != f.InSync {
			f.InSync, t.retryAt = in, 0
			if in {
				f.caughtUp = now
			}
		}
		f.proposed = f.proposed && !settled
		t.Followers = append(t.Followers, f)
	}
}

// BelowMinimum reports whether the committed ISR is below min.insync.replicas or min.insync.racks.
func (t *Tracker) BelowMinimum() bool { return t.short }

// Report records a position of f that matches the leader's log. Advance must follow.
func (t *Tracker) Report(f *Follower, brokerEpoch int64, at *peer.ReplicaPosition) {
	f.BrokerEpoch, f.Position, f.Connected, f.counted = brokerEpoch, *at, true, t.counts(at)
}

// counts returns the offset below which a follower at a position has replicated the log.
func (t *Tracker) counts(at *peer.ReplicaPosition) wire.Offset {
	if t.SyncMode || at.Sync || at.Flushed < t.FlushAwaited {
		return min(at.Flushed, at.End)
	}
	return at.End
}

// Disconnect notes that f has no position until the next Report. Its last one still counts,
// but only as far as FlushAwaited allows.
func (t *Tracker) Disconnect(f *Follower) {
	f.Connected = false
	if f.Position.Flushed < t.FlushAwaited {
		f.counted = min(f.counted, f.Position.Flushed)
	}
}

// Progress is Report and Advance for the usual position: that of an in-sync follower which has only
// copied or flushed more of this leader's batches. That needs no look at the log, and calls
// for no proposal and no earlier Deadline. For any other position it does nothing, and ok is false.
func (t *Tracker) Progress(node wire.NodeID, brokerEpoch int64, at *peer.ReplicaPosition, now time.Duration) (bound wire.Offset, ok bool) {
	for i := range t.Followers {
		f := &t.Followers[i]
		if f.Node != node {
			continue
		}
		if t.short || !f.InSync || !f.Connected || brokerEpoch != f.BrokerEpoch ||
			!continues(&f.Position, at) || at.End > t.end || t.counts(at) < f.counted {
			break
		}
		t.Report(f, brokerEpoch, at)
		f.recordDelay(now)
		f.observe(t.end, now)
		return t.bound(), true
	}
	return 0, false
}

// continues reports whether at differs from old only by the progress of a follower whose
// last batch is of the leader's own epoch. Such a log is a prefix of the leader's.
func continues(old, at *peer.ReplicaPosition) bool {
	next := *old
	next.Token, next.End = max(old.Token, at.Token), max(old.End, at.End)
	next.Flushed, next.Sync, next.HighWatermark = at.Flushed, at.Sync, at.HighWatermark
	if next.End > old.End {
		next.LastEpoch = old.LeaderEpoch
	}
	return next == *at
}

// Settled reports whether Propose has nothing to do until the Deadline, an Assign or a Report.
func (t *Tracker) Settled() bool {
	return !t.short && t.LagRecords == 0 && !slices.ContainsFunc(t.Followers, func(f Follower) bool {
		return f.InSync != f.Connected || f.proposed
	})
}

// Advance takes in the leader's log end and returns the offset below which the
// followers allow records to be committed. It may be below the high watermark.
func (t *Tracker) Advance(end wire.Offset, now time.Duration) wire.Offset {
	t.end = end
	for i := range t.Followers {
		f := &t.Followers[i]
		f.recordDelay(now)
		f.observe(end, now)
		f.near = f.Connected && now-f.caughtUp <= t.LagTime/2
		f.joining = !f.InSync && now-f.caughtUp < joinLag && t.candidate(f, end) && t.Eligible(f.Node, f.BrokerEpoch)
	}
	if t.short {
		return -1 // the eligible leader replicas must keep every committed record
	}
	bound := t.bound()
	t.matched = t.matched || bound >= 0
	return bound
}

// bound returns the offset below which the maximal ISR and the joining followers have the log.
func (t *Tracker) bound() wire.Offset {
	bound := t.end
	for i := range t.Followers {
		f := &t.Followers[i]
		if mem.Mutant("HW over the wrong set") && !f.current {
			continue
		}
		if f.InSync || f.proposed || f.joining {
			bound = min(bound, f.counted)
		}
	}
	return bound
}

// Matched reports whether all of an ISR of at least the minimum size have, at some
// time, had logs that match the leader's.
func (t *Tracker) Matched() bool { return t.matched }

// candidate reports whether f may join once it reaches the high watermark. The
// limits are half of those for leaving, so that a slow follower does not flap.
// A position from an older partition epoch may describe a replica that has been
// deleted since.
func (t *Tracker) candidate(f *Follower, end wire.Offset) bool {
	return f.near && f.Position.PartitionEpoch >= t.partitionEpoch && !f.Position.Damaged &&
		f.counted >= t.EpochStart && f.Position.Start >= t.MinStart &&
		(t.LagRecords == 0 || int64(end-f.counted) <= t.LagRecords/2)
}

// belongs reports whether f should be in the ISR.
func (t *Tracker) belongs(f *Follower, highWatermark, end wire.Offset, now time.Duration) bool {
	if !f.InSync {
		return f.counted >= highWatermark && t.candidate(f, end) && t.Eligible(f.Node, f.BrokerEpoch)
	}
	tooFar := t.LagRecords > 0 && f.counted >= 0 && int64(end-f.Position.End) > t.LagRecords
	return now-f.caughtUp < t.LagTime && !tooFar || now-f.caughtUp < t.MinLagTime
}

// Propose returns the followers of the ISR to propose now, if any proposal is
// due. It follows Advance, and the caller reports the response with Answered.
//
// While an addition has an unknown outcome, even the unchanged ISR is proposed:
// the new partition epoch makes the controller refuse the earlier request.
func (t *Tracker) Propose(highWatermark, end wire.Offset, now time.Duration) (members []Follower, ok bool) {
	if t.inFlight || now < t.retryAt {
		return nil, false
	}
	for i := range t.Followers {
		f := &t.Followers[i]
		ok = ok || f.proposed || f.InSync != t.belongs(f, highWatermark, end, now)
	}
	if !ok {
		return nil, false
	}
	for i := range t.Followers {
		if f := &t.Followers[i]; t.belongs(f, highWatermark, end, now) {
			f.proposed = !f.InSync
			members = append(members, *f)
		}
	}
	return members, t.BeginProposal(now)
}

// BeginProposal reports whether a proposal may be sent now, and counts it as in flight.
func (t *Tracker) BeginProposal(now time.Duration) bool {
	if t.inFlight || now < t.retryAt {
		return false
	}
	t.inFlight, t.retryAt = true, now+retryDelay
	return true
}

// Answered notes that a proposal made in partitionEpoch got a response or an
// error. Either way the outcome is known only from Assign.
func (t *Tracker) Answered(partitionEpoch int32, now time.Duration) {
	if partitionEpoch == t.partitionEpoch {
		t.inFlight, t.retryAt = false, now+retryDelay
	}
}

// Deadline returns when Advance and Propose must run again if nothing else
// happens; 0: never. Followers that have the whole log need no timer.
func (t *Tracker) Deadline(end wire.Offset, now time.Duration) (at time.Duration) {
	sooner := func(d time.Duration) {
		if d > now && (at == 0 || d < at) {
			at = d
		}
	}
	sooner(t.retryAt)
	for i := range t.Followers {
		switch f := &t.Followers[i]; {
		case f.InSync && !f.current:
			sooner(f.caughtUp + t.LagTime)
			sooner(f.caughtUp + t.MinLagTime)
		case f.joining && !f.current:
			sooner(f.caughtUp + joinLag)
		case !f.InSync && !f.joining && t.candidate(f, end):
			sooner(now + retryDelay) // its broker may become eligible
		}
	}
	return at
}

// Trimmed returns the lowest durable log start in the maximal ISR, given the leader's.
// It includes followers about to join: frequent trims would otherwise keep raising
// MinStart beyond their reach.
func (t *Tracker) Trimmed(start wire.Offset) wire.Offset {
	for i := range t.Followers {
		if f := &t.Followers[i]; f.InSync || f.proposed || f.near {
			start = min(start, f.Position.Start)
		}
	}
	return start
}

// Cleaned returns the lowest cleaned offset of all replicas, given the leader's.
// A replica that has not reported counts as 0.
func (t *Tracker) Cleaned(cleaned wire.Offset) wire.Offset {
	for i := range t.Followers {
		cleaned = min(cleaned, max(t.Followers[i].Position.Cleaned, 0))
	}
	return cleaned
}
