package coord

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// MaxReplicas is the greatest replication factor.
const MaxReplicas = 9

// A Partition is the replication state of one partition. It is immutable, and
// so are its slices.
type Partition struct {
	Leader         wire.NodeID // wire.NoNode while the partition is offline
	LeaderEpoch    wire.Epoch  // rises with each election, also one that starts over, and when a replica's files are given up
	PartitionEpoch int32       // rises with every change

	Replicas []wire.NodeID // the preferred leader first
	Dirs     []wire.UUID   // the data directory of each replica; zero until its broker has one

	// ISR holds the in-sync replicas, and is empty exactly when there is no
	// leader. ELR holds the eligible leader replicas: they left an ISR too small
	// to commit, so they still have every committed record. LastKnown holds
	// former members of either set that may have lost records since.
	ISR, ELR, LastKnown []wire.NodeID

	// During a reassignment, Target is what Replicas will become and Adding
	// holds those of them that were not replicas before.
	Target, Adding []wire.NodeID

	// LossEpoch is the newest leader epoch begun by a last-known or unclean
	// election, or 0. Records from LossOffset on may have been lost then;
	// LossOffset is -1 if the only replica was elected without being asked.
	LossEpoch  wire.Epoch
	LossOffset wire.Offset

	// UnverifiedEpoch is the newest leader epoch whose election relied on a replica
	// that may be a stale copy, or 0.
	UnverifiedEpoch wire.Epoch

	// Displaced says that the cluster put replicas in the same rack because another was unavailable,
	// and is to spread them again. An operator's move ends that.
	Displaced bool

	unclean bool         // an unclean election was requested
	ends    []replicaEnd // reported for the pending election

	dirMoves []dirMove
	succession
}

// A replicaEnd is where a replica's intact log ends.
type replicaEnd struct {
	node  wire.NodeID
	epoch wire.Epoch  // of the last batch
	end   wire.Offset // -1: the log cannot be opened
}

// HasReplica reports whether node is assigned a replica.
func (p *Partition) HasReplica(node wire.NodeID) bool { return slices.Contains(p.Replicas, node) }

// InSync reports whether node is in the ISR.
func (p *Partition) InSync(node wire.NodeID) bool { return slices.Contains(p.ISR, node) }

// Dir returns the data directory of node's replica, and whether it has one.
func (p *Partition) Dir(node wire.NodeID) (wire.UUID, bool) {
	if at := slices.Index(p.Replicas, node); at >= 0 {
		return p.Dirs[at], true
	}
	return wire.UUID{}, false
}

// AwaitsLogEnd reports whether an election waits for node to submit
// ReportLogEnds.
func (p *Partition) AwaitsLogEnd(node wire.NodeID) bool {
	return p.comparesLogs() && p.HasReplica(node) &&
		!slices.ContainsFunc(p.ends, func(e replicaEnd) bool { return e.node == node })
}

// LacksLogEnd reports whether node has told the pending election that its log
// cannot be opened. It must report again once the log is open.
func (p *Partition) LacksLogEnd(node wire.NodeID) bool {
	return p.comparesLogs() && slices.ContainsFunc(p.ends, func(e replicaEnd) bool { return e.node == node && e.end < 0 })
}

// UnderReplicated reports whether fewer replicas are in sync than the partition
// has. Replicas that a reassignment is still adding are not expected to be.
func (p *Partition) UnderReplicated() bool { return len(p.ISR) < len(p.Replicas)-len(p.Adding) }

// Assigned returns the replicas as they will be after any reassignment.
func (p *Partition) Assigned() []wire.NodeID {
	if len(p.Target) > 0 {
		return p.Target
	}
	return p.Replicas
}

// comparesLogs reports whether the next leader is to be the longest log.
func (p *Partition) comparesLogs() bool {
	return p.Leader == wire.NoNode && (len(p.ELR) == 0 || p.unclean)
}

func (p *Partition) place() PartitionPlace {
	dir, ok := p.Dir(p.Leader)
	if !ok {
		dir = p.Dirs[0]
	}
	return PartitionPlace{Leader: p.Leader, Epoch: p.LeaderEpoch, Dir: dir}
}

// singleReplicas returns the states of partitions at feature level 1.
func singleReplicas(places []PartitionPlace) []*Partition {
	states := make([]*Partition, len(places))
	for n, p := range places {
		nodes := []wire.NodeID{p.Leader}
		states[n] = &Partition{
			Leader: p.Leader, LeaderEpoch: p.Epoch, PartitionEpoch: int32(p.Epoch),
			Replicas: nodes, Dirs: []wire.UUID{p.Dir}, ISR: nodes,
		}
	}
	return states
}

func (p *Partition) sameReplicas(q *Partition) bool {
	return slices.Equal(p.Replicas, q.Replicas) && slices.Equal(p.Dirs, q.Dirs)
}

func (p *Partition) equal(q *Partition) bool {
	return p.Leader == q.Leader && p.LeaderEpoch == q.LeaderEpoch && p.PartitionEpoch == q.PartitionEpoch && p.sameReplicas(q) &&
		slices.Equal(p.ISR, q.ISR) && slices.Equal(p.ELR, q.ELR) && slices.Equal(p.LastKnown, q.LastKnown) &&
		slices.Equal(p.Target, q.Target) && slices.Equal(p.Adding, q.Adding) && p.unclean == q.unclean && p.Displaced == q.Displaced &&
		slices.Equal(p.ends, q.ends) && slices.Equal(p.dirMoves, q.dirMoves) && p.succession.equal(&q.succession)
}

// valid reports whether the fields agree with each other.
func (p *Partition) valid() bool {
	for _, nodes := range [][]wire.NodeID{p.ISR, p.ELR, p.LastKnown, p.Target, p.Adding} {
		if !containsAll(p.Replicas, nodes) {
			return false
		}
	}
	return len(p.Replicas) > 0 && len(p.Replicas) == len(p.Dirs) && p.LeaderEpoch >= 0 &&
		(p.InSync(p.Leader) || p.Leader == wire.NoNode && len(p.ISR) == 0)
}

func codePartition(c *codec, ref **Partition) {
	p := allocated(c, ref)
	codeInt(c, &p.Leader)
	codeInt(c, &p.LeaderEpoch)
	codeInt(c, &p.PartitionEpoch)
	for _, nodes := range []*[]wire.NodeID{&p.Replicas, &p.ISR, &p.ELR, &p.LastKnown, &p.Target, &p.Adding} {
		codeList(c, nodes, codeInt)
	}
	codeList(c, &p.Dirs, codeUUID)
	codeInt(c, &p.LossEpoch)
	codeInt(c, &p.LossOffset)
	codeList(c, &p.dirMoves, func(c *codec, m *dirMove) {
		codeInt(c, &m.node)
		codeUUID(c, &m.to)
	})
	codeSuccession(c, p)
	codeList(c, &p.ends, func(c *codec, e *replicaEnd) {
		codeInt(c, &e.node)
		codeInt(c, &e.epoch)
		codeInt(c, &e.end)
	})
}

// filter returns the elements that keep accepts. Like with and without, it
// leaves its argument unchanged, since images share their slices.
func filter[T any](list []T, keep func(T) bool) []T {
	drop := func(v T) bool { return !keep(v) }
	if !slices.ContainsFunc(list, drop) {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), drop)
}

func with(nodes []wire.NodeID, more ...wire.NodeID) []wire.NodeID {
	for _, n := range more {
		if !slices.Contains(nodes, n) {
			nodes = append(slices.Clip(nodes), n)
		}
	}
	return nodes
}

func without(nodes []wire.NodeID, gone ...wire.NodeID) []wire.NodeID {
	return filter(nodes, func(n wire.NodeID) bool { return !slices.Contains(gone, n) })
}

func containsAll(nodes, wanted []wire.NodeID) bool {
	return !slices.ContainsFunc(wanted, func(n wire.NodeID) bool { return !slices.Contains(nodes, n) })
}
