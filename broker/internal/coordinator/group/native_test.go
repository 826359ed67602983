package group

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestPartitionMovesOnlyAfterRelease(t *testing.T) {
	r := newRig(t, 2)
	a := r.join("a")
	r.Advance(time.Second)
	before := a.GroupMember
	a.holding = true
	b := r.join("b")
	r.Advance(5 * time.Second)
	r.Elect()
	equal(t, "assignments", fmt.Sprint(a.owned, b.owned), "[0] []")
	equal(t, "a blocks", r.describe().ok().Members[0].Blocking, true)
	r.commit(before, at(1, 7)).ok()
	r.commit(b.GroupMember, at(1, 8)).want(wire.CodeIllegalGeneration)

	a.holding = false
	a.sync()
	r.Settle()
	equal(t, "assignments", fmt.Sprint(a.owned, b.owned), "[0] [1]")
	r.commit(before, at(0, 3)).ok()
	r.commit(a.GroupMember, append(at(0, 4), at(1, 9)...)).want(wire.CodeIllegalGeneration)
	equal(t, "offset after a refused commit", r.fetch(0).Offset, 3)

	r.leave(b.GroupMember).ok()
	r.Advance(time.Second)
	r.commit(before, at(1, 9)).want(wire.CodeIllegalGeneration) // from its earlier ownership
	r.commit(a.GroupMember, at(1, 10)).ok()
	lag, _ := r.describe().ok().Lag()
	equal(t, "lag", lag.Records, 97+90)
}

func TestUnresponsiveMemberIsRemovedAndFenced(t *testing.T) {
	for _, paused := range []bool{true, false} {
		r := newRig(t, 2)
		a := r.join("a")
		r.Advance(time.Second)
		a.paused, a.holding = paused, true
		b := r.join("b")
		r.Advance(31 * time.Second)
		equal(t, "partitions of b", len(b.owned), 2)
		equal(t, "counted as a heartbeat timeout", r.c.stats.timeouts.Load() == 1, paused)
		r.commit(a.GroupMember, at(0, 1)).want(wire.CodeUnknownMember)
	}
}

func TestStaticMemberRestartsWithoutRebalance(t *testing.T) {
	r := newRig(t, 4)
	static := func(id string) *consumer {
		req := joinRequest(id)
		req.Instance = "pod"
		return r.joinWith(req)
	}
	older := static("1")
	r.join("b")
	r.Advance(time.Second)
	newer := static("2")
	r.Elect()
	r.Advance(time.Minute)
	equal(t, "partitions", fmt.Sprint(newer.owned), fmt.Sprint(older.owned))
	equal(t, "error", wire.CodeOf(older.err), wire.CodeFencedInstance)
	equal(t, "rebalances", len(r.rebalances), 1)
	r.commit(older.GroupMember, at(older.owned[0], 1)).want(wire.CodeFencedInstance)
	r.commit(newer.GroupMember, at(newer.owned[0], 1)).ok()
}

func TestHeartbeatsDoNotWaitForTheLog(t *testing.T) {
	r := newRig(t, 1)
	a := r.join("a")
	r.Advance(time.Second)
	r.Hold()
	commit := r.commit(a.GroupMember, at(0, 5))
	r.Advance(3 * testSession)
	equal(t, "acknowledged before replication", commit.arrived, false)
	r.Release()
	commit.ok()
	equal(t, "members", r.describe().ok().MemberCount, 1)
}

func TestRollingRestartSharesRebalances(t *testing.T) {
	r := newRig(t, 1000)
	var members []*consumer
	for i := range 500 {
		members = append(members, r.join(fmt.Sprint("old", i)))
	}
	r.Advance(time.Second)
	equal(t, "rebalances at the start", len(r.rebalances), 1)
	for i, m := range members {
		r.leave(m.GroupMember).ok()
		r.join(fmt.Sprint("new", i))
		r.Advance(20 * time.Millisecond)
	}
	r.Advance(time.Second)
	equal(t, "state", r.describe().ok().State, wire.GroupStable)
	if n := len(r.rebalances) - 1; n > 11 {
		t.Fatalf("%d rebalances in 10 s", n)
	}
}

func TestBadJoinsChangeNothing(t *testing.T) {
	r := newRig(t, 1)
	f := func(want wire.Code, change func(*wire.JoinGroupRequest)) {
		t.Helper()
		req, end := joinRequest("x"), r.State(0).End
		change(req)
		equal(t, "error", wire.CodeOf(r.joinWith(req).err), want)
		equal(t, "log end", r.State(0).End, end)
	}
	for _, name := range []string{"", "a\nb", "\xff", strings.Repeat("g", 256)} {
		f(wire.CodeInvalidName, func(q *wire.JoinGroupRequest) { q.Group = name })
	}
	f(wire.CodeInvalidName, func(q *wire.JoinGroupRequest) { q.Topics = []string{"@groups"} })
	f(wire.CodeGroupLimit, func(q *wire.JoinGroupRequest) { q.Topics = make([]string, 100_000) })
	f(wire.CodeInvalidSessionTimeout, func(q *wire.JoinGroupRequest) { q.SessionMillis = 1 })
	f(wire.CodeInvalidRequest, func(q *wire.JoinGroupRequest) { q.Strategy = 9 })
	f(wire.CodeUnknownMember, func(q *wire.JoinGroupRequest) { q.Generation = 3 })
	r.describe().want(wire.CodeUnknownGroup)
	r.commit(nobody, at(0, 1)).ok()
	f(wire.CodeInconsistentProtocol, func(q *wire.JoinGroupRequest) { q.Temporary = true })
	for i := range maxMembers {
		r.join(fmt.Sprint(i))
	}
	f(wire.CodeInconsistentProtocol, func(q *wire.JoinGroupRequest) { q.Strategy = wire.StrategyRange })
	f(wire.CodeGroupLimit, func(*wire.JoinGroupRequest) {})
}

// TestRandomHistories checks that no partition ever has two owners, that the group
// converges to a balanced assignment, and that a failover then changes nothing.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(60) {
		r, random := newRig(t, 7), rand.New(rand.NewPCG(seed, 0))
		var live []*consumer
		owned := func() (all []int32) {
			live = slices.DeleteFunc(live, func(c *consumer) bool { return c.paused || c.err != nil })
			for _, c := range live {
				all = append(all, c.owned...)
			}
			slices.Sort(all)
			equal(t, fmt.Sprint("seed ", seed, ": distinct partitions"), len(slices.Compact(slices.Clone(all))), len(all))
			return all
		}
		join := func(id int) {
			req := joinRequest(fmt.Sprint(id))
			req.Strategy = wire.Strategy(seed % 3)
			live = append(live, r.joinWith(req))
		}
		for step := range 60 {
			switch action := random.IntN(10); {
			case action < 3 || len(live) == 0:
				join(step)
			case action < 5:
				c := live[random.IntN(len(live))]
				if c.paused = true; action == 3 {
					r.leave(c.GroupMember)
				}
			case action == 5:
				r.Hold()
			case action == 6:
				r.Compact()
				r.Elect()
			case action == 7:
				r.orders.Partitions++
			default:
				r.Release()
			}
			r.Advance(time.Duration(random.IntN(1<<random.IntN(11))) * time.Millisecond)
			owned()
		}
		r.Release()
		join(-1)
		r.Advance(2 * testSession)
		equal(t, "owned partitions", len(owned()), r.orders.Partitions)
		for _, c := range live {
			if extra := len(c.owned) - r.orders.Partitions/len(live); extra < 0 || extra > 1 {
				t.Fatalf("seed %d: one of %d members has %d of %d partitions", seed, len(live), len(c.owned), r.orders.Partitions)
			}
		}
		before, rebalances := r.describe().ok().GroupSummary, len(r.rebalances)
		r.Elect()
		r.Advance(2 * testSession)
		equal(t, "group after a failover", r.describe().ok().GroupSummary, before)
		equal(t, "rebalances after a failover", len(r.rebalances), rebalances)
	}
}

func TestStickyMovesOnlyWhatItMust(t *testing.T) {
	l := &layout{topics: []topicLayout{{owners: slices.Repeat([]int{unowned}, 60)}, {owners: slices.Repeat([]int{unowned}, 60)}}}
	for m := range 20 {
		before := slices.Concat(l.topics[0].owners, l.topics[1].owners)
		l.members++
		for t := range l.topics {
			l.topics[t].subscribers = append(l.topics[t].subscribers, m)
		}
		l.assign("sticky")
		moved := 0
		for i, owner := range slices.Concat(l.topics[0].owners, l.topics[1].owners) {
			if owner != before[i] {
				moved++
			}
		}
		equal(t, "moved partitions", moved, 120/l.members)
		equal(t, "the new member has both topics", slices.Contains(l.topics[0].owners, m) && slices.Contains(l.topics[1].owners, m), true)
	}
}

func TestUnequalSubscriptions(t *testing.T) {
	for seed := range uint64(300) {
		random, strategy := rand.New(rand.NewPCG(seed, 1)), wire.Strategy(seed%3)
		l := &layout{members: 6, topics: make([]topicLayout, 4)}
		for t := range l.topics {
			subscribers := slices.Sorted(slices.Values(random.Perm(6)[:1+random.IntN(6)]))
			l.topics[t] = topicLayout{subscribers, slices.Repeat([]int{unowned, subscribers[0]}, random.IntN(9))}
		}
		l.assign(strategy.String())
		b, first := newBalancer(l), fmt.Sprint(l)
		for _, topic := range l.topics {
			for _, owner := range topic.owners {
				if !topic.hasSubscriber(owner) || strategy == wire.StrategySticky && b.load[owner] > b.load[b.lightest(&topic)]+1 {
					t.Fatalf("seed %d: %s gave %v", seed, strategy, l)
				}
			}
		}
		l.assign(strategy.String())
		equal(t, "the second assignment", fmt.Sprint(l), first)
	}
}

func TestRetriesAreCountedOnce(t *testing.T) {
	r := newRig(t, 1)
	a := r.join("a")
	report := func(want uint64, totals ...uint64) {
		t.Helper()
		for _, total := range totals {
			r.c.CountRetries(a.GroupMember, total)
		}
		r.Advance(10 * time.Second)
		equal(t, "retries", r.c.stats.sampled()[0].retried, want)
	}
	report(5, 3, 5, 3, 5)
	r.Elect()
	report(2, 5, 7)
}

func TestDeposedCoordinatorRefusesNoLaterGeneration(t *testing.T) {
	r := newRig(t, 1)
	a := r.join("a")
	r.Advance(time.Second)
	who := a.GroupMember
	who.Generation += 2
	r.commit(who, at(0, 5)).want(wire.CodeIllegalGeneration)
	r.Hold()
	commit, sync := r.commit(who, at(0, 5)), r.do(func(done func(error)) { r.c.Sync(who, done) })
	equal(t, "refused without a confirmation", commit.arrived || sync.arrived, false)
}
