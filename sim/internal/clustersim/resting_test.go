package clustersim

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// rested plays f on eight idle brokers, of which nodes 4 to 6 have the partition id. Each seed
// meets the parked fetches at another moment.
func rested(t *testing.T, f func(s scenario, id wire.PartitionID)) {
	t.Helper()
	for seed := range uint64(2) {
		s := scenario{newCluster(seed, nil), &producer{history: new(history)}}
		s.evenClocks = true
		if seed%2 == 1 {
			s.configure = append(s.configure, func(config *broker.Config, _ *broker.Env) { config.ReplicaListen = address(config.Node, replicaPort) })
		}
		r := s.play(func() {
			s.voters = 3
			for range maxNodes {
				s.addNode()
			}
			s.settle(healTime, s.unhealthy)
			s.await("a topic", func(done func()) {
				s.createTopic("idle", 1, nil, func(id wire.TopicID) {
					s.producer.id.Topic = id
					done()
				})
			})
			s.move(4, 5, 6)
			s.lead(s.node(4))
			s.pass(15*time.Second + time.Duration(seed)*570*time.Millisecond)
			f(s, s.producer.id)
		})
		if r.Violation != "" {
			t.Fatalf("seed %d:\n%s", seed, r.Last)
		}
	}
}

func (s scenario) oneRecord(id wire.PartitionID, acks int8) *wire.ProduceRequest {
	batch := s.keyedBatch(wire.BuilderOptions{Topic: id.Topic, Producer: wire.NoProducer}, nil)
	return &wire.ProduceRequest{Acks: acks, TimeoutMillis: 5000, Batches: []wire.Batch{batch}}
}

func TestIdleLinksRest(t *testing.T) {
	testenv.Medium(t)
	rested(t, func(s scenario, _ wire.PartitionID) {
		requests := 0
		s.net.hold = func(from, to wire.NodeID, _ wire.Message) time.Duration {
			if from == 5 && to > 3 {
				requests++
			}
			return 0
		}
		s.pass(8 * time.Second)
		if requests > 4*2+4 { // a turn for both ports of four brokers, and parked fetches
			s.Violate("node 5 sent %d requests to other non-voters in 8 s", requests)
		}
	})
}

func TestCutOfRestingLink(t *testing.T) {
	testenv.Medium(t)
	f := func(limit time.Duration, write bool) {
		t.Helper()
		rested(t, func(s scenario, id wire.PartitionID) {
			s.net.cut(4, 5, 6*time.Second)
			s.net.cut(5, 4, 6*time.Second)
			if write {
				s.newClient().callLeader(id, s.oneRecord(id, wire.AcksAll), new(wire.ProduceResponse), func(error) {})
			}
			s.within(limit, "a demotion", func() bool { return len(s.image.Demotion(4).Peers)+len(s.image.Demotion(5).Peers) > 0 })
		})
	}

	f(2100*time.Millisecond, true)
	f(4500*time.Millisecond, false)
}

// Parked fetches must not keep a leader in service beyond node.IsolationDelay.
func TestRestingLeaderNoticesItsIsolation(t *testing.T) {
	testenv.Medium(t)
	rested(t, func(s scenario, id wire.PartitionID) {
		s.net.blocks = func(d dial) bool { return d.from != clientHost && (d.from == 4 || d.to == 4) }
		defer s.faults.endLasting()
		s.pass(2800 * time.Millisecond)
		resp := new(wire.ProduceResponse)
		s.newClient().call(4, s.oneRecord(id, wire.AcksLeader), resp, s.expect)
		s.within(100*time.Millisecond, "NOT_LEADER", func() bool { return len(resp.Results) == 1 && resp.Results[0].Code == wire.CodeNotLeader })
	})
}
