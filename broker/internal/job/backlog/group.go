package backlog

import (
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A group is what a broker knows of an awaited group in one topic.
type group struct {
	groupStatus
	confirmed  bool // the offsets are of this round, and a deletion may rest on them
	partitions []position
	lowSpace   []wire.NodeID // as of this round
	queue      queue         // unless it is named
}

// A position is a group's state in one partition.
type position struct {
	offset wire.Offset        // the first that it may need; 0 if that is unknown
	window peer.BacklogWindow // zero unless it is a share group
	shared peer.BacklogSize   // as the coordinator last knew it
	local  measurement        // current while this broker leads
	waived bool               // retention does not wait for it
}

// report returns the sizes for the coordinator. Before the offsets are known, they would
// be those of the whole logs, and would stop the producers on all brokers.
func (g *group) report(led []replica) map[int32]peer.BacklogSize {
	if !g.heard {
		return nil
	}
	sizes := map[int32]peer.BacklogSize{}
	for _, r := range led {
		sizes[r.n] = g.partitions[r.n].local.BacklogSize
	}
	return sizes
}

// apply takes a response, which may have more or fewer partitions. Sizes that a new
// coordinator lacks stay as they were.
func (g *group) apply(resp *peer.BacklogResponse, now time.Duration) {
	g.heard, g.heardAt = true, now
	g.confirmed, g.exists, g.reads = resp.Confirmed, resp.Exists, resp.Reads
	g.lowSpace = resp.LowSpace
	for n := range min(len(g.partitions), len(resp.Offsets), len(resp.Sizes)) {
		g.partitions[n].offset, g.partitions[n].window = resp.Offsets[n], peer.BacklogWindow{}
		if n < len(resp.Windows) {
			g.partitions[n].window = resp.Windows[n]
		}
		if resp.Sizes[n].Known {
			g.partitions[n].shared = resp.Sizes[n]
		}
	}
}

// total returns the group's backlog in the topic, and how much of it the coordinator has not
// heard of from this broker. Known is false if a partition is missing from it.
func (g *group) total(led []replica) (sum peer.BacklogSize, unreported int64) {
	sum.Known = true
	for n, p := range g.partitions {
		size := p.shared
		if len(led) > 0 && int(led[0].n) == n {
			size, led = p.local.BacklogSize, led[1:]
			unreported += max(size.Bytes-p.shared.Bytes, 0)
		} else if mem.Mutant("backlog of other leaders ignored") {
			continue
		}
		sum.Known = sum.Known && size.Known
		sum.Bytes += size.Bytes
		sum.Unstable += size.Unstable
	}
	return sum, unreported
}

// read sums up a round, and sets the bytes of each group.
func read(t *coord.Topic, groups []*group, led []replica) reading {
	leaders := map[wire.NodeID]bool{}
	for _, p := range t.States {
		leaders[p.Leader] = true
	}
	delete(leaders, wire.NoNode)
	r := reading{leaders: max(int64(len(leaders)), 1)}
	for _, g := range groups {
		sum, unreported := g.total(led)
		g.bytes = sum.Bytes
		if !g.named {
			continue
		}
		if g.err != nil {
			sum.Bytes += unreported * (r.leaders - 1)
		}
		r.partial = r.partial || !sum.Known
		if sum.Bytes >= r.all.bytes {
			r.all = level{g.name, sum.Bytes}
		}
		if stable := sum.Bytes - sum.Unstable; stable >= r.stable.bytes {
			r.stable = level{g.name, stable}
		}
	}
	return r
}
