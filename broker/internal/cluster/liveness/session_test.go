package liveness

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// dialClientPorts runs for five seconds in which every broker dials the others' client
// ports, and returns the brokers that end up demoted for theirs.
func (m *model) dialClientPorts(blocked []link) (demoted []wire.NodeID) {
	for range 5 * time.Second / TickInterval {
		m.ticks++
		for _, v := range m.views {
			v.tick(slices.Clone(m.brokers), 0)
			m.apply(v.decide(m))
			m.poll(v)
			for _, s := range v.sessions {
				if s.Node == v.self {
					continue
				}
				var err error
				if slices.Contains(blocked, link{v.self, s.Node}) {
					err = syscall.ETIMEDOUT
				}
				s.trackClientPorts()
				s.clientPorts[0].record(err)
			}
		}
	}
	for _, b := range m.brokers {
		if m.demotions[b.Node].NoClients {
			demoted = append(demoted, b.Node)
		}
	}
	return demoted
}

func TestClientPorts(t *testing.T) {
	f := func(blocked []link, want ...wire.NodeID) {
		t.Helper()
		m := newModel(t, 3)
		for _, b := range m.brokers {
			b.Listeners = []coord.Listener{{Name: coord.ListenerClient, Addr: fmt.Sprintf("node%d:7400", b.Node)}}
		}
		if got := m.dialClientPorts(blocked); !slices.Equal(got, want) {
			t.Fatalf("demoted %v, want %v", got, want)
		}
		if got := m.dialClientPorts(nil); got != nil {
			t.Fatalf("%v stay demoted", got)
		}
	}

	f([]link{{1, 3}, {2, 3}}, 3)
	f([]link{{1, 3}})                                    // another voter reaches it
	f(slices.Concat(both(1, 2), both(1, 3), both(2, 3))) // brokers have no route to the clients' network
}

func TestDeadProcessIsFencedAtOnce(t *testing.T) {
	f := func(want string, outcomes ...error) {
		t.Helper()
		m := newModel(t, 3)
		for _, err := range outcomes {
			m.views[0].session(2).record(&peer.BrokerHeartbeatResponse{Incarnation: wire.UUID{9}}, err)
		}
		m.expect(TickInterval, want)
	}

	f("fence 2: it refuses connections", syscall.ECONNREFUSED, syscall.ECONNREFUSED)
	f("", syscall.ECONNREFUSED, syscall.ETIMEDOUT, syscall.ECONNREFUSED)
	f("fence 2: its process has restarted", nil)
}

func TestHold(t *testing.T) {
	for now := time.Duration(0); now < 2*TickInterval; now += time.Millisecond {
		if got := Hold(usualWait, now); (now+got)%TickInterval != 0 || got < usualWait || got > HeartbeatInterval {
			t.Errorf("at %v: got %v, want a tick between %v and %v later", now, got, usualWait, HeartbeatInterval)
		}
		for _, wait := range []time.Duration{0, TickInterval, HeartbeatInterval, time.Hour} {
			if got, want := Hold(wait, now), min(wait, HeartbeatInterval); got != want {
				t.Errorf("at %v, asked for %v: got %v, want %v", now, wait, got, want)
			}
		}
	}
}
