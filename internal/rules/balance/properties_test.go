package balance

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// A scene is a cluster to which plans can be applied.
type scene struct {
	rng   *rand.Rand
	nodes []wire.NodeDescription
	all   []wire.PartitionStatus
	index map[wire.PartitionID]int
	rates map[wire.PartitionID]Rate
}

func newScene(seed uint64, brokers, racks int) *scene {
	return &scene{rng: rand.New(rand.NewPCG(seed, 2)), nodes: testNodes(brokers, racks), index: map[wire.PartitionID]int{}, rates: map[wire.PartitionID]Rate{}}
}

// addTopic places a topic on the first brokers. Sizes and rates vary by half either way.
func (s *scene) addTopic(partitions, replication, brokers int, bytes, rate int64) []wire.PartitionStatus {
	first := len(s.all)
	for n := range partitions {
		nodes := []wire.NodeID{wire.NodeID((first + n) % brokers)}
		for tries := 0; len(nodes) < replication; tries++ {
			next := s.nodes[s.rng.IntN(brokers)]
			if !slices.ContainsFunc(nodes, func(n wire.NodeID) bool { return n == next.ID || tries < 20 && s.nodes[n].Rack == next.Rack }) {
				nodes = append(nodes, next.ID)
			}
		}
		p := placed(n, s.vary(bytes, 0.5), nodes...)
		p.ID.Topic += wire.TopicID(first)
		s.index[p.ID], s.rates[p.ID] = len(s.all), Rate{s.vary(rate, 0.5), s.vary(2*rate, 0.5)}
		s.all = append(s.all, p)
	}
	return s.all[first:]
}

func (s *scene) vary(n int64, by float64) int64 {
	return int64(float64(n) * (1 + by*(2*s.rng.Float64()-1)))
}

func (s *scene) plan() Result { return Plan(s.nodes, s.all, s.rates) }

// rebalance applies a plan, and counts the replicas that it copies.
func (s *scene) rebalance() (r Result, copies int) {
	r = s.plan()
	for _, m := range r.Moves {
		p := &s.all[s.index[m.ID]]
		for _, node := range m.Replicas {
			if !slices.Contains(p.ISR, node) {
				copies++
			}
		}
		p.Replicas, p.ISR, p.Leader = placed(0, p.Replicas[0].Bytes, m.Replicas...).Replicas, m.Replicas, m.Replicas[0]
	}
	return r, copies
}

// gaps returns the widest differences within a topic between brokers of the same rack and size.
func (s *scene) gaps() (widest count) {
	c := newCluster(s.nodes, s.all, nil)
	for _, t := range c.topics {
		for _, a := range c.available {
			for _, b := range c.available {
				if a.rack == b.rack && a.share == b.share {
					widest.replicas = max(widest.replicas, t.on(a).replicas-t.on(b).replicas)
					widest.leaders = max(widest.leaders, t.on(a).leaders-t.on(b).leaders)
				}
			}
		}
	}
	return widest
}

func ratio(loads []Load, figure func(Load) float64) float64 {
	all := levels(loads, figure)
	return all[len(all)-1] / all[0]
}

func trafficOf(l Load) float64 { return float64(l.BytesIn + l.BytesOut) }
func fillOf(l Load) float64    { return float64(l.Bytes) / float64(l.Capacity) }

func TestRandomClusters(t *testing.T) {
	for seed := range uint64(15) {
		checkRandomCluster(t, seed)
	}
}

func TestManyRandomClusters(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(1000) {
		checkRandomCluster(t, 15+seed)
	}
}

func checkRandomCluster(t *testing.T, seed uint64) {
	brokers, racks := 4+int(seed%9), 1+int(seed%4)
	s := newScene(seed, brokers, racks)
	for n := range s.nodes {
		if seed%5 == 0 {
			s.nodes[n].Dirs[0].Free >>= s.rng.IntN(3)
		}
	}
	old := 3 + s.rng.IntN(brokers-3)
	for range 1 + s.rng.IntN(12) {
		topic := s.addTopic(1+s.rng.IntN(40), 1+s.rng.IntN(3), old, 1<<(24+s.rng.IntN(8)), 1<<(14+s.rng.IntN(10)))
		if s.rng.IntN(8) == 0 {
			for n := range topic {
				topic[n].LeaderRack = "0"
			}
		}
	}
	first := s.plan()
	if r, _ := s.rebalance(); !reflect.DeepEqual(r, first) {
		t.Errorf("seed %d: equal input gave different plans", seed)
	}
	for _, p := range s.all {
		used, nodes := map[string]bool{}, map[wire.NodeID]bool{}
		for _, node := range p.ISR {
			used[s.nodes[node].Rack], nodes[node] = true, true
		}
		if len(nodes) != len(p.ISR) || len(used) != min(racks, len(p.ISR)) || p.LeaderRack != "" && s.nodes[p.Leader].Rack != p.LeaderRack {
			t.Errorf("seed %d: %v is misplaced on %v", seed, p.ID, p.ISR)
		}
	}
	if gaps := s.gaps(); gaps.replicas > 1 || gaps.leaders > 2 {
		t.Errorf("seed %d: a topic has the gaps %+v", seed, gaps)
	}
	if again := s.plan(); len(again.Moves) > 0 || !slices.Equal(again.Before, first.After) {
		t.Errorf("seed %d: a second plan has %d moves, or other loads than predicted", seed, len(again.Moves))
	}
	for _, p := range s.all {
		s.rates[p.ID] = Rate{s.vary(s.rates[p.ID].In, 0.2), s.vary(s.rates[p.ID].Out, 0.2)}
		p.Replicas[0].Bytes = s.vary(p.Replicas[0].Bytes, 0.02)
	}
	if moves := s.plan().Moves; len(moves) > 0 {
		t.Errorf("seed %d: noise causes %d moves", seed, len(moves))
	}
	if moves := Plan(s.nodes, s.all, nil).Moves; len(moves) > 0 {
		t.Errorf("seed %d: the end of the traffic causes %d moves", seed, len(moves))
	}
}

func TestNewBrokerTakesItsShare(t *testing.T) {
	s := newScene(1, 4, 1)
	for n := range 4 {
		s.addTopic(24, 3, 3, 1<<(28+n), 1<<(18+n))
	}
	if !Skewed(s.nodes, s.all[:24]) || Skewed(s.nodes[:3], s.all[:24]) {
		t.Error("a topic must be skewed with the new broker, and only then")
	}
	if _, copies := s.rebalance(); s.gaps() != (count{}) || copies != 72 || Skewed(s.nodes, s.all[:24]) {
		t.Errorf("gaps %+v after %d copies, want none after 72", s.gaps(), copies)
	}
}

func TestUnequalDisksFillAlike(t *testing.T) {
	for _, partitions := range []int{1, 6, 60} {
		s := newScene(1, 6, 1)
		s.nodes[0].Dirs[0].Free /= 2
		s.nodes[5].Dirs[0].Free *= 2
		for range 240 / partitions {
			s.addTopic(partitions, 2, 5, 1<<30, 0)
		}
		if r, _ := s.rebalance(); ratio(r.After, fillOf) > 1.12 {
			t.Errorf("topics of %d partitions: loads %+v", partitions, r.After)
		}
	}
}

func TestTrafficMovesLeadershipFirst(t *testing.T) {
	f := func(replication int, rate int64, wantMoves, wantCopies bool) {
		t.Helper()
		s := newScene(1, 4, 1)
		s.addTopic(96, replication, 4, 0, 0)
		s.rebalance()
		for _, p := range s.all {
			if p.Leader == 0 {
				s.rates[p.ID] = Rate{Out: rate}
			}
		}
		r, copies := s.rebalance()
		if len(r.Moves) > 0 != wantMoves || copies > 0 != wantCopies || wantMoves && ratio(r.After, trafficOf) > 1.1 || s.gaps() != (count{}) {
			t.Errorf("%d moves with %d copies give %+v", len(r.Moves), copies, r.After)
		}
	}
	f(3, 1<<20, true, false)
	f(1, 1<<20, true, true)   // no other replica could lead
	f(3, 1<<10, false, false) // too little to matter
}

// BenchmarkPlan plans the growth of a cluster with 100,000 partitions of three replicas.
func BenchmarkPlan(b *testing.B) {
	for _, size := range []struct{ old, brokers, racks int }{{3, 4, 1}, {30, 40, 3}, {50, 100, 3}} {
		for _, partitions := range []int{1, 10, 100, 10_000} {
			b.Run(fmt.Sprintf("brokers=%d-%d/topics=%d", size.old, size.brokers, 100_000/partitions), func(b *testing.B) {
				s := newScene(1, size.brokers, size.racks)
				for len(s.all) < 100_000 {
					s.addTopic(partitions, 3, size.old, 1<<(22+s.rng.IntN(10)), 1<<(8+s.rng.IntN(12)))
				}
				for b.Loop() {
					s.plan()
				}
				_, copies := s.rebalance()
				b.ReportMetric(float64(copies), "copies")
				if moves := s.plan().Moves; len(moves) > 0 {
					b.Errorf("a second plan has %d moves", len(moves))
				}
			})
		}
	}
}
