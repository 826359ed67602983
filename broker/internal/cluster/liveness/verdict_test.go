package liveness

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A model is a set of views that exchange heartbeats. Node 1 is the controller, and
// nodes 1 to 3 vote.
type model struct {
	t         *testing.T
	views     []*view
	brokers   []*coord.Broker
	demotions map[wire.NodeID]coord.Demotion
	versions  []wire.Offset
	delays    []peer.DelayReport
	cut       []link
	paused    wire.NodeID
	ticks     int
	leaders   int // of each broker
	mayRest   bool
	clocks    []peer.ClockReading
	polls     []int                            // that each broker has completed
	observe   func(poller, polled wire.NodeID) // if set, follows each poll
}

func newModel(t *testing.T, size int) *model {
	m := &model{t: t, leaders: 1, demotions: map[wire.NodeID]coord.Demotion{}, versions: make([]wire.Offset, size)}
	m.delays = make([]peer.DelayReport, size)
	m.clocks, m.polls = make([]peer.ClockReading, size), make([]int, size)
	for n := range wire.NodeID(size) {
		m.views = append(m.views, &view{self: n + 1, controller: 1, timeout: int(MinTimeout / TickInterval), voters: []wire.NodeID{1, 2, 3}})
		m.brokers = append(m.brokers, &coord.Broker{Registration: coord.Registration{Node: n + 1, Dirs: []coord.BrokerDir{{ID: wire.UUID{1}}}}, Epoch: 1})
	}
	m.expect(time.Second, "")
	return m
}

func (m *model) Demotion(n wire.NodeID) coord.Demotion { return m.demotions[n] }
func (m *model) Load(n wire.NodeID) coord.Load         { return coord.Load{Leaders: m.leaders} }

func both(a, b wire.NodeID) []link { return []link{{a, b}, {b, a}} }

// expect runs for d and compares the controller's decisions.
func (m *model) expect(d time.Duration, want string) {
	m.t.Helper()
	var got []string
	for range d / TickInterval {
		m.ticks++
		for i, v := range m.views {
			if v.self != m.paused {
				v.tick(slices.Clone(m.brokers), m.versions[i])
				v.judgeSpeeds(m, 0)
				if m.mayRest {
					v.ageRest(m)
				}
				got = append(got, m.apply(v.decide(m))...)
				v.ageSuspects(m)
				m.poll(v)
			}
		}
	}
	if strings.Join(got, "; ") != want {
		m.t.Fatalf("decisions %q, want %q", got, want)
	}
}

func (m *model) poll(v *view) {
	for i, s := range v.sessions {
		due := (m.ticks+i+2*int(v.self))%int(v.pollWait(s)/TickInterval) == 0
		if due && !s.resting && s.Node != m.paused && !slices.Contains(m.cut, link{v.self, s.Node}) {
			resp := &peer.BrokerHeartbeatResponse{Applied: m.versions[i], Delays: m.delays[i], Clock: m.clocks[i]}
			m.polls[v.self-1]++
			m.views[i].report(resp)
			s.record(resp, nil)
			if m.observe != nil {
				m.observe(v.self, s.Node)
			}
		}
	}
}

func (m *model) apply(verdicts []verdict, resign bool) (log []string) {
	for _, v := range verdicts {
		b := *v.on.Broker
		switch c := v.command.(type) {
		case coord.FenceBroker:
			reason, evidence, _ := strings.Cut(c.Reason, " (")
			m.expectFigures(evidence)
			b.Fenced, log = true, append(log, fmt.Sprintf("fence %d: %s", c.Node, reason))
		case coord.UnfenceBroker:
			b.Fenced, log = false, append(log, fmt.Sprint("unfence ", c.Node))
		case coord.DemoteBroker:
			if !c.Demotion.IsZero() {
				m.expectFigures(c.Demotion.Evidence)
			}
			m.demotions[c.Node], log = c.Demotion, append(log, fmt.Sprint("demote ", c.Node, c.Demotion.Peers))
			if c.Demotion.Slow {
				log[len(log)-1] = fmt.Sprint("slow ", c.Node)
			}
		}
		m.brokers[b.Node-1], v.on.deciding = &b, false
	}
	if resign {
		log = append(log, "resign")
	}
	return log
}

func (m *model) expectFigures(evidence string) {
	if !strings.ContainsAny(evidence, "0123456789") {
		m.t.Errorf("a verdict has the evidence %q, want figures", evidence)
	}
}

func TestVerdicts(t *testing.T) {
	f := func(cut []link, during, afterwards string) {
		t.Helper()
		m := newModel(t, 5)
		m.cut = cut
		m.expect(700*time.Millisecond, "")
		m.expect(2300*time.Millisecond, during)
		m.cut = nil
		m.expect(time.Minute, afterwards)
	}

	f([]link{{1, 4}, {2, 4}, {3, 4}, {5, 4}}, "fence 4: it sends no heartbeats", "unfence 4")
	f([]link{{1, 4}}, "fence 4: the controller cannot reach it", "unfence 4")
	f([]link{{4, 1}}, "fence 4: it cannot reach the controller", "unfence 4")
	f(both(2, 3), "demote 3 [2]", "demote 3 []")
	f(both(4, 5), "demote 5 [4]", "demote 5 []")               // neither votes
	f([]link{{3, 2}}, "demote 2 [3]", "demote 2 []")           // it can still follow
	f([]link{{2, 3}, {2, 4}}, "demote 2 [3 4]", "demote 2 []") // one broker explains both
}

func TestDemotionKeepsItsChoice(t *testing.T) {
	m := newModel(t, 3)
	m.cut = both(2, 3)
	m.expect(time.Minute, "demote 3 [2]")
	m.cut = []link{{3, 2}}
	m.expect(time.Minute, "")
}

func TestControllerWithBadLinksResigns(t *testing.T) {
	m := newModel(t, 5)
	m.cut = slices.Concat(both(1, 4), both(1, 5))
	m.expect(7*time.Second, "resign")

	m = newModel(t, 3)
	m.cut = both(1, 3)
	m.expect(7*time.Second, "fence 3: the controller cannot reach it; resign")
	for _, v := range m.views {
		v.controller = 2
	}
	m.expect(time.Minute, "unfence 3; demote 3 [1]")

	m = newModel(t, 3)
	m.cut = []link{{3, 1}, {3, 2}} // no voter would do better
	m.expect(time.Minute, "fence 3: it cannot reach the controller")
}

func TestPauseBlamesNoOtherBroker(t *testing.T) {
	f := func(node wire.NodeID, during, afterwards string) {
		t.Helper()
		m := newModel(t, 3)
		m.paused = node
		m.expect(time.Minute, during)
		m.paused = 0
		m.expect(time.Minute, afterwards)
	}

	f(1, "", "")
	f(2, "fence 2: it sends no heartbeats", "unfence 2")
}

func TestHungBrokerIsFencedAtTheTimeout(t *testing.T) {
	for _, timeout := range []time.Duration{MinTimeout, MaxTimeout} {
		for phase := range HeartbeatInterval / TickInterval {
			m := newModel(t, 3)
			for _, v := range m.views {
				v.timeout, v.sessions = int(timeout/TickInterval), nil
			}
			m.expect(time.Second+phase*TickInterval, "")
			m.paused = 3
			m.expect(timeout-HeartbeatInterval, "")
			m.expect(HeartbeatInterval+2*TickInterval, "fence 3: it sends no heartbeats")
		}
	}
}

func TestStale(t *testing.T) {
	f := func(fault func(*model)) {
		t.Helper()
		m := newModel(t, 3)
		m.views[0].controller = 2 // so that nothing is decided
		fault(m)
		if m.expect(time.Second, ""); m.views[2].stale() {
			t.Fatal("stale sooner than an election ends")
		}
		if m.expect(3*time.Second, ""); !m.views[2].stale() || m.views[1].stale() {
			t.Fatal("node 3 alone should be stale")
		}
	}

	f(func(m *model) { m.views[2].controller = wire.NoNode })
	f(func(m *model) { m.cut = []link{{3, 1}} })
	f(func(m *model) { m.versions = []wire.Offset{1, 1, 0} })
}

func TestBrokerThatAppliesNothingIsFenced(t *testing.T) {
	m := newModel(t, 3)
	m.versions = []wire.Offset{1, 1, 0}
	m.expect(9*time.Second, "")
	m.expect(2*time.Second, "fence 3: it has stopped applying metadata")
	m.versions[2] = 1
	m.expect(time.Second, "unfence 3")
}

func TestFullDiskDemotesNoLoneBroker(t *testing.T) {
	for size, want := range map[int]string{1: "", 3: "demote 1 []"} {
		m := newModel(t, size)
		m.views[0].unwritable = []wire.UUID{{1}}
		m.expect(time.Second, want)
	}
}

func TestControllerLinksNeedNotReturnTogether(t *testing.T) {
	f := func(remaining []link, want string) {
		t.Helper()
		m := newModel(t, 5)
		m.cut = slices.Concat(both(1, 4), both(1, 5))
		m.expect(3*time.Second, "")
		m.cut = both(1, 5)
		m.expect(time.Second, "")
		m.cut = remaining
		m.expect(2500*time.Millisecond, want)
	}

	f(nil, "")
	f(both(1, 5), "resign; fence 5: the controller cannot reach it")
}

func TestLoopbackPortOfAnotherHostIsNotProbed(t *testing.T) {
	f := func(peerAddr, client string, want int) {
		t.Helper()
		s := newSession(&coord.Broker{Registration: coord.Registration{Listeners: []coord.Listener{
			{Name: coord.ListenerPeer, Addr: peerAddr}, {Name: coord.ListenerClient, Addr: client},
		}}}, 1)
		if s.trackClientPorts(); len(s.clientPorts) != want {
			t.Errorf("peer address %s: %d probes of %s, want %d", peerAddr, len(s.clientPorts), client, want)
		}
	}

	f("node2:7401", "node2:7400", 1)
	f("127.0.0.1:7411", "localhost:7410", 1)
	f("node2:7401", "localhost:7410", 0)
	f("node2:7401", "[::1]:7410", 0)
}

func TestSuccessorHasBetterLinks(t *testing.T) {
	m := newModel(t, 5)
	m.cut = slices.Concat(both(1, 4), both(2, 4))
	m.expect(7*time.Second, "fence 4: it sends no heartbeats; resign")
	if got := m.views[0].betterVoter(); got != 3 {
		t.Fatalf("the successor is node %d, want 3", got)
	}
}

func TestSecondFaultSettlesToo(t *testing.T) {
	m := newModel(t, 5)
	m.cut = both(2, 3)
	m.expect(time.Minute, "demote 3 [2]")
	m.views[3].silentLeaders = []wire.NodeID{5}
	m.expect(HeartbeatInterval, "")
	m.views[3].silentLeaders = nil
	m.expect(time.Minute, "")

	for _, want := range []string{"demote 3 [2]", "", ""} { // a disk that keeps filling up is recorded once
		m.views[2].unwritable = []wire.UUID{{1}}
		m.expect(time.Second, want)
		m.views[2].unwritable = nil
		m.expect(time.Second, "")
	}
	m.expect(time.Minute, "demote 3 [2]")
}

func TestSuspicionWithoutAVerdictIsReported(t *testing.T) {
	m := newModel(t, 5)
	expectFindings := func(want int) {
		t.Helper()
		var r health.Report
		m.views[0].undecided.report(&r)
		if got := r.Findings(); len(got) != want {
			t.Fatalf("findings %+v, want %d", got, want)
		}
	}
	for i := range 60 { // two links take turns, and neither stays broken for long enough
		m.views[1].silentLeaders = []wire.NodeID{wire.NodeID(3 + i%2)}
		m.expect(2*usualWait, "")
	}
	expectFindings(1)
	m.expect(time.Minute, "demote 4 [2]")
	expectFindings(0)
}
