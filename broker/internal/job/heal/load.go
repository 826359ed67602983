package heal

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/balance"
	"github.com/teralog/teralog/wire"
)

// loads is what the brokers will carry when the moves in progress and those of the round have ended.
type loads struct {
	incoming map[wire.NodeID]int64 // bytes beyond plan.stored
	traffic  map[wire.NodeID]int64 // bytes per second, in and out
}

func newLoads(p *plan) loads {
	l := loads{map[wire.NodeID]int64{}, map[wire.NodeID]int64{}}
	for _, id := range p.arriving {
		for _, node := range p.image.Partition(id).Adding {
			l.incoming[node] += p.bytes[id]
		}
	}
	for node, bytes := range p.copied {
		l.incoming[node] -= bytes
	}
	for id, rate := range p.rates {
		l.addTraffic(p.image.Partition(id).Assigned(), rate, 1)
	}
	return l
}

// addTraffic counts a partition, or takes it out if sign is -1. The preferred leader serves all reads.
func (l loads) addTraffic(replicas []wire.NodeID, rate balance.Rate, sign int64) {
	for _, node := range replicas {
		l.traffic[node] += sign * rate.In
	}
	l.traffic[replicas[0]] += sign * rate.Sent(len(replicas))
}

// silent reports whether a broker's disk use is unknown.
func (p *plan) silent(b *coord.Broker) bool {
	_, known := p.stored[b.Node]
	return !known
}

// heaviestFirst orders the wanted partitions so that the light ones even out what the heavy ones
// leave. It sorts only those that can start together, or small ones would wait for all large ones.
func (p *plan) heaviestFirst() []wire.PartitionID {
	ids := slices.Clone(p.wanted)
	rate := func(id wire.PartitionID) int64 { return p.rates[id].In + p.rates[id].Out }
	for batch := range slices.Chunk(ids, max(p.allowance(), 1)) {
		slices.SortStableFunc(batch, func(a, b wire.PartitionID) int {
			return cmp.Or(cmp.Compare(p.bytes[b], p.bytes[a]), cmp.Compare(rate(b), rate(a)))
		})
	}
	return ids
}
