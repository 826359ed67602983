package clustersim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A scenario is three brokers with one partition under constant load. The test
// scripts the faults; all the checks of a seeded run apply.
type scenario struct {
	*cluster
	producer *producer
}

// script plays a scenario from a few seeds, which differ in timing.
func script(t *testing.T, flush string, f func(s scenario), configure ...func(*broker.Config, *broker.Env)) {
	t.Helper()
	for seed := range uint64(2) {
		if seed > 0 && testenv.Quick() {
			return
		}
		c := newCluster(seed, nil)
		w := &records{c: c, partitions: 1, topics: [][]string{{"flush=" + flush}}}
		c.workloads, c.configure = []workload{w}, append(c.configure, configure...)
		r := c.play(func() {
			c.found(3, 3)
			for _, n := range c.nodes {
				n.rate = max(n.rate, 100) // a slow clock would stretch the timeouts under test
			}
			c.Run(c.Now.Mono + 500*time.Millisecond)
			f(scenario{c, w.producers[0]})
		})
		if r.Violation != "" {
			t.Fatalf("seed %d:\n%s", seed, r.Last)
		}
	}
}

func (s scenario) state() *coord.Partition { return s.image.Partition(s.producer.id) }
func (s scenario) leader() *node           { return s.node(s.state().Leader) }
func (s scenario) pass(d time.Duration)    { s.Run(s.Now.Mono + d) }

func (s scenario) controller() *node {
	return s.node(wire.NodeID(s.leader().process.b.Quorum().Leader.ID))
}

// after returns the i-th node after n, going round.
func (s scenario) after(n *node, i int) *node { return s.nodes[(int(n.id)-1+i)%3] }

func (s scenario) within(limit time.Duration, what string, holds func() bool) {
	s.settle(limit, func() string {
		if holds() {
			return ""
		}
		return "expected: " + what
	})
}

func (s scenario) writesResume(limit time.Duration) {
	s.pass(5 * time.Millisecond) // for acknowledgements on their way
	since := s.Now.Mono
	s.within(limit, "a write is acknowledged", func() bool { return s.producer.lastAck > since })
}

func (s scenario) leadershipLeaves(n *node, limit time.Duration) {
	s.within(limit, "another leader", func() bool { return s.state().Leader != n.id && s.state().Leader != wire.NoNode })
}

func (s scenario) alter(action wire.ClusterAction, n wire.NodeID) {
	s.await("an admin request", func(done func()) {
		req := &wire.AlterClusterRequest{Request: s.newID(), Action: action, Partition: s.producer.id, Node: n}
		s.newClient().insist(req, &wire.AlterClusterResponse{}, func(err error) {
			if done(); err != nil {
				s.Violate("action %d: %v", action, err)
			}
		})
	})
}

func (s scenario) move(replicas ...wire.NodeID) {
	s.await("a move", func(done func()) {
		req := &wire.AlterClusterRequest{Action: wire.ClusterMove, Moves: []wire.PartitionMove{{ID: s.producer.id, Replicas: replicas}}}
		s.newClient().insist(req, &wire.AlterClusterResponse{}, func(error) { done() })
	})
	s.within(10*time.Second, "the move ends", func() bool { return slices.Equal(s.state().Replicas, replicas) })
}

// lead makes n the leader and returns it.
func (s scenario) lead(n *node) *node {
	s.alter(wire.ClusterTransferLeader, n.id)
	return n
}

func TestFailoverTime(t *testing.T) {
	f := func(limit time.Duration, fault func(*node)) {
		t.Helper()
		for i := range 2 { // the controller, then another broker
			script(t, "async", func(s scenario) {
				n := s.lead(s.after(s.controller(), i))
				fault(n)
				s.leadershipLeaves(n, limit)
			})
		}
	}

	f(400*time.Millisecond, func(n *node) { n.crash(false) })
	f(2600*time.Millisecond, func(n *node) { n.process.pause(3*time.Second, false) })
	f(2600*time.Millisecond, func(n *node) { n.c.faults.isolateFor(n, 3*time.Second) })
	f(20*time.Millisecond, func(n *node) { n.process.stop() })
}

func TestFastRestartEndsLeadership(t *testing.T) {
	script(t, "async", func(s scenario) {
		n := s.leader()
		epoch := s.image.Broker(n.id).Epoch
		n.crash(false)
		n.start()
		s.within(3*time.Second, "it serves", n.serving)
		s.within(0, "a new broker epoch and leader", func() bool { return s.image.Broker(n.id).Epoch > epoch && s.leader() != n })
	})
}

func TestNoNeedlessFencing(t *testing.T) {
	timeout := 2 * time.Second // longer than an election
	f := func(fault func(s scenario)) {
		t.Helper()
		script(t, "async", func(s scenario) {
			s.lead(s.after(s.controller(), 1))
			epoch := s.state().PartitionEpoch
			fault(s)
			s.pass(4 * time.Second)
			s.within(0, "no change of leader or ISR", func() bool { return s.state().PartitionEpoch == epoch })
		}, func(c *broker.Config, _ *broker.Env) { c.FailureTimeout = timeout })
	}

	f(func(s scenario) { s.controller().process.pause(1200*time.Millisecond, false) })             // a controller change
	f(func(s scenario) { s.net.cut(s.controller().id, s.after(s.leader(), 1).id, 3*time.Second) }) // a minority of witnesses

	timeout = 0 // the default
	f(func(s scenario) { s.leader().process.pause(600*time.Millisecond, false) })
	f(func(s scenario) { s.net.cut(s.controller().id, s.after(s.leader(), 1).id, 1800*time.Millisecond) })
	f(func(s scenario) { s.leader().skew = -10 * 365 * 24 * time.Hour.Milliseconds() })
	f(func(s scenario) {
		for _, k := range s.leader().process.conns {
			k.reset()
		}
	})
	f(func(s scenario) { // the host of all three stalls
		for _, n := range s.nodes {
			n.process.pause(3*time.Second, false)
		}
	})
}

func TestFencedFollowerStopsCounting(t *testing.T) {
	script(t, "async", func(s scenario) {
		s.after(s.leader(), 1).crash(false)
		s.writesResume(time.Second) // well before replica.lag.time
	})
}

func TestLastReplicaStandingLosesPower(t *testing.T) {
	script(t, "async", func(s scenario) {
		n := s.leader()
		flushed := n.fs.Clone().Crash(vfs.CrashNone) // taken early, since an idle log is soon flushed
		s.net.hold = holdReplication(n, 7*time.Second)
		for _, i := range []int{1, 2} {
			follower := s.after(n, i)
			follower.crash(false)
			follower.start()
			s.within(3*time.Second, "it serves", follower.serving)
		}
		s.within(0, "an ISR of one", func() bool { return len(s.state().ISR) == 1 })
		n.crash(true)
		n.fs = flushed
		n.start()
		s.leadershipLeaves(n, 3*time.Second)
		s.within(0, "a lossless election", func() bool { return s.state().LossEpoch == 0 })
	})
}

func holdReplication(leader *node, d time.Duration) func(from, to wire.NodeID, req wire.Message) time.Duration {
	return func(_, to wire.NodeID, req wire.Message) time.Duration {
		if to == leader.id && slices.Contains(repl.PeerAPIs(), req.API()) {
			leader.c.losses.disturb(to, d)
			return d
		}
		return 0
	}
}

func TestLeaderWithoutFollowersIsReplaced(t *testing.T) {
	script(t, "async", func(s scenario) {
		n := s.leader()
		s.net.hold = holdReplication(n, time.Minute)
		s.leadershipLeaves(n, 12*time.Second)
		s.writesResume(2 * time.Second)
	})
}

func TestBlackoutElectsLongestLog(t *testing.T) {
	for _, flush := range []string{"async", "sync"} {
		script(t, flush, func(s scenario) {
			s.blackouts = true
			s.faults.blackOut(nil)
			s.writesResume(15 * time.Second)
			s.within(0, "possible loss is reported for async", func() bool { return flush == "sync" || s.state().LossEpoch > 0 })
		})
	}
}

func TestTransferStorm(t *testing.T) {
	script(t, "interval", func(s scenario) {
		for i := range 30 {
			s.lead(s.after(s.leader(), 1+i%2))
			s.pass(time.Duration(i%3/2) * 200 * time.Millisecond) // most epochs get no write
		}
	})
}

func TestRestoredDiskIsNotTrusted(t *testing.T) {
	script(t, "sync", func(s scenario) {
		n := s.addNode() // not a voter: Raft does not survive a rolled-back vote
		s.within(5*time.Second, "it serves", n.serving)
		s.move(n.id, 1)
		n.crash(false)
		backup := n.fs.Clone()
		n.start()
		s.writesResume(5 * time.Second)
		n.crash(false)
		n.fs = backup
		n.start()
		s.writesResume(5 * time.Second)
	})
}

func TestRecreatedReplicaStartsEmpty(t *testing.T) {
	script(t, "sync", func(s scenario) {
		s.pass(2 * time.Second) // for a recovery point
		n := s.after(s.leader(), 1)
		s.net.hold = holdReplication(s.leader(), time.Second)
		s.faults.loseFolder(n)
		for range 2 {
			n.crash(false)
			n.start()
			s.within(5*time.Second, "the replica is open", func() bool { return n.view(s.producer.id) != nil })
			s.within(0, "an empty log", func() bool { return n.view(s.producer.id).End == 0 })
		}
	})
}

func TestUncleanElectionOnlyOnRequest(t *testing.T) {
	script(t, "async", func(s scenario) {
		s.faults.forfeited = s.producer.id.Topic
		n := s.addNode() // with two more brokers, the quorum outlives two replicas
		m := s.addNode()
		s.within(5*time.Second, "they serve", func() bool { return n.serving() && m.serving() })
		s.move(n.id, m.id, 1)
		stale := s.node(1)
		stale.crash(false)
		s.writesResume(3 * time.Second)
		s.pass(time.Second)
		n.crash(false)
		m.crash(false)
		stale.start()
		s.pass(4 * time.Second)
		s.within(0, "no leader", func() bool { return s.state().Leader == wire.NoNode })
		committed := s.invariants.committed[s.producer.id].end
		s.alter(wire.ClusterElectUnclean, wire.NoNode)
		s.within(time.Second, "the stale replica leads, and the loss is reported", func() bool {
			p := s.state()
			return p.Leader == stale.id && p.LossEpoch == p.LeaderEpoch && p.LossOffset < committed
		})
	})
}

func TestStaleISRProposalIsRefused(t *testing.T) {
	script(t, "async", func(s scenario) {
		n := s.after(s.lead(s.after(s.controller(), 1)), 1)
		s.within(0, "the fault strikes", func() bool { return s.faults.outdateProposal(n) })
		s.pass(1550 * time.Millisecond)
		s.within(0, "it is back, but not in sync", func() bool { return n.registered() && !s.state().InSync(n.id) })
	})
}

// TestPowerCutDuringFirstSnapshot restarts a wiped voter from what a power cut
// leaves after each directory sync of the snapshot's installation.
func TestPowerCutDuringFirstSnapshot(t *testing.T) {
	for cutAt := 1; cutAt <= 3; cutAt++ {
		script(t, "async", func(s scenario) {
			for range 40 { // until the metadata log is compacted
				s.lead(s.after(s.leader(), 1))
			}
			n := s.after(s.controller(), 1)
			s.faults.wipe(n)
			var left *vfs.MemFS
			installing, syncs := false, 0
			n.start()
			n.fs.AfterOp(func(op vfs.Op) {
				installing = installing || op.Kind == vfs.OpWrite && strings.Contains(op.Name, "metadata/restart")
				if installing && op.Kind == vfs.OpSyncDir {
					if syncs++; syncs == cutAt {
						left = n.fs.Crash(vfs.CrashNone)
						n.diskFaulty = true
						n.fs.StopAfter(0)
					}
				}
			})
			s.within(10*time.Second, "a snapshot is installed", func() bool { return left != nil })
			n.crash(true)
			n.fs = left
		})
	}
}

func TestDeposedControllerRefusesNothing(t *testing.T) {
	script(t, "async", func(s scenario) {
		n := s.controller()
		s.faults.isolateFor(n, 3*time.Second)
		s.await("a response", func(done func()) {
			req := &wire.DeleteTopicRequest{Request: s.newID(), ID: wire.FirstUserTopic} // a successor may have created it
			s.newClient().call(n.id, req, &wire.DeleteTopicResponse{}, func(err error) {
				if done(); !wire.CodeOf(err).Retriable() {
					s.Violate("a controller without a quorum gave the final answer %v", err)
				}
			})
		})
	})
}
