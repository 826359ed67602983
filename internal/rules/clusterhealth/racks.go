package clusterhealth

import (
	"fmt"

	"github.com/teralog/teralog/wire"
)

// Racks has the rack of each broker that can hold replicas.
type Racks map[wire.NodeID]string

// SoleReplica returns a warning if min.insync.racks makes a partition's writes depend on one of its
// replicas. argument is the topic's name as the last argument of a command.
func (r Racks) SoleReplica(topic, argument string, partition int, replicas []wire.NodeID, minRacks int) (wire.Finding, bool) {
	if minRacks <= 1 {
		return wire.Finding{}, false
	}
	used := map[string]int{}
	for _, node := range replicas {
		used[r[node]]++
	}
	delete(used, "")
	for _, node := range replicas {
		if len(used) != minRacks || used[r[node]] != 1 {
			continue
		}
		advice, wanted := r.remedy(r[node], minRacks)
		f := wire.Finding{Kind: "rack_sole_replica", Severity: wire.SeverityWarning, Node: wire.NoNode, Command: "teralog cluster rebalance"}
		f.Cause = fmt.Sprintf("%s/%d takes no writes while node %d is down: it has min.insync.racks=%d and no other replica in rack %q; %s",
			topic, partition, node, minRacks, r[node], advice)
		if len(replicas) < wanted {
			f.Command = fmt.Sprintf("teralog topic alter -r %d --wait %s", wanted, argument)
		}
		return f, true
	}
	return wire.Finding{}, false
}

// remedy returns the smallest layout that can spare the sole replica in a rack.
func (r Racks) remedy(rack string, minRacks int) (advice string, replicas int) {
	brokers := map[string]int{}
	for _, name := range r {
		brokers[name]++
	}
	delete(brokers, "")
	switch {
	case len(brokers) > minRacks:
		return "give it a replica in another rack", minRacks + 1
	case brokers[rack] == 1:
		return "add a broker there, then give it two replicas in each rack", 2 * minRacks
	}
	return "give it two replicas in each rack", 2 * minRacks
}
