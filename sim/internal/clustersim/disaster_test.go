package clustersim

import (
	"context"
	"flag"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// playDisaster runs a scenario with that many brokers and voters.
func playDisaster(c *cluster, nodes, voters int, f func(scenario)) world.Report {
	w := &records{c: c, partitions: 1, topics: [][]string{{"replica.lag.time=1s"}}}
	c.workloads = []workload{w}
	return c.play(func() {
		c.found(nodes, voters)
		c.Run(c.Now.Mono + 500*time.Millisecond)
		f(scenario{c, w.producers[0]})
	})
}

// recoverOn recovers the quorum on a broker that is down, and starts it.
func (s scenario) recoverOn(chosen *node, lost ...*node) {
	args := []string{"--data-dir", dataDir, "--yes"}
	for _, n := range lost {
		args = append(args, "--lost", fmt.Sprint(n.id))
	}
	for _, n := range s.nodes {
		s.losses.disturb(n.id, 0)
	}
	env := broker.Env{FS: chosen.fs, Boot: fmt.Sprint(chosen.boot), NewID: s.newID, Now: func() mem.Now { return s.Now }}
	if err := broker.RecoverIn(context.Background(), args, env, io.Discard); err != nil {
		s.Violate("recover: %v", err)
	}
	chosen.start()
}

func (s scenario) replace(lost ...*node) {
	for _, n := range lost {
		n.fs, n.retired = vfs.NewMemFS(s.Seed), false
		n.start()
	}
}

// runLostQuorum loses a majority of the voters and recovers from a voter or an observer,
// which may be behind. The lost brokers return together, and are then replaced.
func runLostQuorum(seed uint64, trace io.Writer) world.Report {
	nodes, voters, behind := []int{3, 5, 5}[seed%3], []int{3, 3, 5}[seed%3], seed%2 == 0
	return playDisaster(newCluster(seed, trace), nodes, voters, func(s scenario) {
		chosen := s.node(s.state().Replicas[s.Rand("disaster").IntN(3)])
		if behind {
			chosen.crash(false)
			s.writesResume(10 * time.Second)
			for i := range 3 { // leader epochs that it does not know
				s.lead(s.node(s.state().ISR[i%len(s.state().ISR)]))
				s.writesResume(10 * time.Second)
			}
		}
		var lost []*node
		for _, i := range s.Rand("disaster").Perm(voters) {
			if n := s.nodes[i]; n != chosen && len(lost) <= voters/2 {
				n.crash(true)
				n.retired, lost = true, append(lost, n)
			}
		}
		s.pass(s.Between("disaster", 0, 2*time.Second))
		chosen.crash(false)
		committed := s.invariants.committed[s.producer.id].end
		if behind {
			s.faults.forfeited = s.producer.id.Topic
		}
		s.recoverOn(chosen, lost...)
		s.within(30*time.Second, "a possible loss is reported", func() bool { return s.state().LossEpoch > 0 })
		s.within(0, "an in-sync survivor loses nothing", func() bool { return behind || s.state().LossOffset >= committed })
		s.writesResume(30 * time.Second)
		for _, n := range lost {
			n.start()
		}
		s.within(5*time.Second, "the old voters stop", func() bool {
			if slices.ContainsFunc(lost, (*node).serving) {
				s.Violate("an old voter serves")
			}
			return !slices.ContainsFunc(lost, func(n *node) bool { return n.process != nil })
		})
		s.replace(lost...)
		s.within(time.Minute, "three voters, and two copies of each write", func() bool {
			return len(chosen.process.b.Quorum().Members.Voters) == 3 && s.image.TopicByID(s.producer.id.Topic).Config.MinISR == 2
		})
	})
}

// runLostQuorumAtWork loses two of three brokers amid transactions, groups, delays and
// uploads. The survivor is in sync, so no loss is excused. Random faults follow the repair.
func runLostQuorumAtWork(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	s := scenario{cluster: c}
	return c.play(func() {
		c.chooseWorkloads(func(k workloadKind) bool {
			return slices.Contains([]string{"compaction", "tiering", "kafka groups", "audits", "delay topics"}, k.name)
		})
		for _, add := range []func(*cluster) workload{newGroups, newDelays, newBank} {
			c.workloads = append(c.workloads, add(c))
		}
		c.found(3, 3)
		c.net.jitter = true
		s.pass(c.Between("disaster", time.Second, 3*time.Second))
		c.settle(time.Minute, c.unhealthy)
		chosen := c.anyNode("disaster")
		lost := []*node{s.after(chosen, 1), s.after(chosen, 2)}
		for _, n := range lost {
			n.crash(true)
		}
		s.pass(c.Between("disaster", 0, time.Second))
		chosen.crash(false)
		s.recoverOn(chosen, lost...)
		s.pass(c.Between("disaster", 0, 200*time.Millisecond))
		chosen.crash(false) // perhaps during its first start
		chosen.start()
		s.pass(2 * time.Second)
		s.replace(lost...)
		c.settle(time.Minute, c.unhealthy)
		s.pass(time.Second) // for the voters and min.insync.replicas
		c.faults.scheduleFaults()
		s.pass(2 * time.Second)
	})
}

func TestLostQuorumElectsNoAbandonedEpoch(t *testing.T) {
	quiet(t, nil, func(s scenario) {
		first, brief := s.addNode(), s.addNode()
		s.within(5*time.Second, "they serve", func() bool { return first.serving() && brief.serving() })
		s.move(first.id, brief.id, 3)
		s.pass(time.Second)
		s.abandonEpoch()
		for _, n := range s.nodes {
			n.crash(false)
		}
		s.recoverOn(s.node(3), s.nodes[:2]...)
		first.start()
		brief.start()
		s.within(time.Minute, "an election", func() bool { return s.state().LossEpoch > 0 })
		s.within(0, "no loss below offset 7", func() bool { return s.state().LossOffset == 7 })
		s.replace(s.nodes[:2]...)
	})
}

// A later leader may have replaced the tail of a replica that was not in sync. Readers
// of that leader's records learn of the loss by the offset.
func TestLostQuorumReportsALossBelowAnOldTail(t *testing.T) {
	quiet(t, []string{"min.insync.replicas=1"}, func(s scenario) {
		first, second := s.addNode(), s.addNode()
		s.within(5*time.Second, "they serve", func() bool { return first.serving() && second.serving() })
		s.move(first.id, second.id)
		s.lead(first)
		s.write(3, wire.AcksAll)
		s.net.cut(first.id, second.id, time.Second)
		s.write(5, wire.AcksLeader)
		first.dropInFlight(second)
		first.crash(false)
		s.within(10*time.Second, "the shorter log leads", func() bool { return s.state().Leader == second.id })
		s.pass(time.Second)
		committed := second.view(s.producer.id).End
		for _, n := range s.nodes {
			n.crash(false)
		}
		s.recoverOn(s.node(3), s.nodes[:2]...)
		first.start()
		second.start()
		s.within(time.Minute, "the longer log wins", func() bool { return s.state().LossEpoch > 0 && s.state().Leader == first.id })
		s.within(0, "the loss begins where the other ends", func() bool { return s.state().LossOffset == committed })
		s.replace(s.nodes[:2]...)
	})
}

// The recovered metadata shows one replica in sync. The other has led since.
func TestLostQuorumElectsAnUnknownEpoch(t *testing.T) {
	quiet(t, []string{"min.insync.replicas=1"}, func(s scenario) {
		known, later := s.addNode(), s.addNode()
		s.within(5*time.Second, "they serve", func() bool { return known.serving() && later.serving() })
		s.move(known.id, later.id)
		later.crash(false)
		s.pass(2 * time.Second)
		s.node(3).crash(false)
		later.start()
		s.within(10*time.Second, "both are in sync", func() bool { return len(s.state().ISR) == 2 })
		s.write(3, wire.AcksAll)
		s.net.cut(known.id, later.id, time.Second)
		s.write(5, wire.AcksLeader)
		s.write(8, wire.AcksLeader)
		known.dropInFlight(later)
		known.crash(false)
		s.pass(4 * time.Second)
		s.write(6, wire.AcksAll)
		for _, n := range s.nodes {
			n.crash(false)
		}
		s.recoverOn(s.node(3), s.nodes[:2]...)
		known.start()
		later.start()
		s.within(time.Minute, "the later leader wins", func() bool { return s.state().LossEpoch > 0 && s.state().Leader == later.id })
		s.within(0, "its record stays", func() bool { return s.state().LossOffset == 2 })
		s.replace(s.nodes[:2]...)
	})
}

// runHealing takes a replica's broker away for longer than heal-after.
func runHealing(seed uint64, trace io.Writer) world.Report {
	const after = 3 * time.Second
	c := newCluster(seed, trace)
	c.configure = append(c.configure, func(config *broker.Config, _ *broker.Env) { config.HealAfter = after })
	return playDisaster(c, 5, 3, func(s scenario) {
		gone := s.node(wire.NodeID(1 + s.Rand("disaster").IntN(3)))
		s.move(gone.id, s.after(gone, 1).id, 5)
		votes := func() bool {
			return slices.ContainsFunc(s.leader().process.b.Quorum().Members.Voters, func(p raft.Peer) bool { return wire.NodeID(p.ID) == gone.id })
		}
		untouchedFor := func(d time.Duration) {
			s.pass(d)
			s.within(0, "no healing yet", func() bool { return slices.Contains(s.state().Assigned(), gone.id) && votes() })
		}
		gone.crash(false)
		switch seed % 3 {
		case 0: // a second broker vanishes
			s.node(5).crash(false)
			untouchedFor(2 * after)
			s.node(5).start()
		case 1: // the controller fails during the wait
			untouchedFor(2 * time.Second)
			n := s.controller()
			n.crash(false)
			n.start()
		case 2: // it returns during the move
			s.within(3*after, "a move begins", func() bool { return !slices.Contains(s.state().Assigned(), gone.id) })
			gone.start()
		}
		s.within(30*time.Second, "three other replicas and voters", func() bool {
			return !s.state().HasReplica(gone.id) && len(s.state().ISR) == 3 && s.leader().serving() && !votes()
		})
		s.writesResume(10 * time.Second)
	})
}

var disasterSeeds = flag.Uint64("disaster-seeds", 3, "seeds of each disaster; TestLostQuorumAtWork runs a third as many")

func TestLostQuorum(t *testing.T)       { runDisasters(t, *disasterSeeds, runLostQuorum) }
func TestLostQuorumAtWork(t *testing.T) { runDisasters(t, *disasterSeeds/3, runLostQuorumAtWork) }
func TestHealing(t *testing.T)          { runDisasters(t, *disasterSeeds, runHealing) }

func runDisasters(t *testing.T, seeds uint64, run func(uint64, io.Writer) world.Report) {
	for seed := range seeds {
		if err := run(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}
