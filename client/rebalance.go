package client

import (
	"github.com/teralog/teralog/internal/rules/balance"
	"github.com/teralog/teralog/wire"
)

// A RebalancePlan has moves for MovePartitions, and their effect.
type RebalancePlan struct {
	Moves   []wire.PartitionMove
	Brokers []BrokerChange
}

// A BrokerChange is the effect of a plan on one broker. Moves in progress count as done.
type BrokerChange struct {
	Node   wire.NodeID `json:"node"`
	Before BrokerLoad  `json:"before"`
	After  BrokerLoad  `json:"after"`
}

// A BrokerLoad is what a broker carries, including internal topics.
type BrokerLoad struct {
	Replicas int   `json:"replicas"`
	Leaders  int   `json:"leaders"`
	Bytes    int64 `json:"bytes"`          // of its logs
	Capacity int64 `json:"capacity_bytes"` // its logs and free space; -1: unknown
	BytesIn  int64 `json:"bytes_in"`       // per second, including replication
	BytesOut int64 `json:"bytes_out"`      // likewise; all reads count for the leader
}

// NewRebalancePlan spreads replicas over racks, and each topic's replicas and leaders over the
// brokers of its pool. It then evens out disk use and traffic. Larger disks get more replicas.
//
// Pass it all partitions; it leaves alone those that are moving or under-replicated. traffic
// comes from Operator.Traffic, or is zero.
func NewRebalancePlan(nodes []wire.NodeDescription, partitions []wire.PartitionStatus, traffic Traffic) RebalancePlan {
	r := balance.Plan(nodes, partitions, traffic.rates(partitions))
	plan := RebalancePlan{Moves: r.Moves}
	for n, node := range nodes {
		plan.Brokers = append(plan.Brokers, BrokerChange{node.ID, BrokerLoad(r.Before[n]), BrokerLoad(r.After[n])})
	}
	return plan
}

// PlanRebalance returns the moves of NewRebalancePlan without regard to traffic.
func PlanRebalance(nodes []wire.NodeDescription, partitions []wire.PartitionStatus) []wire.PartitionMove {
	return NewRebalancePlan(nodes, partitions, Traffic{}).Moves
}

// rates returns the traffic of each partition. Only the busiest are listed, so the
// others share the rest of their topic's.
func (t Traffic) rates(partitions []wire.PartitionStatus) map[wire.PartitionID]balance.Rate {
	type topic struct {
		listed   map[int32]balance.Rate
		in, out  float64 // of the others
		unlisted float64
	}
	topics := map[string]*topic{}
	for _, row := range t.Topics {
		topics[row.Topic] = &topic{listed: map[int32]balance.Rate{}, in: row.BytesIn, out: row.BytesOut}
	}
	for _, row := range t.Partitions {
		if topics[row.Topic] == nil {
			topics[row.Topic] = &topic{listed: map[int32]balance.Rate{}}
		}
		of := topics[row.Topic]
		of.listed[row.Partition] = balance.Rate{In: int64(row.BytesIn), Out: int64(row.BytesOut)}
		of.in, of.out = max(of.in-row.BytesIn, 0), max(of.out-row.BytesOut, 0)
	}
	rates := map[wire.PartitionID]balance.Rate{}
	var unlisted []*wire.PartitionStatus
	for n, p := range partitions {
		of := topics[p.Topic]
		if of == nil {
			continue
		}
		if rate, ok := of.listed[p.ID.Partition]; ok {
			rates[p.ID] = rate
		} else {
			of.unlisted++
			unlisted = append(unlisted, &partitions[n])
		}
	}
	for _, p := range unlisted {
		of := topics[p.Topic]
		rates[p.ID] = balance.Rate{In: int64(of.in / of.unlisted), Out: int64(of.out / of.unlisted)}
	}
	return rates
}
