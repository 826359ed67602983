package clustersim

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// withFetchers plays a scenario in which no broker is of an older release.
func withFetchers(t *testing.T, f func(s scenario)) {
	t.Helper()
	script(t, "async", func(s scenario) {
		f(s)
	}, func(c *broker.Config, _ *broker.Env) { c.ReplicaFetchers = 4 })
}

// busyConn returns the connection on which a follower fetches the scenario's partition.
func (s scenario) busyConn(follower *node) (found *conn) {
	previous := s.net.hold
	defer func() { s.net.hold = previous }()
	s.net.hold = func(from, to wire.NodeID, req wire.Message) time.Duration {
		r, ok := req.(*peer.ReplicaFetchRequest)
		if !ok || r.CatchUp || from != follower.id || len(r.Positions) != 1 || r.Positions[0].ID != s.producer.id || r.Positions[0].Token == 0 {
			return 0
		}
		for _, k := range s.node(to).process.fetchConns() {
			if k.owner == follower.process && k.fetcher == r.Fetcher {
				found = k
			}
		}
		return 0
	}
	s.within(time.Second, "a position", func() bool { return found != nil })
	return found
}

func TestBrokenConnectionIsNoticedAsQuicklyAsABrokenLink(t *testing.T) {
	stall := func(fault func(s scenario, leader, follower *node)) (longest time.Duration) {
		withFetchers(t, func(s scenario) {
			leader := s.lead(s.after(s.controller(), 1))
			s.pass(time.Second)
			fault(s, leader, s.after(leader, 1))
			began := s.Now.Mono
			s.pass(100 * time.Millisecond)
			s.writesResume(maxStall)
			longest = max(longest, s.Now.Mono-began)
		})
		return longest
	}
	link := stall(func(s scenario, leader, follower *node) {
		s.net.cut(leader.id, follower.id, 6*time.Second)
		s.net.cut(follower.id, leader.id, 6*time.Second)
	})
	up := stall(func(s scenario, _, follower *node) { s.net.stall(&s.busyConn(follower).up, 6*time.Second) })
	down := stall(func(s scenario, _, follower *node) { s.net.stall(&s.busyConn(follower).down, 6*time.Second) })
	t.Logf("writes stall for %v with a broken link, and for %v and %v with one broken connection", link, up, down)
	if min(up, down) < time.Second || max(up, down) > link {
		t.Fail()
	}
}

func TestChangesOfSessionKeepTheISR(t *testing.T) {
	withFetchers(t, func(s scenario) {
		leader := s.lead(s.after(s.controller(), 1))
		s.pass(time.Second)
		epoch := s.state().PartitionEpoch
		for i := range 100 {
			s.faults.changeFetchers(s.after(leader, 1+i%2))
			s.writesResume(400 * time.Millisecond)
		}
		s.within(0, "no change of leader or ISR", func() bool { return s.state().PartitionEpoch == epoch })
	})
}
