package isr

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const lagTime = 4 * time.Second

// A leader is node 1 of the replicas 1, 2 and 3. Its log ends at 100, and node 2
// has all of it.
type leader struct {
	Tracker
	t      *testing.T
	now    time.Duration
	end    wire.Offset
	minISR int
}

func newLeader(t *testing.T, isr ...wire.NodeID) *leader {
	l := &leader{t: t, now: time.Minute, end: 100, minISR: 1}
	l.LagTime = lagTime
	l.Eligible = func(wire.NodeID, int64) bool { return true }
	l.assign(1, isr...)
	l.report(2, 100)
	return l
}

func (l *leader) assign(epoch int32, isr ...wire.NodeID) {
	l.Assign(1, epoch, []wire.NodeID{1, 2, 3}, isr, l.minISR, l.now)
}

func (l *leader) follower(n wire.NodeID) *Follower { return &l.Followers[n-2] }

func (l *leader) report(n wire.NodeID, end wire.Offset) {
	l.Report(l.follower(n), 7, &peer.ReplicaPosition{PartitionEpoch: l.partitionEpoch, End: end})
}

// grow appends records that node 2 replicates at once.
func (l *leader) grow(n wire.Offset) {
	l.end += n
	l.report(2, l.end)
}

// step lets d pass, and checks the commit bound and the proposed followers, if any.
func (l *leader) step(d time.Duration, wantBound wire.Offset, wantProposal string) {
	l.t.Helper()
	l.now += d
	bound, proposal := l.Advance(l.end, l.now), ""
	if members, ok := l.Propose(bound, l.end, l.now); ok {
		var nodes []wire.NodeID
		for _, f := range members {
			nodes = append(nodes, f.Node)
		}
		proposal = fmt.Sprint(nodes)
	}
	if bound != wantBound || proposal != wantProposal {
		l.t.Fatalf("bound %d, proposal %q; want %d, %q", bound, proposal, wantBound, wantProposal)
	}
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("%s = %v, want %v", what, got, want)
	}
}

func TestSlowestMemberBoundsCommit(t *testing.T) {
	want(t, "bound without followers", new(Tracker).Advance(9, 0), 9)

	l := newLeader(t, 1, 2, 3)
	l.step(0, -1, "")
	want(t, "Matched before all have reported", l.Matched(), false)
	l.report(3, 60)
	l.step(0, 60, "")
	want(t, "Matched", l.Matched(), true)
}

func TestSyncModeCountsFlushedRecords(t *testing.T) {
	l := newLeader(t, 1, 2)
	l.SyncMode = true
	l.Report(l.follower(2), 7, &peer.ReplicaPosition{End: 100, Flushed: 40})
	l.step(0, 40, "")
	l.SyncMode = false
	l.Report(l.follower(2), 7, &peer.ReplicaPosition{End: 100, Flushed: 50, Sync: true})
	l.step(0, 50, "")
}

func TestNothingCommitsBelowMinimum(t *testing.T) {
	l := newLeader(t, 1, 2)
	l.minISR = 3
	l.assign(2, 1, 2)
	l.report(3, 100)
	l.step(0, -1, "[2 3]")
	l.step(0, -1, "") // a proposed member does not count towards the minimum
	want(t, "BelowMinimum", l.BelowMinimum(), true)
	l.assign(3, 1, 2, 3)
	l.step(0, 100, "")
}

func TestLaggingMemberCountsUntilRemoved(t *testing.T) {
	l := newLeader(t, 1, 2, 3)
	l.report(3, 60)
	l.step(lagTime-1, 60, "")
	want(t, "Deadline", l.Deadline(l.end, l.now), l.now+1)
	l.step(1, 60, "[2]")
	l.Answered(0, l.now) // of an earlier partition epoch
	l.step(time.Second, 60, "")
	l.Answered(1, l.now)
	l.step(retryDelay-1, 60, "")
	l.step(1, 60, "[2]")
	l.assign(2, 1, 2)
	l.step(0, 100, "")
}

func TestLagInRecords(t *testing.T) {
	l := newLeader(t, 1, 2, 3)
	l.LagRecords = 40
	l.report(3, 60)
	l.step(0, 60, "")
	l.grow(1)
	l.step(0, 60, "[2]")
}

func TestIdleAndSteadyFollowersStay(t *testing.T) {
	l := newLeader(t, 1, 2, 3)
	l.report(3, 100)
	l.step(time.Hour, 100, "")
	want(t, "Deadline while idle", l.Deadline(l.end, l.now), 0)
	l.now += time.Hour
	for range 20 { // always one append behind
		l.report(3, l.end)
		l.grow(10)
		l.step(time.Second, l.end-10, "")
	}
	want(t, "Lag", l.follower(3).Lag(l.now), time.Second)
}

func TestProposedMemberCountsUntilNextEpoch(t *testing.T) {
	l := newLeader(t, 1, 2)
	l.report(3, 100)
	l.step(0, 100, "[2 3]")
	l.Answered(1, l.now)
	l.grow(10)
	l.step(0, 100, "")
	l.step(lagTime, 100, "[2]") // the unchanged ISR fences the first proposal
	l.assign(1, 1, 2)
	l.step(0, 100, "")
	l.assign(2, 1, 2)
	l.step(0, 110, "")
}

func TestJoiningFollowerDelaysCommitBriefly(t *testing.T) {
	l := newLeader(t, 1, 2)
	l.report(3, 100)
	l.Advance(l.end, l.now)
	l.grow(10)
	want(t, "bound", l.Advance(l.end, l.now), 100)
	want(t, "Deadline", l.Deadline(l.end, l.now), l.now+joinLag)
	l.step(joinLag, 110, "")
}

func TestConditionsForJoining(t *testing.T) {
	f := func(change func(*leader), proposal string) {
		t.Helper()
		l := newLeader(t, 1, 2)
		l.report(3, 100)
		change(l)
		l.step(0, 100, proposal)
	}

	f(func(*leader) {}, "[2 3]")
	f(func(l *leader) { l.report(3, 99) }, "")
	f(func(l *leader) { l.follower(3).Connected = false }, "")
	f(func(l *leader) { l.follower(3).Position.Damaged = true }, "")
	f(func(l *leader) { l.follower(3).Position.PartitionEpoch = 0 }, "")
	f(func(l *leader) { l.EpochStart = 101 }, "")
	f(func(l *leader) { l.MinStart = 1 }, "")
	f(func(l *leader) { l.Eligible = func(wire.NodeID, int64) bool { return false } }, "")
}

func TestTrimmedAndCleaned(t *testing.T) {
	l := newLeader(t, 1, 2)
	l.Report(l.follower(2), 7, &peer.ReplicaPosition{Start: 20, End: 100, Cleaned: 50})
	l.Advance(l.end, l.now)
	want(t, "Trimmed without node 3", l.Trimmed(30), 20)
	want(t, "Cleaned without node 3", l.Cleaned(60), 0)

	l.Report(l.follower(3), 7, &peer.ReplicaPosition{Start: 10, End: 100, Cleaned: 40})
	l.Advance(l.end, l.now)
	want(t, "Trimmed with node 3 about to join", l.Trimmed(30), 10)
	want(t, "Cleaned", l.Cleaned(60), 40)
}

func TestAwaitedFlushNeverRaisesTheBound(t *testing.T) {
	l := newLeader(t, 1, 2)
	l.Report(l.follower(2), 7, &peer.ReplicaPosition{End: 50, Flushed: 60})
	l.FlushAwaited = 100
	l.Disconnect(l.follower(2))
	l.step(0, 50, "")
}

func TestDisconnectedFollowerCountsUnlessItOwesAFlush(t *testing.T) {
	for awaited, bound := range map[wire.Offset]wire.Offset{40: 50, 41: 40} {
		l := newLeader(t, 1, 2)
		l.Report(l.follower(2), 7, &peer.ReplicaPosition{End: 50, Flushed: 40})
		l.FlushAwaited = awaited
		l.Disconnect(l.follower(2))
		l.step(0, bound, "")
	}
}

func TestProgress(t *testing.T) {
	f := func(change func(*leader, *peer.ReplicaPosition), result string) {
		t.Helper()
		l := newLeader(t, 1, 2, 3)
		l.report(3, 90)
		l.step(0, 90, "")
		at := l.follower(3).Position
		at.Token, at.End = 1, 95
		change(l, &at)
		want(t, "bound, taken", fmt.Sprint(l.Progress(3, 7, &at, l.now)), result)
	}
	f(func(*leader, *peer.ReplicaPosition) {}, "95 true")
	f(func(_ *leader, at *peer.ReplicaPosition) { at.Sync, at.Flushed = true, 92 }, "92 true")
	f(func(l *leader, at *peer.ReplicaPosition) { l.SyncMode, at.Flushed = true, 93 }, "93 true")
	f(func(l *leader, at *peer.ReplicaPosition) { l.FlushAwaited, at.Flushed = 95, 94 }, "94 true")

	const declined = "0 false"
	f(func(_ *leader, at *peer.ReplicaPosition) { at.Sync = true }, declined) // less counts than before
	f(func(_ *leader, at *peer.ReplicaPosition) { at.End = 89 }, declined)
	f(func(_ *leader, at *peer.ReplicaPosition) { at.End = 101 }, declined)
	f(func(_ *leader, at *peer.ReplicaPosition) { at.LastEpoch-- }, declined)
	f(func(_ *leader, at *peer.ReplicaPosition) { at.LeaderEpoch, at.LastEpoch = 1, 1 }, declined)
	f(func(_ *leader, at *peer.ReplicaPosition) { at.Start++ }, declined)
	f(func(_ *leader, at *peer.ReplicaPosition) { at.Cleaned++ }, declined)
	f(func(_ *leader, at *peer.ReplicaPosition) { at.Damaged = true }, declined)
	f(func(l *leader, _ *peer.ReplicaPosition) { l.follower(3).Position.Token = 2 }, declined)
	f(func(l *leader, _ *peer.ReplicaPosition) { l.follower(3).BrokerEpoch++ }, declined)
	f(func(l *leader, _ *peer.ReplicaPosition) { l.Disconnect(l.follower(3)) }, declined)
	f(func(l *leader, _ *peer.ReplicaPosition) { l.assign(2, 1, 2) }, declined)
	f(func(l *leader, _ *peer.ReplicaPosition) { l.minISR = 3; l.assign(2, 1, 3) }, declined)
}

// A follower whose position commits nothing, because the other one hangs, is neither slow nor behind.
func TestProgressCountsWhenItArrives(t *testing.T) {
	l := newLeader(t, 1, 2, 3)
	l.report(3, 100)
	l.step(0, 100, "")
	fast := l.follower(2)
	fast.Delays = new(Delays)
	l.end++
	l.step(0, 100, "")
	at := fast.Position
	at.End++
	want(t, "bound, taken", fmt.Sprint(l.Progress(2, 7, &at, l.now+time.Millisecond)), "100 true")
	l.end++
	l.step(lagTime-time.Millisecond, 100, "")
	l.step(time.Millisecond, 100, "[2]")
	want(t, "longest delay", fast.Delays.InSync.Take(), time.Millisecond)
}
