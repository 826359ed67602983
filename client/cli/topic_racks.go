package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/clusterhealth"
	"github.com/teralog/teralog/wire"
)

const (
	maxRackWarnings  = 5
	rackCheckTimeout = 3 * time.Second
)

// warnOfSoleReplicas follows a change of a topic, or with "" of any, and says whose writes one broker
// would stop. The change has succeeded, so a check that fails or is denied is left to cluster health.
func warnOfSoleReplicas(ctx context.Context, c *client.Client, notes io.Writer, topic string) {
	ctx, cancel := context.WithTimeout(ctx, rackCheckTimeout)
	defer cancel()
	partitions, err := c.ListPartitions(ctx, topic, wire.AnyPartition)
	if err != nil || !slices.ContainsFunc(partitions, func(p wire.PartitionStatus) bool { return p.MinRacks > 1 }) {
		return
	}
	cluster, err := c.DescribeCluster(ctx)
	if err != nil {
		return
	}
	racks := clusterhealth.Racks{}
	for _, n := range cluster.Nodes {
		if n.Pool != wire.WitnessPool {
			racks[n.ID] = n.Rack
		}
	}
	warned := map[string]bool{}
	for _, p := range partitions {
		argument := p.Topic
		if strings.HasPrefix(argument, "-") {
			argument = "-- " + argument
		}
		f, found := racks.SoleReplica(p.Topic, argument, int(p.ID.Partition), replicasAfterMove(p), int(p.MinRacks))
		if !found || warned[p.Topic] {
			continue
		}
		warned[p.Topic] = true
		if len(warned) <= maxRackWarnings {
			fmt.Fprintf(notes, "warning: %s: `%s`\n", f.Cause, f.Command)
		}
	}
	if more := len(warned) - maxRackWarnings; more > 0 {
		fmt.Fprintf(notes, "warning: the same holds for %d more of the topics\n", more)
	}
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
