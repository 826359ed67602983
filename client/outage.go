package client

import (
	"context"
	"slices"

	"github.com/teralog/teralog/wire"
)

// An Outage names brokers that are imagined to fail at the same moment.
type Outage struct {
	Racks []string
	Nodes []wire.NodeID
}

// An OutageEffect says how an outage would stop a partition.
type OutageEffect string

// The effects, from the mildest.
const (
	OutageBelowMinRacks OutageEffect = "below_min_racks" // commits stop until min.insync.racks is lowered
	OutageBelowMinISR   OutageEffect = "below_min_isr"   // commits stop until min.insync.replicas is lowered
	OutageNoFailover    OutageEffect = "no_failover"     // an in-sync replica fails, and no quorum is left to replace it; if it led, reads stop too
	OutageOffline       OutageEffect = "offline"         // no remaining replica has all committed records
)

// A StoppedPartition is one that would commit nothing during an outage.
type StoppedPartition struct {
	Topic     string       `json:"topic"`
	Partition int32        `json:"partition"`
	Effect    OutageEffect `json:"effect"`
}

// An OutageForecast says what an outage would stop.
type OutageForecast struct {
	Down       []wire.NodeID      `json:"nodes_down"` // with those that are down already
	Voters     int                `json:"voters"`
	VotersLeft int                `json:"voters_left"`
	Quorum     bool               `json:"quorum"`     // a majority of the voters is left
	Partitions int                `json:"partitions"` // of the cluster, including internal ones
	Stopped    []StoppedPartition `json:"stopped"`
}

// Survives reports whether everything would go on after a failover.
func (f *OutageForecast) Survives() bool { return f.Quorum && len(f.Stopped) == 0 }

// PredictOutage says what would stop if the brokers failed now. It changes nothing, and does not
// count on replicas that have yet to catch up. An unknown rack or node is INVALID_REQUEST.
func (o Operator) PredictOutage(ctx context.Context, outage Outage) (*OutageForecast, error) {
	cluster, err := o.DescribeCluster(ctx)
	if err != nil {
		return nil, err
	}
	if err := outage.check(cluster.Nodes); err != nil {
		return nil, err
	}
	partitions, err := o.ListPartitions(ctx, "", wire.AnyPartition)
	if err != nil {
		return nil, err
	}
	return outage.forecast(cluster.Nodes, partitions), nil
}

func (o Outage) check(nodes []wire.NodeDescription) error {
	for _, rack := range o.Racks {
		if rack == "" || !slices.ContainsFunc(nodes, func(n wire.NodeDescription) bool { return n.Rack == rack }) {
			return wire.Errorf(wire.CodeInvalidRequest, "the cluster has no rack %q; see `teralog node ls`", rack)
		}
	}
	for _, node := range o.Nodes {
		if !slices.ContainsFunc(nodes, func(n wire.NodeDescription) bool { return n.ID == node }) {
			return wire.Errorf(wire.CodeInvalidRequest, "the cluster has no node %d; see `teralog node ls`", node)
		}
	}
	return nil
}

func (o Outage) forecast(nodes []wire.NodeDescription, partitions []wire.PartitionStatus) *OutageForecast {
	f := &OutageForecast{Down: []wire.NodeID{}, Partitions: len(partitions), Stopped: []StoppedPartition{}}
	survivors := map[wire.NodeID]string{}
	for _, n := range nodes {
		if n.Voter {
			f.Voters++
		}
		if !n.Up || slices.Contains(o.Nodes, n.ID) || slices.Contains(o.Racks, n.Rack) {
			f.Down = append(f.Down, n.ID)
			continue
		}
		survivors[n.ID] = n.Rack
		if n.Voter {
			f.VotersLeft++
		}
	}
	f.Quorum = f.VotersLeft > f.Voters/2
	for _, p := range partitions {
		if effect := f.effectOn(&p, survivors); effect != "" {
			f.Stopped = append(f.Stopped, StoppedPartition{p.Topic, p.ID.Partition, effect})
		}
	}
	return f
}

// effectOn returns "" if p would go on. survivors has the rack of each remaining broker.
func (f *OutageForecast) effectOn(p *wire.PartitionStatus, survivors map[wire.NodeID]string) OutageEffect {
	inSync, racks := 0, map[string]bool{}
	for _, node := range p.ISR {
		if rack, ok := survivors[node]; ok {
			inSync++
			racks[rack] = true
		}
	}
	delete(racks, "")
	switch {
	case inSync == 0 && !slices.ContainsFunc(p.ELR, func(n wire.NodeID) bool { return !slices.Contains(f.Down, n) }):
		return OutageOffline
	case !f.Quorum && inSync < len(p.ISR):
		return OutageNoFailover
	case inSync < int(p.MinISR):
		return OutageBelowMinISR
	case max(len(racks), 1) < int(p.MinRacks):
		return OutageBelowMinRacks
	}
	return ""
}
