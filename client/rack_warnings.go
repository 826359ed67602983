package client

import (
	"context"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/rules/clusterhealth"
	"github.com/teralog/teralog/wire"
)

// RackWarnings returns a warning if, under min.insync.racks, one stopped broker would stop a topic's
// writes. An empty name selects all topics. Unlike Client.Health it lists every one.
func (o Operator) RackWarnings(ctx context.Context, topic string) ([]wire.Finding, error) {
	partitions, err := o.ListPartitions(ctx, topic, wire.AnyPartition)
	if err != nil || !slices.ContainsFunc(partitions, func(p wire.PartitionStatus) bool { return p.MinRacks > 1 }) {
		return nil, err
	}
	cluster, err := o.DescribeCluster(ctx)
	if err != nil {
		return nil, err
	}
	racks := clusterhealth.Racks{}
	for _, n := range cluster.Nodes {
		if n.Pool != wire.WitnessPool {
			racks[n.ID] = n.Rack
		}
	}
	var warnings []wire.Finding
	warned := map[string]bool{}
	for _, p := range partitions {
		argument := p.Topic
		if strings.HasPrefix(argument, "-") {
			argument = "-- " + argument
		}
		f, found := racks.SoleReplica(p.Topic, argument, int(p.ID.Partition), replicasAfterMove(p), int(p.MinRacks))
		if found && !warned[p.Topic] {
			warned[p.Topic] = true
			warnings = append(warnings, f)
		}
	}
	return warnings, nil
}

func replicasAfterMove(p wire.PartitionStatus) (nodes []wire.NodeID) {
	if len(p.Target) > 0 {
		return p.Target
	}
	for _, r := range p.Replicas {
		nodes = append(nodes, r.Node)
	}
	return nodes
}
