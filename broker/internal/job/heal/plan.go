package heal

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/balance"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	maxMoving   = 256  // partitions on their way off the broker
	maxMeasured = 2000 // partitions of each kind whose size one round asks for
)

// A plan is one round of healing. It does no I/O.
type plan struct {
	image *coord.Image
	gone  wire.NodeID     // wire.NoNode in a round that spreads over racks
	hosts []*coord.Broker // that may take replicas or a vote

	wanted   []wire.PartitionID // need a move, and have a leader and somewhere to go
	arriving []wire.PartitionID // are getting replicas already, for any reason
	moving   int                // off the broker, or at all if none is gone
	findings []finding

	// The caller measures these before it calls moves.
	bytes    map[wire.PartitionID]int64
	space    map[wire.NodeID]int64
	capacity map[wire.NodeID]int64
	stored   map[wire.NodeID]int64             // bytes of logs; a silent broker has no entry
	copied   map[wire.NodeID]int64             // the part of those in arriving replicas
	rates    map[wire.PartitionID]balance.Rate // nil if a broker did not report them

	added map[wire.NodeID]int
}

// available returns the brokers that may take replicas or a vote.
func available(image *coord.Image) []*coord.Broker {
	return slices.DeleteFunc(image.Brokers(), func(b *coord.Broker) bool {
		return !b.Active() || b.Draining || b.Leaving || !image.Demotion(b.Node).IsZero()
	})
}

func newPlan(image *coord.Image, gone wire.NodeID, hosts []*coord.Broker) *plan {
	return planTopics(image, image.AllTopics(), gone, hosts)
}

// mayNeedSpreading reports whether a round without a broker to replace must look at t.
func mayNeedSpreading(t *coord.Topic) bool {
	return slices.ContainsFunc(t.States, func(p *coord.Partition) bool { return p.Displaced || len(p.Adding) > 0 })
}

func planTopics(image *coord.Image, topics iter.Seq[*coord.Topic], gone wire.NodeID, hosts []*coord.Broker) *plan {
	p := &plan{
		image: image, gone: gone, hosts: hosts, added: map[wire.NodeID]int{},
		bytes: map[wire.PartitionID]int64{}, space: map[wire.NodeID]int64{}, capacity: map[wire.NodeID]int64{},
		stored: map[wire.NodeID]int64{}, copied: map[wire.NodeID]int64{}, rates: map[wire.PartitionID]balance.Rate{},
	}
	for t := range topics {
		for n, state := range t.States {
			p.classify(wire.PartitionID{Topic: t.ID, Partition: int32(n)}, state)
		}
	}
	if p.spreading() {
		return p
	}
	if len(p.arriving) > maxMeasured {
		p.findings = append(p.findings, blocked("%d partitions are moving already; healing waits for them", len(p.arriving)))
		p.wanted = nil
	}
	if p.moving > 0 {
		p.findings = append(p.findings, finding{"healing", fmt.Sprintf("%d replicas of node %d are being re-created", p.moving, gone), "teralog cluster moves"})
	}
	return p
}

func (p *plan) spreading() bool { return p.gone == wire.NoNode }

// source returns the broker whose replica of a partition is to move.
func (p *plan) source(id wire.PartitionID) wire.NodeID {
	if state := p.image.Partition(id); p.spreading() {
		return surplus(p.image, state.Assigned(), state.Leader)
	}
	return p.gone
}

// blocked adds the finding that a part of the round cannot be done.
func (p *plan) blocked(format string, args ...any) {
	f := blocked(format, args...)
	if p.spreading() {
		f.kind = "spread_blocked"
	}
	p.findings = append(p.findings, f)
}

func (p *plan) classify(id wire.PartitionID, state *coord.Partition) {
	if len(state.Adding) > 0 {
		p.arriving = append(p.arriving, id)
	}
	switch {
	case p.spreading():
		p.classifyDisplaced(id, state)
	case !state.HasReplica(p.gone):
	case state.Leader == wire.NoNode:
		p.block(id, "it has no leader to copy from")
	case !slices.Contains(state.Assigned(), p.gone):
		p.moving++
	case len(p.wanted) == maxMeasured:
	case len(p.candidates(id)) == 0:
		p.block(id, "no other broker of its pool can take a replica and keep min.insync.racks")
	default:
		p.wanted = append(p.wanted, id)
	}
}

func (p *plan) block(id wire.PartitionID, why string) {
	if len(p.findings) < maxMeasured {
		p.blocked("%s/%d stays on node %d: %s", p.image.TopicByID(id.Topic).Name, id.Partition, p.source(id), why)
	}
}

func (p *plan) load(b *coord.Broker) int { return p.image.Load(b.Node).Replicas + p.added[b.Node] }

func (p *plan) candidates(id wire.PartitionID) []*coord.Broker {
	t, assigned := p.image.TopicByID(id.Topic), p.image.Partition(id).Assigned()
	from, racks := p.source(id), min(int(t.Config.MinRacks), len(assigned))
	hosts := slices.Clone(p.hosts)
	if p.decommissioning() {
		hosts = p.inBestRacks(hosts, t, without(assigned, from))
	}
	return slices.DeleteFunc(hosts, func(b *coord.Broker) bool {
		if p.spreading() && !spreads(p.image, assigned, from, b) || !p.image.Spans(append(without(assigned, from), b.Node), racks) {
			return true
		}
		return !t.Allows(b) || slices.Contains(assigned, b.Node) || p.load(b) >= min(cmp.Or(b.MaxHosted, coord.MaxPartitions), coord.MaxPartitions)
	})
}

// allowance returns how many moves the round may start.
func (p *plan) allowance() int {
	if p.decommissioning() {
		return maxMeasured
	}
	return maxMoving - p.moving
}

// moves returns the moves to start now.
func (p *plan) moves() (moves []coord.Move) {
	for _, id := range p.arriving {
		for _, node := range p.image.Partition(id).Adding {
			p.space[node] -= p.bytes[id]
		}
	}
	targets := newTargets(p)
	for _, id := range p.heaviestFirst() {
		size, known := p.bytes[id]
		candidates := slices.DeleteFunc(p.candidates(id), func(b *coord.Broker) bool { return p.space[b.Node] <= size })
		switch {
		case len(moves) >= p.allowance():
			return moves
		case !known:
			p.block(id, "no in-sync replica reported its size")
		case len(candidates) == 0:
			p.block(id, "no other broker has space for it below disk-warn")
		default:
			replicas, to := targets.choose(id, candidates)
			p.space[to] -= size
			p.added[to]++
			moves = append(moves, coord.Move{ID: id, Replicas: replicas})
		}
	}
	return moves
}

// replace returns nodes without from, and with the best candidate
// last: one in leaderRack if nodes has none, else in the least used rack, as pick decides.
func (p *plan) replace(nodes []wire.NodeID, from wire.NodeID, candidates []*coord.Broker, leaderRack string, pick func([]*coord.Broker) *coord.Broker) []wire.NodeID {
	staying := without(nodes, from)
	racks := p.rackUse(staying, leaderRack)
	best := pick(lowest(candidates, func(b *coord.Broker) int { return racks[b.Rack] }))
	return append(staying, best.Node)
}

// rackUse counts nodes by rack. A leaderRack without any gets -1, so that it comes first.
func (p *plan) rackUse(nodes []wire.NodeID, leaderRack string) map[string]int {
	racks := byRack(p.image, nodes)
	if leaderRack != "" && racks[leaderRack] == 0 {
		racks[leaderRack] = -1
	}
	return racks
}

func without(nodes []wire.NodeID, node wire.NodeID) []wire.NodeID {
	return slices.DeleteFunc(slices.Clone(nodes), func(n wire.NodeID) bool { return n == node })
}

func (p *plan) pickVoter(candidates []*coord.Broker) *coord.Broker {
	return lowest(candidates, p.load)[0]
}

// voters returns the voters to change to, or nil.
func (p *plan) voters(current []wire.NodeID) []wire.NodeID {
	if !slices.Contains(current, p.gone) {
		return nil
	}
	candidates := slices.DeleteFunc(slices.Clone(p.hosts), func(b *coord.Broker) bool { return slices.Contains(current, b.Node) })
	if len(candidates) == 0 {
		p.findings = append(p.findings, blocked("node %d keeps its vote: no other broker can take it", p.gone))
		return nil
	}
	return p.replace(current, p.gone, candidates, "", p.pickVoter)
}

// outdated reports whether image has changed in a way that the moves would undo or ignore.
func (p *plan) outdated(image *coord.Image, moves []coord.Move) bool {
	return !slices.Equal(image.Brokers(), p.image.Brokers()) || slices.ContainsFunc(moves, func(m coord.Move) bool {
		state := image.Partition(m.ID)
		return state == nil || !slices.Equal(state.Assigned(), p.image.Partition(m.ID).Assigned())
	})
}

// headroom returns the bytes that a broker can take before it reaches a percentage of
// use. The controller prefers the directory with the most free space.
func headroom(dirs []peer.DirReport, percent int) int64 {
	if len(dirs) == 0 {
		return 0
	}
	d := slices.MaxFunc(dirs, func(a, b peer.DirReport) int { return cmp.Compare(a.Free, b.Free) })
	return d.Free - d.Total/100*int64(100-percent)
}
