package coord

import (
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// AlterISR proposes new ISRs for partitions that the sender leads.
//
// After success the image has the outcome of each change, under a partition
// epoch above the proposed one. A refusal raises that epoch too, so a delayed
// copy of the proposal can never be accepted later. After an error, send the
// same changes again.
type AlterISR struct {
	Node    wire.NodeID
	Epoch   int64 // broker epoch
	Changes []ISRChange
}

// An ISRChange is a new ISR and the state it was derived from.
type ISRChange struct {
	ID             wire.PartitionID
	LeaderEpoch    wire.Epoch
	PartitionEpoch int32
	ISR            []Member // empty: see Partition.HandingOver
}

// A Member is a replica and the broker epoch under which it caught up. The
// epoch is checked only for a replica that joins.
type Member struct {
	Node  wire.NodeID
	Epoch int64
}

func (c AlterISR) decide(d *decision) error {
	if _, err := d.incarnation(c.Node, c.Epoch); err != nil {
		return err
	}
	id := func(c ISRChange) wire.PartitionID { return c.ID }
	return eachListed(d, c.Changes, id, func(x *transition, change ISRChange) error {
		var isr []wire.NodeID
		for _, m := range change.ISR {
			isr = with(isr, m.Node)
		}
		switch {
		case mem.Mutant("unfenced ISR change") && len(isr) > 0 && containsAll(x.Replicas, isr):
			x.setISR(isr)
		case change.PartitionEpoch > x.PartitionEpoch:
			return wire.Errorf(wire.CodeNotLeader, "node %d has newer metadata than this controller", c.Node)
		case change.PartitionEpoch < x.PartitionEpoch:
			return nil
		case x.Leader == c.Node && len(isr) == 0 && x.HandingOver():
			x.lead(x.successor[0])
		case x.picksSideEarly(isr):
		case x.Leader == c.Node && x.LeaderEpoch == change.LeaderEpoch && slices.Contains(isr, c.Node) && x.admits(change.ISR):
			x.setISR(isr)
		}
		x.PartitionEpoch++
		return nil
	})
}

// admits reports whether all joining members are healthy and have not restarted
// since the leader saw them catch up.
func (x *transition) admits(members []Member) bool {
	return !slices.ContainsFunc(members, func(m Member) bool {
		return !x.InSync(m.Node) && (!x.healthy(m.Node) || x.d.broker(m.Node).Epoch != m.Epoch)
	})
}

// MayJoinISR reports whether AlterISR would admit m. Leaders check it first,
// because one refused member voids the whole proposal, including its removals.
func (i *Image) MayJoinISR(id wire.PartitionID, m Member) bool {
	p, b := i.Partition(id), i.Broker(m.Node)
	return p != nil && p.healthyOn(b) && b.Epoch == m.Epoch &&
		!(&decision{image: i}).excludes(i.TopicByID(id.Topic), p, m.Node)
}

// LeaveISR takes the sender's replicas out of their ISRs, and so out of
// leadership, wherever another replica can lead. Untrusted replicas may have
// lost records: they leave in any case and do not stay eligible.
type LeaveISR struct {
	Node       wire.NodeID
	Epoch      int64 // broker epoch
	Partitions []wire.PartitionID
	Untrusted  bool
	Reopened   bool // the replicas have lost their state in memory, so the leader epoch must end
}

func (c LeaveISR) decide(d *decision) error {
	if _, err := d.incarnation(c.Node, c.Epoch); err != nil {
		return err
	}
	d.needsEntry = true // the sender acts on success, so a deposed controller must not grant it
	id := func(id wire.PartitionID) wire.PartitionID { return id }
	return eachListed(d, c.Partitions, id, func(x *transition, _ wire.PartitionID) error {
		if c.Untrusted || len(x.ISR) > 1 {
			x.leave(c.Node, !c.Untrusted)
		} else if eligible := filter(x.ELR, x.healthy); x.Leader == c.Node && len(eligible) > 0 {
			// A replica enters the ELR at its end, so each gets a turn.
			x.leave(c.Node, true)
			x.lead(eligible[0])
			x.resigned = with(x.resigned, c.Node)
		}
		if c.Untrusted || c.Reopened {
			x.resetProgress()
		}
		return nil
	})
}

// resetProgress starts a new leader epoch under the same leader, which then
// forgets how far its followers were. Otherwise it could add a replica to the
// ISR for records that the replica no longer has.
func (x *transition) resetProgress() {
	if x.Leader != wire.NoNode {
		x.LeaderEpoch = max(x.LeaderEpoch, x.old.LeaderEpoch+1)
	}
}

// ReportLogEnds answers the elections that wait for the sender; see
// Partition.AwaitsLogEnd. The logs must not change until a leader is elected.
type ReportLogEnds struct {
	Node  wire.NodeID
	Epoch int64 // broker epoch
	Ends  []LogEnd
}

// A LogEnd is where the intact part of a replica's log ends.
type LogEnd struct {
	ID          wire.PartitionID
	LeaderEpoch wire.Epoch  // of the partition in the sender's image
	LastEpoch   wire.Epoch  // of the last batch, or wire.NoEpoch
	End         wire.Offset // -1 if the log cannot be opened
}

func (c ReportLogEnds) decide(d *decision) error {
	if _, err := d.incarnation(c.Node, c.Epoch); err != nil {
		return err
	}
	d.needsEntry = true // as in LeaveISR
	id := func(e LogEnd) wire.PartitionID { return e.ID }
	return eachListed(d, c.Ends, id, func(x *transition, e LogEnd) error {
		if e.LeaderEpoch == x.LeaderEpoch && x.comparesLogs() && x.HasReplica(c.Node) {
			others := filter(x.ends, func(e replicaEnd) bool { return e.node != c.Node })
			x.ends = append(slices.Clip(others), replicaEnd{c.Node, e.LastEpoch, e.End})
		}
		return nil
	})
}
