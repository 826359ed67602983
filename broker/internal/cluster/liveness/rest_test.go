package liveness

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/clustertime"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

func rested(t *testing.T, size int) *model {
	m := newModel(t, size)
	m.mayRest = true
	m.expect(5*time.Second, "")
	return m
}

func (v *view) awake() int { return v.countSessions(func(s *session) bool { return !s.resting }) }

func TestIdleHeartbeatsDoNotGrowWithTheCluster(t *testing.T) {
	for _, size := range []int{5, 50} {
		m := rested(t, size)
		m.expect(500*ms, "") // between two turns
		clear(m.polls)
		m.expect(10*time.Second, "")
		const perLink = int(10 * time.Second / usualWait)
		if got, most := m.polls[3], 4*perLink+10; got > most { // the voters, itself, and the turns
			t.Errorf("one of %d brokers sends %d heartbeats in 10 s, want at most %d", size, got, most)
		}
		if got := m.polls[1]; got != size*perLink {
			t.Errorf("a voter among %d brokers sends %d heartbeats in 10 s", size, got)
		}
	}
}

func TestFaultsAmongRestingLinks(t *testing.T) {
	m := rested(t, 20)
	m.paused = 9
	m.expect(1200*ms, "fence 9: it sends no heartbeats")
	m.expect(time.Minute, "")
	if n := m.views[3].awake(); n > 6 {
		t.Errorf("a fenced broker keeps %d links of another awake", n)
	}

	m = rested(t, 20)
	m.cut = both(4, 5)
	m.views[3].session(5).inUse = true
	m.expect(1800*ms, "demote 5 [4]")
	m.views[3].session(5).inUse = false
	m.expect(time.Minute, "")
	m.cut = nil
	m.expect(4*time.Second, "demote 5 []")

	m = rested(t, 20)
	m.cut = []link{{4, 5}}
	m.expect(22*time.Second, "demote 5 [4]") // in its turn
}

func TestDoubtsWakeAllLinks(t *testing.T) {
	f := func(name string, change func(m *model, v *view)) {
		t.Helper()
		m := rested(t, 10)
		v := m.views[3]
		change(m, v)
		m.expect(600*ms, "")
		if v.awake() != 10 {
			t.Errorf("%s: %d of 10 links are awake", name, v.awake())
		}
	}

	f("a late voter", func(m *model, _ *view) { m.cut = []link{{4, 2}} })
	f("no controller", func(_ *model, v *view) { v.controller = wire.NoNode })
	f("a late disk", func(_ *model, v *view) { v.meters.diskWait = time.Second })
	f("a wrong clock", func(m *model, _ *view) { m.clocks[1] = peer.ClockReading{Settled: true, Machine: 1, Time: 5000} })
	f("a broken link elsewhere", func(m *model, _ *view) { m.demotions[7] = coord.Demotion{Peers: []wire.NodeID{8}} })
	f("its own demotion", func(m *model, _ *view) { m.demotions[4] = coord.Demotion{Slow: true} })
	f("a vote", func(_ *model, v *view) { v.voters = []wire.NodeID{1, 2, 4} })
	f("a single voter", func(_ *model, v *view) { v.voters = v.voters[:1] })
}

func TestSlowLinksAreCountedAmongThoseAwake(t *testing.T) {
	m := measured(t, 20)
	for i := 3; i < 20; i++ {
		m.delays[i].Peers = m.delays[i].Peers[:3]
	}
	m.delays[8].Peers[0].RoundTrip = delayOf(200 * ms)
	m.expect(10*time.Second, "")
	m.delays[8].Peers[1].RoundTrip = delayOf(200 * ms)
	m.expect(2*time.Second, "slow 9")
}

// A clockModel is a model whose heartbeats carry the readings of real clocks.
type clockModel struct {
	*model
	times  []*clustertime.Clock
	errors map[wire.NodeID]time.Duration // of the machines' clocks
}

func restedWithClocks(t *testing.T, size int) *clockModel {
	m := &clockModel{model: rested(t, size), errors: map[wire.NodeID]time.Duration{}}
	for _, v := range m.views {
		c := clustertime.New(func() mem.Now {
			return mem.Now{Mono: elapsed(m.ticks), Wall: m.trueTime() + m.errors[v.self].Milliseconds()}
		})
		c.TrySettle(0)
		m.times = append(m.times, c)
	}
	m.observe = func(poller, polled wire.NodeID) {
		if poller != polled {
			m.times[poller-1].Observe(polled, m.clocks[polled-1], 0)
		}
	}
	m.pass(5 * time.Second)
	return m
}

func (m *clockModel) trueTime() int64 { return 1_800_000_000_000 + elapsed(m.ticks).Milliseconds() }

// pass expects no verdict during d, and returns for how long some broker had a wrong time.
func (m *clockModel) pass(d time.Duration) (wrong time.Duration) {
	for range d / TickInterval {
		var worst int64
		for i, c := range m.times {
			if (m.ticks+i)%compareTicks == 0 {
				c.Tick(len(m.times) - 1)
			}
			m.clocks[i] = c.Reading()
			off := c.Now().Wall - m.trueTime()
			worst = max(worst, off, -off)
		}
		if worst > time.Second.Milliseconds() {
			wrong += TickInterval
		}
		m.expect(TickInterval, "")
	}
	return wrong
}

func TestClockStepsAmongRestingLinks(t *testing.T) {
	const size = 12
	f := func(nodes ...wire.NodeID) {
		t.Helper()
		for _, step := range []time.Duration{time.Hour, -time.Hour} {
			m := restedWithClocks(t, size)
			for _, node := range nodes {
				m.errors[node] = step
			}
			wrong := m.pass(5 * time.Second)
			clear(m.errors)
			wrong += m.pass(10 * time.Second)
			if awake := m.views[8].awake(); wrong > 0 || awake > 5 {
				t.Errorf("a step of %v on %v: a wrong time for %v, and %d links stay awake", step, nodes, wrong, awake)
			}
		}
	}

	f(9)
	f(1)
	f(1, 9)
	f(7, 8, 9, 10, 11)
	f(1, 2)
	f(1, 2, 9) // most of those that broker 9 hears
	f(1, 2, 3)
}

// The heartbeats of node 4 are accepted, and get neither a response nor an error.
func TestRestingPeerStopsReading(t *testing.T) {
	m := rested(t, 10)
	v := m.views[3]
	m.cut = []link{{4, 5}}
	v.session(5).inUse = true // one late request
	m.expect(HeartbeatInterval, "")
	v.session(5).inUse = false
	m.expect(1600*ms, "demote 5 [4]")
	m.expect(time.Minute, "")
	if v.session(5).resting || v.calm > 0 {
		t.Errorf("the link rests: %t; its broker has been calm for %d ticks", v.session(5).resting, v.calm)
	}
	m.cut = nil
	m.expect(15*time.Second, "demote 5 []")
	if n := v.awake(); n > 5 {
		t.Errorf("%d links stay awake", n)
	}
}
