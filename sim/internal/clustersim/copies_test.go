package clustersim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func (s scenario) expectBatches(want int) {
	s.settle(30*time.Second, s.unsettled)
	if s.Violation != "" {
		return
	}
	if got := len(s.logs.readLog(s.producer.id)); got != want {
		s.Violate("the log has %d batches, want %d", got, want)
	}
}

func (s scenario) crashAll() {
	for _, n := range s.nodes {
		n.crash(false)
	}
}

// The last record is so new that no high watermark on disk covers it.
func TestStaleCopyLosesTheElection(t *testing.T) {
	for _, marked := range []bool{false, true} {
		for i := range 3 {
			t.Run(fmt.Sprintf("node %d, marked %v", i+1, marked), func(t *testing.T) {
				quiet(t, nil, func(s scenario) {
					n := s.nodes[i]
					s.write(1, wire.AcksAll)
					snapshot := n.fs.Clone()
					s.write(2, wire.AcksAll)
					s.crashAll()
					n.rollBack(snapshot, marked)
					n.start()
					s.after(n, 1).start()
					s.pass(9 * time.Second)
					s.after(n, 2).start()
					s.expectBatches(2)
					s.within(0, "no report of a loss", func() bool { return s.state().LossEpoch == 0 })
				})
			})
		}
	}
}

// With min.insync.replicas=1, the replica that failed last is the only candidate.
func TestStaleCopyWaitsForStartingReplicas(t *testing.T) {
	for _, marked := range []bool{false, true} {
		quiet(t, []string{"min.insync.replicas=1"}, func(s scenario) {
			stale, intact := s.node(1), s.addNode()
			s.within(5*time.Second, "it serves", intact.serving)
			s.move(stale.id, intact.id)
			snapshot := stale.fs.Clone()
			s.write(1, wire.AcksAll)
			intact.crash(false)
			s.pass(time.Second)
			stale.crash(false)
			stale.rollBack(snapshot, marked)
			stale.start()
			s.pass(3 * time.Second)
			intact.start()
			s.expectBatches(1)
		})
	}
}

// A stale and a lagging voter are a majority, and neither knows the newest topic.
func TestStaleVoterKeepsMetadata(t *testing.T) {
	f := func(name string, marked bool, intactAfter time.Duration) {
		t.Run(name, func(t *testing.T) {
			quiet(t, nil, func(s scenario) {
				stale, lagging, intact := s.node(1), s.node(2), s.node(3)
				snapshot := stale.fs.Clone()
				lagging.crash(false)
				s.await("a topic", func(done func()) { s.createTopic("new", 1, nil, func(wire.TopicID) { done() }) })
				s.crashAll()
				stale.rollBack(snapshot, marked)
				stale.start()
				lagging.start()
				s.pass(intactAfter)
				intact.start()
				s.within(20*time.Second, "the topic is known", func() bool {
					return stale.serving() && stale.process.b.Image().AnyTopic("new") != nil
				})
			})
		})
	}

	f("marked", true, 5*time.Second)
	f("not marked", false, 800*time.Millisecond)
}

// The copy is elected because the intact replica stays away.
func TestIntactReplicaReturnsToAStaleLeader(t *testing.T) {
	f := func(name, minISR string, meanwhile func(scenario), wantLoss bool) {
		t.Run(name, func(t *testing.T) {
			quiet(t, []string{"min.insync.replicas=" + minISR}, func(s scenario) {
				stale, intact := s.node(1), s.addNode()
				s.within(5*time.Second, "it serves", intact.serving)
				s.move(stale.id, intact.id)
				s.write(1, wire.AcksAll)
				snapshot := stale.fs.Clone()
				s.write(2, wire.AcksAll)
				s.write(3, wire.AcksAll)
				s.pass(3 * time.Second) // for a recovery point
				intact.crash(false)
				s.pass(time.Second)
				stale.crash(false)
				stale.rollBack(snapshot, false)
				clear(s.invariants.committed)
				stale.start()
				s.within(15*time.Second, "the copy leads", func() bool { return stale.serving() && s.state().Leader == stale.id })
				s.pass(100 * time.Millisecond)
				meanwhile(s)
				intact.start()
				s.expectBatches(map[bool]int{false: 3, true: 2}[wantLoss])
				kept, _ := intact.fs.ReadDir(dataDir + "/quarantine")
				if got := s.state().LossEpoch > 0; got != wantLoss || len(kept) > 0 != wantLoss {
					s.Violate("loss reported: %v, quarantine: %v; want a loss: %v", got, kept, wantLoss)
				}
			})
		})
	}

	f("nothing written", "1", func(scenario) {}, false)
	f("nothing committed", "2", func(s scenario) { s.write(4, wire.AcksLeader) }, false)
	f("other records committed", "1", func(s scenario) { s.write(4, wire.AcksAll) }, true)
}

// No saved high watermark covers the last record, so the intact replica cannot dispute.
func TestRecordsThatAStaleLeaderLacksAreQuarantined(t *testing.T) {
	for name, minISR := range map[string]string{"follows": "1", "was overwritten": "2", "was moved away": "1"} {
		t.Run(name, func(t *testing.T) {
			quiet(t, []string{"min.insync.replicas=" + minISR}, func(s scenario) {
				stale, intact := s.node(1), s.addNode()
				s.within(5*time.Second, "it serves", intact.serving)
				s.move(stale.id, intact.id)
				s.write(1, wire.AcksAll)
				snapshot := stale.fs.Clone()
				s.write(2, wire.AcksAll)
				intact.crash(false)
				s.pass(time.Second)
				stale.crash(false)
				stale.rollBack(snapshot, false)
				clear(s.invariants.committed)
				stale.start()
				s.within(15*time.Second, "the copy leads", func() bool { return s.state().Leader == stale.id && stale.serving() })
				if name == "was moved away" {
					s.move(stale.id, 2)
				}
				batches := 1
				if name == "was overwritten" {
					s.pass(100 * time.Millisecond)
					s.write(3, wire.AcksLeader)
					batches++
				}
				intact.start()
				s.within(15*time.Second, "it serves again", intact.serving)
				s.expectBatches(batches)
				if kept, _ := intact.fs.ReadDir(dataDir + "/quarantine"); len(kept) != 1 {
					s.Violate("the quarantine has %v, want one folder", kept)
				}
			})
		})
	}
}

// No saved high watermark covers the last record, and the copy is elected while it runs alone.
func TestLateReplicaRepeatsTheElection(t *testing.T) {
	f := func(name string, i int) {
		t.Run(name, func(t *testing.T) {
			quiet(t, nil, func(s scenario) {
				stale, intact := s.node(1), []*node{s.addNode(), s.addNode()}
				s.within(5*time.Second, "they serve", func() bool { return intact[0].serving() && intact[1].serving() })
				s.move(stale.id, intact[0].id, intact[1].id)
				s.write(1, wire.AcksAll)
				snapshot := stale.fs.Clone()
				s.write(2, wire.AcksAll)
				intact[1].process.pause(time.Minute, false)
				for _, n := range append(intact, stale) {
					n.crash(false)
					s.pass(500 * time.Millisecond)
				}
				stale.rollBack(snapshot, false)
				stale.start()
				s.within(15*time.Second, "the copy leads", func() bool { return s.state().Leader == stale.id })
				intact[i].start()
				s.within(15*time.Second, "two replicas are in sync", func() bool { return len(s.state().ISR) == 2 })
				intact[1-i].start()
				s.expectBatches(2)
			})
		})
	}

	f("not eligible", 0)
	f("eligible", 1)
}

func TestHealthShowsATransferWithoutAQuorum(t *testing.T) {
	quiet(t, nil, func(s scenario) {
		expectStuck := func(when string, want bool) {
			var resp wire.HealthResponse
			s.await("the health report", func(done func()) {
				s.newClient().insist(&wire.HealthRequest{}, &resp, func(error) { done() })
			})
			got := slices.ContainsFunc(resp.Findings, func(f wire.Finding) bool { return f.Kind == "transfer_stuck" })
			if got != want {
				s.Violate("%s: findings %v; want transfer_stuck: %v", when, resp.Findings, want)
			}
		}
		n := s.leader()
		next, other := s.after(n, 1), s.after(n, 2)
		s.net.hold = holdReplication(n, 2500*time.Millisecond)
		for number := range uint32(8) {
			s.write(number+1, wire.AcksLeader)
		}
		s.net.hold = nil
		req := &wire.AlterClusterRequest{Action: wire.ClusterTransferLeader, Partition: s.producer.id, Node: next.id}
		s.newClient().insist(req, &wire.AlterClusterResponse{}, func(error) {})
		s.pass(time.Second)
		expectStuck("at first", false)

		next.crash(false)
		other.crash(false)
		s.pass(7 * time.Second)
		expectStuck("without a quorum", true)

		next.start()
		other.start()
		s.settle(30*time.Second, s.unsettled)
		s.pass(time.Second)
		expectStuck("afterwards", false)
	})
}

func TestPlannedTransferKeepsLeaderAcks(t *testing.T) {
	f := func(name string, transfer func(s scenario, leader *node)) {
		t.Run(name, func(t *testing.T) {
			quiet(t, nil, func(s scenario) {
				n := s.leader()
				s.net.hold = holdReplication(n, 2500*time.Millisecond)
				for number := range uint32(8) { // more than the followers have asked for
					s.write(number+1, wire.AcksLeader)
				}
				s.net.hold = nil
				transfer(s, n)
				s.leadershipLeaves(n, 5*time.Second)
				s.expectBatches(8)
			})
		})
	}

	f("transfer", func(s scenario, n *node) {
		s.lead(s.after(n, 1))
		s.leadershipLeaves(n, 0)
	})
	f("drain", func(s scenario, n *node) { s.alter(wire.ClusterDrain, n.id) })
	f("move", func(s scenario, n *node) { s.move(slices.Clone(s.state().Replicas[1:])...) })
	f("stop", func(_ scenario, n *node) { n.process.stop() })
}
