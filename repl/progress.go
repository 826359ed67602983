package repl

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// An ISRChange asks the controller to replace a partition's ISR if both epochs
// are still current. The controller must then raise the partition epoch, even if
// the ISR stays the same.
type ISRChange struct {
	ID             wire.PartitionID
	LeaderEpoch    wire.Epoch
	PartitionEpoch int32
	ISR            []Member // includes the leader
}

// A Member is one replica of a proposed ISR.
type Member struct {
	Node        wire.NodeID
	BrokerEpoch int64 // -1 for a current member that has not fetched from this leader
}

// ReplicaProgress is what a leader knows of one replica. Unknown values are -1.
type ReplicaProgress struct {
	Node   wire.NodeID
	InSync bool

	Start, End, Flushed, HighWatermark, Cleaned wire.Offset

	Lag time.Duration // since the leader had no more than the replica has now
}

// Progress returns the state of every replica, the leader first, or nil if this
// node does not lead the partition. Any goroutine may call it.
func (p *Partition) Progress() []ReplicaProgress { return p.AppendProgress(nil) }

// AppendProgress appends what Progress returns to all.
func (p *Partition) AppendProgress(all []ReplicaProgress) []ReplicaProgress {
	v, now := p.View(), p.set.rt.Mono()
	if !v.Leading {
		return all
	}
	all = append(all, ReplicaProgress{p.set.config.Self, true, v.Start, v.End, v.Flushed, v.Committed, v.Log.Cleaned(), 0})
	p.leader.mu.Lock()
	defer p.leader.mu.Unlock()
	for _, f := range p.leader.tracker.Followers {
		at := f.Position
		if _, newest, ok := p.source.Position(f.Node); ok && newest.Token == at.Token {
			at.HighWatermark = newest.HighWatermark // which it does not report if that is all that has changed
		}
		all = append(all, ReplicaProgress{f.Node, f.InSync, at.Start, at.End, at.Flushed, at.HighWatermark, at.Cleaned, f.Lag(now)})
	}
	return all
}
