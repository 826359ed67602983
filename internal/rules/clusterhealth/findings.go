package clusterhealth

import (
	"cmp"
	"fmt"

	"github.com/teralog/teralog/wire"
)

// Findings returns the problems in d, and then its warnings.
func Findings(d *wire.DescribeClusterResponse) (all []wire.Finding) {
	problem := func(kind, cause, command string) {
		all = append(all, wire.Finding{Kind: kind, Severity: wire.SeverityProblem, Node: wire.NoNode, Cause: cause, Command: command})
	}
	if d.Controller == wire.NoNode {
		problem("no_controller", "there is no controller; a majority of the voters must be running and reach each other", "teralog node ls")
	}
	for _, n := range d.Nodes {
		if !n.Up {
			problem("broker_down", fmt.Sprintf("node %d is down: %s", n.ID, n.Reason), "teralog node ls")
		}
		for _, dir := range n.Dirs {
			if dir.Failed {
				problem("directory_failed", fmt.Sprintf("directory %s of node %d has failed", cmp.Or(dir.Path, dir.ID.String()), n.ID), "teralog node ls --dirs")
			}
		}
	}
	partitions := func(kind string, count int32, state string) {
		if count > 0 {
			problem(kind, fmt.Sprintf("%d of %d partitions %s", count, d.Partitions, state), "teralog partition ls --unhealthy")
		}
	}
	partitions("partitions_offline", d.Offline, "have no working leader")
	partitions("under_min_isr", d.UnderMinISR, "have too few in-sync replicas to commit records")
	partitions("under_replicated", d.UnderReplicated, "have a replica that is out of sync")
	for _, w := range d.Warnings {
		all = append(all, wire.Finding{Kind: "configuration", Severity: wire.SeverityWarning, Node: wire.NoNode, Cause: w})
	}
	return all
}
