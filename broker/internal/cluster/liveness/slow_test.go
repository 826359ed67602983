package liveness

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const ms = time.Millisecond

func TestSeries(t *testing.T) {
	f := func(name string, sample func(slot int) time.Duration, want time.Duration) {
		t.Helper()
		var s series
		var got time.Duration
		for slot := range 200 {
			s.add(sample(slot))
			s.advance(time.Duration(slot) * HeartbeatInterval)
			got = max(got, steady(s.summary))
		}
		if got != want {
			t.Errorf("%s: the highest steady delay is %v, want %v", name, got, want)
		}
		if s.advance(time.Hour); s.summary != (peer.Delay{}) {
			t.Errorf("%s: an hour later the summary is %+v", name, s.summary)
		}
	}
	cycle := func(slots, of int, during, otherwise time.Duration) func(int) time.Duration {
		return func(slot int) time.Duration {
			if slot%of >= of-slots {
				return during
			}
			return otherwise
		}
	}

	f("half of the time", cycle(1, 2, 200*ms, ms), 200*ms)
	f("rare outliers", cycle(1, 5, 200*ms, ms), ms)
	f("bursts of 3 s", cycle(12, 50, time.Second, ms), ms)
	f("a write a second", cycle(1, 4, 100*ms, 0), 100*ms)
	f("one long stall", cycle(1, 200, time.Minute, 0), 0)
}

func TestDistance(t *testing.T) {
	f := func(name string, first, later, spread, want time.Duration) {
		t.Helper()
		var d distance
		d.add(first)
		for i := range time.Duration(50) {
			d.add(later + i%4*spread)
		}
		if got := d.longest(); got != want {
			t.Errorf("%s: the distance is %v, want %v", name, got, want)
		}
	}

	f("another continent", 500*ms, 180*ms, 10*ms, 180*ms)
	f("a longer route", ms, 80*ms, ms, 80*ms)
	f("a longer route with jitter", ms, 80*ms, 5*ms, ms+maxDrift)
	f("a standing queue", ms, 50*ms, 15*ms, ms)
	f("a deep, even queue", ms, 400*ms, ms, ms+maxDetour)
}

func TestEvenQueueIsNoDetour(t *testing.T) {
	f := func(name string, want time.Duration, phases ...[]time.Duration) {
		t.Helper()
		var d distance
		d.add(ms)
		for _, roundTrip := range slices.Concat(phases...) {
			d.add(roundTrip * ms)
		}
		if got := d.longest(); got != want {
			t.Errorf("%s: the distance is %v, want %v", name, got, want)
		}
	}
	even := func(level time.Duration, samples int) []time.Duration {
		return slices.Repeat([]time.Duration{level}, samples)
	}
	queue := []time.Duration{190, 145, 188, 195, 150, 192, 141, 185}

	for _, depth := range []time.Duration{60, 100, 150, 400} {
		uneven := slices.Repeat([]time.Duration{depth + 40, depth}, partSlots/2)
		for samples := partSlots; samples <= parts*partSlots; samples++ {
			f(fmt.Sprintf("a queue of %d ms that is even for %d samples", depth, samples), ms+maxDrift, even(depth, samples), uneven)
		}
	}
	f("a queue that is even again and again", ms+maxDrift, slices.Repeat(slices.Concat(even(150, 12), queue), 10))
	jitter := slices.Repeat([]time.Duration{150, 158, 152, 157}, 4)
	f("a queue that settles within a few percent", ms+maxDrift, queue, jitter)
	f("a detour with as much jitter", ms+maxDetour, []time.Duration{75}, jitter)
	f("a detour with jitter, long after a queue", ms+maxDetour, queue, jitter, jitter)
	f("a detour with jitter that ends", ms+maxDetour, jitter, []time.Duration{75, 1, 1})
	f("a detour whose jitter grows", 80*ms, even(80, 8), slices.Repeat([]time.Duration{95, 80}, 8))
	f("a queue on a confirmed detour", 80*ms, even(80, 40), queue, queue)
	f("an even queue on a confirmed detour", 80*ms, even(80, 40), even(150, 12), queue)
	f("a detour after a queue", 80*ms, even(150, 12), queue, even(80, 8))
	f("a new detour with outliers", 80*ms, even(80, 8), []time.Duration{280, 80, 80, 130, 80})
	f("a new detour that grows", 80*ms, even(80, 10), []time.Duration{95}, even(110, 5))
	f("a new detour that shrinks", 80*ms, even(80, 10), []time.Duration{65}, even(50, 5))
	f("a new detour that ends", 80*ms, even(80, 16), []time.Duration{40, 1, 9, 1, 9})
}

func delayOf(d time.Duration) peer.Delay {
	return peer.Delay{SteadyMicros: micros(d), PeakMicros: micros(d)}
}

// measured returns a model whose brokers report delays of a millisecond, and no replication.
func measured(t *testing.T, size int) *model {
	m := newModel(t, size)
	for i, v := range m.views {
		v.comparesDelays = true
		m.delays[i] = peer.DelayReport{Pause: delayOf(ms), Flush: delayOf(ms)}
		for _, b := range m.brokers {
			if b.Node != v.self {
				m.delays[i].Peers = append(m.delays[i].Peers, peer.PeerDelay{Node: b.Node, RoundTrip: delayOf(ms)})
			}
		}
	}
	return m
}

func (m *model) copies(leader wire.NodeID, d time.Duration, followers ...wire.NodeID) {
	for i, l := range m.delays[leader-1].Peers {
		if slices.Contains(followers, l.Node) {
			m.delays[leader-1].Peers[i].Copy = delayOf(d)
		}
	}
}

func TestWhichBrokerIsSlow(t *testing.T) {
	f := func(name, want string, prepare func(m *model)) {
		t.Run(name, func(t *testing.T) {
			m := measured(t, 3)
			m.copies(2, 200*ms, 1, 3)
			prepare(m)
			m.expect(time.Minute, want)
		})
	}

	f("one follower", "slow 3", func(m *model) { m.copies(2, ms, 1) })
	f("all followers", "slow 2", func(*model) {})
	f("all leaders", "", func(m *model) { m.copies(1, 100*ms, 2, 3) })
	f("followers with busy disks", "", func(m *model) { m.delays[0].Busy = delayOf(100 * ms) })
	f("a load that no link carries", "", func(m *model) { m.delays[1].Sent, m.delays[0].Bandwidth = 1e6, 1e6 })
	f("a load that other links carry", "slow 2", func(m *model) { m.delays[1].Sent, m.delays[0].Bandwidth = 1e6, 1e7 })
	f("a leader that receives a copy", "", func(m *model) { m.delays[1].Received, m.delays[0].Bandwidth = 1e6, 1e6 })
	feedsACopy := func(bandwidth int64) func(*model) {
		return func(m *model) {
			m.copies(2, ms, 1)
			m.delays[2].Sent, m.delays[0].Received, m.delays[0].Bandwidth = 1e6, 1e6, bandwidth
		}
	}
	f("a follower that feeds a copy on equal links", "", feedsACopy(1e6))
	f("a follower that feeds a copy on the only narrow link", "slow 3", feedsACopy(1e7))
	f("a short delay", "", func(m *model) { m.copies(2, 20*ms, 1, 3) })
	f("below level 4", "", func(m *model) { m.views[0].comparesDelays = false })
}

func TestWaitsGrowAcrossControllers(t *testing.T) {
	m := measured(t, 3)
	relapse := func(wait time.Duration) {
		t.Helper()
		m.delays[2].Flush = delayOf(time.Second)
		m.expect(2*time.Second, "slow 3")
		m.delays[2].Flush = delayOf(ms)
		for _, v := range m.views {
			v.controller = 3 - v.controller
		}
		m.expect(wait, "")
		m.expect(4*time.Second, "demote 3 []")
	}

	relapse(15 * time.Second)
	relapse(30 * time.Second)
	relapse(time.Minute)
	m.expect(relapseWindow, "")
	relapse(15 * time.Second)
}

func TestDrainDemotesASlowBrokerThatIsKept(t *testing.T) {
	m := measured(t, 3)
	expectFinding := func(want string) {
		t.Helper()
		var r health.Report
		m.views[0].session(3).slow.report(&r, 3)
		if all := r.Findings(); len(all) != 1 || all[0].Cause != want {
			t.Fatalf("findings %+v, want %q", all, want)
		}
	}
	m.views[0].keepSlow, m.brokers[1].Draining = true, true
	m.delays[2].Pause = delayOf(550 * ms)
	m.expect(time.Minute, "")
	expectFinding("node 3 is slow, but not demoted: its process keeps pausing for 550ms, against 1ms for its peers")
	m.brokers[2].Draining = true
	m.expect(time.Minute, "slow 3")
	expectFinding("node 3 is slow and demoted: its process keeps pausing for 550ms, against 1ms for its peers")
}

func TestSlowBrokersStayAMinority(t *testing.T) {
	m := measured(t, 3)
	m.delays[1].Pause, m.delays[2].Flush = delayOf(time.Second), delayOf(time.Second)
	m.expect(time.Minute, "slow 2")
}

func TestSlowBrokerIsBlamedForItsLinks(t *testing.T) {
	m := measured(t, 3)
	m.delays[1].Pause = delayOf(time.Second)
	m.expect(2*time.Second, "slow 2")
	m.cut = []link{{2, 3}}
	m.expect(3*time.Second, "")
	m.expect(2*time.Second, "slow 2")
	m.cut = []link{{1, 2}, {3, 2}}
	m.expect(5*time.Second, "fence 2: it sends no heartbeats; slow 2")
}

func TestPausingControllerCountsMissedTicks(t *testing.T) {
	m := measured(t, 3)
	v := m.views[0]
	v.session(1).report.Delays.Pause = delayOf(550 * ms)
	v.session(2).report.Delays = m.delays[1]
	for cycle := range time.Duration(4) {
		v.judgeSpeeds(m, v.meters.tick((1+cycle)*650*ms))
	}
	if !v.wantsSlow(v.session(1)) {
		t.Fatalf("after 2 s of evidence the verdict is %+v", v.session(1).slow)
	}
}

func TestDemotionInFlightCountsTowardsTheMinority(t *testing.T) {
	v := measured(t, 3).views[0]
	v.session(3).slow.found, v.session(2).slow.found = settleTicks+compareTicks, settleTicks
	if first, second := v.wantsSlow(v.session(3)), v.wantsSlow(v.session(2)); !first || second {
		t.Fatalf("demoting the first slow broker: %v, and the second: %v", first, second)
	}
}

func TestSlowControllerKeepsBrokersFromBeingFenced(t *testing.T) {
	m := measured(t, 3)
	m.cut = both(2, 3)
	m.expect(5*time.Second, "demote 3 [2]")
	m.delays[0].Pause = delayOf(time.Second)
	m.expect(time.Minute, "slow 1")
	if v := m.views[1]; v.betterVoter() != 1 {
		t.Error("as the controller, node 2 would keep node 3 fenced")
	}
	m.views[0].meters.hung = []wire.UUID{{1}}
	m.expect(elapsed(resignTicks), "resign") // it can decide nothing
}

func TestSlownessEndsNoOtherDemotion(t *testing.T) {
	v := measured(t, 3).views[0]
	s := v.session(3)
	s.slow.found, s.heartbeat.silence = settleTicks, recentTicks+1
	want := coord.Demotion{Peers: []wire.NodeID{2}, Dirs: []wire.UUID{{1}}}
	got := v.demotion(s, nil, want).(coord.DemoteBroker).Demotion
	if want.Slow = true; !got.Equal(want) {
		t.Fatalf("with a late heartbeat the demotion becomes %+v, want %+v", got, want)
	}
}

func TestQuickSampleRevivesNoOldDelays(t *testing.T) {
	f := func(sample, want time.Duration) {
		t.Helper()
		var s series
		for slot := range time.Duration(40) {
			s.add(200 * ms)
			s.advance(slot * HeartbeatInterval)
		}
		s.add(sample)
		if s.advance(30 * time.Second); steady(s.summary) != want {
			t.Errorf("%v after 20 idle seconds: the steady delay is %v, want %v", sample, steady(s.summary), want)
		}
	}

	f(ms, 0)
	f(150*ms, 200*ms)
}

func TestSharedStallMayEndUnevenly(t *testing.T) {
	v := measured(t, 3).views[0]
	f := func(stalled, peerWait time.Duration, want int) {
		t.Helper()
		v.meters.now, v.session(2).report.DiskWaitMicros = stalled, micros(peerWait)
		if v.noteStalls([]peer.DirStall{{ID: wire.UUID{1}, Micros: micros(stalled)}}); len(v.meters.hung) != want {
			t.Fatalf("after %v, %d directories are hung, want %d", stalled, len(v.meters.hung), want)
		}
	}

	f(3250*ms, 3000*ms, 0)
	f(3500*ms, 0, 0)
	f(4250*ms, 0, 1)
}

func TestStallMustGrow(t *testing.T) {
	v := measured(t, 3).views[0]
	for range 2 {
		v.noteStalls([]peer.DirStall{{ID: wire.UUID{1}, Micros: micros(4 * time.Second)}})
	}
	if len(v.meters.hung) > 0 {
		t.Fatal("one measurement, read twice, makes a disk hung")
	}
}

func TestSlowWitnessLeavesRoomForAnotherDemotion(t *testing.T) {
	v := measured(t, 3).views[0]
	witness := *v.session(3).Broker
	witness.Pool = wire.WitnessPool
	v.session(3).Broker, v.session(3).slow.demoted = &witness, true
	if v.session(2).slow.found = settleTicks; !v.wantsSlow(v.session(2)) {
		t.Fatal("a slow broker with replicas is not demoted")
	}
}

func TestLastingDetourBecomesTheDistance(t *testing.T) {
	var d distance
	d.add(ms)
	f := func(lasts, want time.Duration) {
		t.Helper()
		for i := range lasts / HeartbeatInterval {
			d.add(150*ms + i%4*30*ms)
		}
		if got := d.longest(); got != want {
			t.Errorf("after another %v the distance is %v, want %v", lasts, got, want)
		}
	}

	f(5*time.Minute, ms)
	f(6*time.Minute, 150*ms)
}

func TestPausesOfTheBusiestLeader(t *testing.T) {
	f := func(size int, bandwidth int64, want string) {
		t.Helper()
		m := measured(t, size)
		m.delays[1].Pause, m.delays[1].Sent, m.delays[0].Bandwidth = delayOf(100*ms), 1e9, bandwidth
		m.expect(time.Minute, want)
	}

	f(3, 1e9, "") // the load would follow its partitions
	f(3, 5e9, "slow 2")
	f(2, 0, "slow 2") // no trial is possible
}

func TestIdlePeerDoesNotHideASharedStall(t *testing.T) {
	v := measured(t, 5).views[0]
	v.session(2).report.DiskWaitMicros = micros(3 * time.Second)
	for v.meters.now = 3 * time.Second; v.meters.now < 5*time.Second; v.meters.now += HeartbeatInterval {
		v.noteStalls([]peer.DirStall{{ID: wire.UUID{1}, Micros: micros(v.meters.now)}})
	}
	if len(v.meters.hung) > 0 {
		t.Fatal("three idle peers outweigh one whose disk is late too")
	}
}

func TestSlowVoterReportsAClientPort(t *testing.T) {
	f := func(name string, want bool, slowDown func(*peer.DelayReport)) {
		t.Helper()
		m := measured(t, 3)
		slowDown(&m.delays[1])
		m.expect(2*time.Second, "slow 2")
		v := m.views[0]
		v.voters, v.session(2).report.NoClientPort = []wire.NodeID{1, 2}, []wire.NodeID{1}
		if got := v.lacksClients(v.session(1)); got != want {
			t.Errorf("the report of a voter with %s counts: %t, want %t", name, got, want)
		}
	}

	f("a slow disk", true, func(d *peer.DelayReport) { d.Flush = delayOf(time.Second) })
	f("pauses", false, func(d *peer.DelayReport) { d.Pause = delayOf(time.Second) })
	f("slow links", false, func(d *peer.DelayReport) {
		for i := range d.Peers {
			d.Peers[i].RoundTrip = delayOf(time.Second)
		}
	})
}

func TestReplacedOnlyOnceALeaderHasMoved(t *testing.T) {
	m := measured(t, 3)
	v := m.views[0]
	f := func(leaders int, hung []wire.UUID, want bool) {
		t.Helper()
		m.leaders = leaders
		v.noteLeaders(m)
		v.meters.hung, m.demotions[1] = hung, coord.Demotion{Dirs: hung}
		if got, _ := v.replaced(m); got != want {
			t.Errorf("with %d leaders and %v hung: replaced is %t, want %t", leaders, hung, got, want)
		}
	}

	f(5, nil, false)
	f(3, []wire.UUID{{2}}, false)
	f(3, []wire.UUID{{2}}, false)
	f(2, []wire.UUID{{2}}, true)
}

// All links are equally narrow, and the load is uneven.
func TestCongestedPeersProveNoCapacity(t *testing.T) {
	f := func(name string, amongPeers time.Duration, bandwidth int64, want string) {
		t.Run(name, func(t *testing.T) {
			m := measured(t, 5)
			for i := range m.delays {
				m.delays[i].Sent, m.delays[i].Received, m.delays[i].Bandwidth = 2000, 2000, bandwidth
			}
			m.copies(2, time.Second, 3)
			m.copies(2, ms, 1)
			m.copies(4, amongPeers, 5)
			m.copies(1, amongPeers, 2)
			m.expect(time.Minute, want)
		})
	}

	f("the peers keep up", ms, 0, "slow 3")
	f("they are only a little late", 40*ms, 0, "slow 3")
	f("they are late too", 400*ms, 1000, "")
	f("they are late, but have bandwidth to spare", 400*ms, 1e6, "slow 3")
}

func TestTwoSlowBrokersDoNotHideEachOther(t *testing.T) {
	m := measured(t, 6)
	for i, b := range m.brokers {
		m.delays[i].Sent, m.delays[i].Received = 2000, 2000
		m.copies(b.Node, ms, 1, 2, 3, 4)
		m.copies(b.Node, time.Second, 5, 6)
	}
	m.copies(5, time.Second, 1, 2, 3, 4)
	m.copies(6, time.Second, 1, 2, 3, 4)
	m.delays[4].Pause, m.delays[5].Pause = delayOf(time.Second), delayOf(time.Second)
	m.expect(time.Minute, "slow 5; slow 6")
}

func TestNoDemotionAsTheEvidenceEnds(t *testing.T) {
	m := measured(t, 3)
	v := m.views[0]
	v.ticks = compareTicks - 1
	v.session(3).slow = slowness{evidence: "late", found: settleTicks - 1}
	m.expect(time.Minute, "")
}

// The last records across a link are late before it counts as broken, in either direction.
func TestDelayOnABrokenLinkPicksNoEnd(t *testing.T) {
	for _, late := range both(2, 3) {
		m := measured(t, 3)
		m.copies(late.from, ms, 1)
		m.delays[late.from-1].Peers[1].Copy.PeakMicros = micros(time.Second)
		m.cut = both(2, 3)
		m.expect(time.Minute, "demote 3 [2]")
	}
}

// Under packet loss single connections stall, and the late copies are the first sign of the cause.
func TestLateFollowerIsBlamedForAStalledConnection(t *testing.T) {
	m := measured(t, 3)
	m.copies(2, ms, 1)
	m.delays[1].Peers[1].Copy.PeakMicros = micros(time.Second)
	m.cut = []link{{3, 2}}
	m.expect(time.Minute, "demote 3 [2]")
}

// A broker that seemed idle while its link is full would be demoted for its load.
func TestFullLinkNeverSeemsIdle(t *testing.T) {
	const perSecond = 8000
	for transfer := HeartbeatInterval; transfer <= 5*time.Second; transfer += HeartbeatInterval { // up to a fetch's time-out
		var r rate
		for now := HeartbeatInterval; now < time.Minute; now += HeartbeatInterval {
			r.advance((now.Truncate(transfer)+transfer).Milliseconds()*perSecond/1000, now)
			if r.perSecond < perSecond/2 {
				t.Fatalf("with responses that take %v, the rate at %v is %d", transfer, now, r.perSecond)
			}
		}
	}
}

func TestOneTrialPrecedesSteadyDelays(t *testing.T) {
	m := measured(t, 3)
	m.delays[1].Pause.PeakMicros, m.delays[1].Sent = micros(100*ms), 1e6
	m.expect(time.Second, "")
	var x trial
	var begun []time.Duration
	for now := time.Second; now < time.Minute; now += time.Second {
		if x.wantedFor(&m.views[0].session(2).slow, now) && x.begin(now) {
			x.end(1e6, ms, 0, now)
			begun = append(begun, now)
		}
	}
	if want := []time.Duration{time.Second, 32 * time.Second}; !slices.Equal(begun, want) {
		t.Errorf("trials began at %v, want %v", begun, want)
	}
}

func TestEarlyTrialOnlyVouchesForTheNext(t *testing.T) {
	f := func(first, second int, want int64) {
		t.Helper()
		x := trial{early: true}
		x.end(first, time.Second, 0, time.Second)
		alone := x.result(5 * time.Second)
		x.end(second, time.Second, 0, 5*time.Second)
		x.early = false
		if got := x.result(5 * time.Second); alone != 0 || got != want {
			t.Errorf("got %d and then %d, want 0 and %d", alone, got, want)
		}
	}

	f(1e6, 1e6, 1e6)
	f(1e6, 1e3, 1e3) // the network has become congested
	f(1e3, 1e6, 1e3) // it has just recovered
}

func TestSparseSamplesShowARecovery(t *testing.T) {
	for every := HeartbeatInterval; every <= 8*time.Second; every += HeartbeatInterval {
		const recovery = 5 * time.Minute
		var s series
		var lastSlow time.Duration
		for now := HeartbeatInterval; now < 2*recovery; now += HeartbeatInterval {
			if now%every == 0 && now < recovery {
				s.add(200 * ms)
			} else if now%every == 0 {
				s.add(ms)
			}
			s.advance(now)
			if peak(s.summary) > ms {
				lastSlow = now
			}
		}
		if took := lastSlow - recovery; took > 6*time.Second+every {
			t.Errorf("with a write every %v, the delay shows for %v after its end", every, took)
		}
	}
}

func TestLaggingDiskIsNamed(t *testing.T) {
	m := measured(t, 3)
	f := func(flushes [3]time.Duration, during time.Duration, want string) {
		t.Helper()
		for i, d := range flushes {
			m.delays[i].Flush = delayOf(d)
		}
		m.expect(during, "")
		var r health.Report
		for _, s := range m.views[0].sessions {
			s.slow.report(&r, s.Node)
		}
		got := ""
		for _, finding := range r.Findings() {
			got += finding.Kind + ": " + finding.Cause
		}
		if got != want {
			t.Errorf("after flushes of %v for %v: got %q, want %q", flushes, during, got, want)
		}
	}
	const named = "disk_lagging: a disk of node 3 stays far slower than the others: its flushes take 20ms, against 1ms for its peers"

	f([...]time.Duration{20 * ms, 20 * ms, 20 * ms}, time.Minute, "")
	f([...]time.Duration{ms / 10, ms / 10, 2 * ms}, time.Minute, "")
	f([...]time.Duration{ms, ms, 20 * ms}, 10*time.Second, "")
	f([...]time.Duration{ms, ms, 20 * ms}, 15*time.Second, named)
	f([...]time.Duration{ms, ms, ms}, 5*time.Second, named) // it does not flap
	f([...]time.Duration{ms, ms, ms}, 20*time.Second, "")
}
