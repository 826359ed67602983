package coord

import (
	"math"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A transition computes the next state of one partition. A command makes its
// own change and calls finish, which applies the rules that always hold:
//
//   - Only healthy replicas are in the ISR, except a leader without a successor.
//   - A replica that leaves an ISR with too few members or racks enters the ELR.
//     The high watermark stands still until the ISR can commit again, which
//     empties the ELR and the last-known ELR.
//   - The leader comes from the ISR, else the ELR, else it is the longest log.
type transition struct {
	Partition
	d      *decision
	id     wire.PartitionID
	t      *Topic // with the settings that the decision gives it
	old    *Partition
	minISR int
}

func (d *decision) begin(t *Topic, n int) *transition {
	return &transition{Partition: *t.States[n], d: d, id: t.partitionID(n), t: t, old: t.States[n], minISR: int(t.Config.MinISR)}
}

// eachReplica runs a transition for every partition with a replica on node.
// change may be nil.
func (d *decision) eachReplica(node wire.NodeID, change func(*transition)) {
	for t := range d.image.AllTopics() {
		for n, p := range t.States {
			if !p.HasReplica(node) {
				continue
			}
			x := d.begin(t, n)
			if change != nil {
				change(x)
			}
			x.finish()
		}
	}
}

// eachListed runs a transition for the partition of each item. It skips
// partitions that no longer exist, and repetitions.
func eachListed[T any](d *decision, items []T, id func(T) wire.PartitionID, change func(*transition, T) error) error {
	if err := checkBatch(len(items)); err != nil {
		return err
	}
	seen := make(map[wire.PartitionID]bool, len(items))
	for _, item := range items {
		id := id(item)
		t := d.image.TopicByID(id.Topic)
		if seen[id] || t.state(int(id.Partition)) == nil {
			continue
		}
		seen[id] = true
		x := d.begin(t, int(id.Partition))
		if err := change(x, item); err != nil {
			return err
		}
		x.finish()
	}
	return nil
}

// finish settles the state and records it if it changed.
func (x *transition) finish() {
	x.dropUnhealthy()
	x.voidOffers()
	x.maybeCompleteMove()
	x.dropVoidDirMoves()
	x.elect()
	x.dropExcluded()
	x.pruneSuccession()
	if x.equal(x.old) {
		return
	}
	next := x.Partition
	next.PartitionEpoch = x.old.PartitionEpoch + 1
	if next.sameReplicas(x.old) {
		next.Replicas, next.Dirs = nil, nil
	}
	x.d.emit(partitionSet{x.id, &next})
}

// replica returns the broker of node's replica and its directory, which is nil
// if the broker no longer has it.
func (x *transition) replica(node wire.NodeID) (*Broker, *BrokerDir) {
	b := x.d.broker(node)
	if id, ok := x.Dir(node); ok {
		return b, b.dir(id)
	}
	return b, nil
}

// alive reports whether node's broker runs and has the replica's directory.
func (x *transition) alive(node wire.NodeID) bool {
	b, dir := x.replica(node)
	return dir != nil && !b.Fenced
}

// healthy reports whether node's replica may join the ISR or be elected.
func (x *transition) healthy(node wire.NodeID) bool { return x.healthyOn(x.d.broker(node)) }

func (p *Partition) healthyOn(b *Broker) bool {
	if !b.Active() {
		return false
	}
	id, ok := p.Dir(b.Node)
	dir := b.dir(id)
	return ok && dir != nil && !dir.Failed
}

func (x *transition) setISR(isr []wire.NodeID) {
	if x.canCommit(isr) {
		x.ELR, x.LastKnown = nil, nil
	} else {
		x.ELR, x.LastKnown = without(with(x.ELR, x.ISR...), isr...), without(x.LastKnown, isr...)
	}
	x.ISR = isr
	if !x.InSync(x.Leader) {
		x.Leader = wire.NoNode
	}
}

func (x *transition) dropUnhealthy() {
	isr := filter(x.ISR, x.healthy)
	if len(isr) == 0 && x.alive(x.Leader) {
		isr = []wire.NodeID{x.Leader}
	}
	x.setISR(isr)
}

// leave takes node out of the ISR and voids the log end it reported. A replica
// that is not trusted may have lost committed records, so it is not eligible.
func (x *transition) leave(node wire.NodeID, trusted bool) {
	x.setISR(without(x.ISR, node))
	x.ends = filter(x.ends, func(e replicaEnd) bool { return e.node != node })
	x.offers = filter(x.offers, func(o offer) bool { return o.node != node })
	x.resigned = without(x.resigned, node)
	if !trusted && slices.Contains(x.ELR, node) && !mem.Mutant("untrusted replica elected") {
		x.ELR, x.LastKnown = without(x.ELR, node), with(x.LastKnown, node)
	}
}

// best returns the healthy candidate that should lead, or NoNode: the first in
// replica order among the fittest, with the leader rack ahead of the others.
func (x *transition) best(candidates []wire.NodeID) wire.NodeID {
	best := wire.NoNode
	for _, node := range x.Replicas {
		if slices.Contains(candidates, node) && x.healthy(node) && (best == wire.NoNode || x.outranks(node, best)) {
			best = node
		}
	}
	return best
}

func (x *transition) elect() {
	if x.Leader != wire.NoNode {
		x.replaceLeader()
		return
	}
	for _, candidates := range [][]wire.NodeID{x.ISR, x.electable()} {
		if next := x.best(candidates); next != wire.NoNode {
			x.lead(next)
			return
		}
	}
	if e, ok := x.longestLog(); ok && !x.awaitsArchive() {
		x.endRecovery()
		lossOffset := x.lossOffset(e)
		if x.unclean {
			x.ELR, x.LastKnown = nil, nil
		}
		x.lead(e.node)
		x.LeaderEpoch = max(x.LeaderEpoch, e.epoch+1) // the log may be newer than recovered metadata
		x.LossEpoch, x.LossOffset = x.LeaderEpoch, lossOffset
	}
}

func (x *transition) lead(node wire.NodeID) {
	if len(x.offers) > 0 && !slices.Contains(x.ELR, node) {
		x.unverified = with(x.unverified, node) // it was only compared with replicas that may be stale
	}
	x.setISR(with(x.ISR, node))
	x.Leader, x.LeaderEpoch = node, x.old.LeaderEpoch+1
	// After a restore the metadata may still name a leader, but every restarted
	// broker has left the ISR.
	if x.old.Leader == wire.NoNode || !x.old.InSync(node) {
		x.LeaderEpoch = max(x.LeaderEpoch, epochFloor(x.d.now.Wall-x.topic().Created))
	}
	if slices.Contains(x.unverified, node) || len(x.offers) > 0 {
		x.UnverifiedEpoch = x.LeaderEpoch
	}
	x.unclean, x.ends = false, nil
	x.successor, x.offers = nil, nil
}

// epochFloor returns the lowest leader epoch for a partition that comes back
// online when its topic is that many milliseconds old. It may have been restored
// from a backup. If it then repeated an epoch, a reader could not tell the records
// it saw from those that now have their offsets. The floor rises by one a second,
// and faster at first, when restarts and elections come closer together.
func epochFloor(age int64) wire.Epoch {
	age = max(age, 0)
	return wire.Epoch(min(age/1000+int64(math.Sqrt(float64(age))), math.MaxInt32/2))
}

// TransferLeader makes an in-sync replica the leader and the preferred leader.
// With wire.NoNode the controller picks one other than the current leader. The
// transfer ends later; see Partition.HandingOver.
type TransferLeader struct {
	Request wire.UUID // as in CreateTopic
	ID      wire.PartitionID
	To      wire.NodeID
}

func (c TransferLeader) requestID() wire.UUID { return c.Request }

func (c TransferLeader) decide(d *decision) error {
	t, err := d.image.Resolve(c.ID)
	if err != nil {
		return err
	}
	x, to := d.begin(t, int(c.ID.Partition)), c.To
	if to == wire.NoNode {
		to = x.best(without(x.ISR, x.Leader))
	}
	switch {
	case to == wire.NoNode:
		return invalid("%s/%d has no other in-sync replica", t.Name, c.ID.Partition)
	case !x.InSync(to) || !x.healthy(to):
		return invalid("node %d is not an in-sync replica of %s/%d; in sync are %v", to, t.Name, c.ID.Partition, x.ISR)
	case !d.broker(to).willing():
		return invalid("node %d is drained; run `teralog node undrain %d` first", to, to)
	case x.fitness(to) <= slow:
		return invalid("node %d is demoted; `teralog cluster health` shows why", to)
	}
	x.keepReplicas(with([]wire.NodeID{to}, x.Replicas...))
	x.handOver(to)
	x.finish()
	return nil
}

// ElectUnclean gives an offline partition the running replica with the longest
// log as its leader, although committed records may be lost. The election ends
// when those replicas have reported; Partition.LossOffset then has the outcome.
// If no running broker has its replica's disk, the partition restarts empty.
type ElectUnclean struct {
	Request      wire.UUID // as in CreateTopic
	ID           wire.PartitionID
	ValidateOnly bool
}

func (c ElectUnclean) requestID() wire.UUID { return c.Request }

func (c ElectUnclean) decide(d *decision) error {
	t, err := d.image.Resolve(c.ID)
	if err != nil {
		return err
	}
	x := d.begin(t, int(c.ID.Partition))
	if x.Leader != wire.NoNode {
		return invalid("%s/%d is led by node %d and needs no election", t.Name, c.ID.Partition, x.Leader)
	}
	if x.best(x.Replicas) == wire.NoNode {
		x.replaceLostDirs()
	}
	if x.best(x.Replicas) == wire.NoNode {
		return invalid("no replica of %s/%d is running; start one of the nodes %v", t.Name, c.ID.Partition, x.Replicas)
	}
	if !c.ValidateOnly {
		x.unclean = true
		x.finish()
	}
	return nil
}
