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
	"github.com/teralog/teralog/storage"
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
		args := []string{"--data-dir", dataDir, "--yes"}
		var lost []*node
		for _, i := range s.Rand("disaster").Perm(voters) {
			if n := s.nodes[i]; n != chosen && len(lost) <= voters/2 {
				n.crash(true)
				n.retired, lost, args = true, append(lost, n), append(args, "--lost", fmt.Sprint(n.id))
			}
		}
		s.pass(s.Between("disaster", 0, 2*time.Second))
		chosen.crash(false)
		committed := s.committed[s.producer.id].end
		if behind {
			s.forfeited = s.producer.id.Topic
		}
		for _, n := range s.nodes {
			s.disturb(n.id, 0)
		}
		env := broker.Env{FS: chosen.fs, Boot: fmt.Sprint(chosen.boot), NewID: s.newID, Now: func() mem.Now { return s.Now }}
		if err := broker.RecoverIn(context.Background(), args, env, io.Discard); err != nil {
			s.Violate("recover: %v", err)
		}
		chosen.start()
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
		for _, n := range lost {
			n.fs, n.retired = storage.NewMemFS(seed), false
			n.start()
		}
		s.within(time.Minute, "three voters, and two copies of each write", func() bool {
			return len(chosen.process.b.Quorum().Members.Voters) == 3 && s.image.TopicByID(s.producer.id.Topic).Config.MinISR == 2
		})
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

var disasterSeeds = flag.Uint64("disaster-seeds", 3, "seeds of TestLostQuorum and TestHealing")

func TestLostQuorum(t *testing.T) { runDisasters(t, runLostQuorum) }
func TestHealing(t *testing.T)    { runDisasters(t, runHealing) }

func runDisasters(t *testing.T, run func(uint64, io.Writer) world.Report) {
	for seed := range *disasterSeeds {
		if err := run(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}
