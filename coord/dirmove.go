package coord

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// A dirMove asks a broker to copy its replica to another of its directories.
type dirMove struct {
	node wire.NodeID
	to   wire.UUID
}

// NextDir returns the directory that node's replica is moving to, or zero.
func (p *Partition) NextDir(node wire.NodeID) wire.UUID {
	for _, m := range p.dirMoves {
		if m.node == node {
			return m.to
		}
	}
	return wire.UUID{}
}

// Moving reports whether a replica is moving between brokers or directories.
func (p *Partition) Moving() bool { return len(p.Target)+len(p.dirMoves) > 0 }

func (x *transition) startDirMove(to wire.UUID) error {
	for n, node := range x.Replicas {
		if dir := x.d.broker(node).dir(to); dir == nil || dir.Failed || dir.MetadataOnly {
			continue
		}
		if x.endDirMove(node); x.Dirs[n] != to {
			x.dirMoves = append(slices.Clip(x.dirMoves), dirMove{node, to})
		}
		return nil
	}
	return invalid("%v is not a working data directory of the nodes %v, which hold %s/%d", to, x.Replicas, x.topic().Name, x.id.Partition)
}

func (x *transition) endDirMove(node wire.NodeID) {
	x.dirMoves = filter(x.dirMoves, func(m dirMove) bool { return m.node != node })
}

// dropVoidDirMoves ends the moves that no broker would: those to a directory that
// is gone, as after a wipe, or that already has the replica.
func (x *transition) dropVoidDirMoves() {
	x.dirMoves = filter(x.dirMoves, func(m dirMove) bool {
		dir, ok := x.Dir(m.node)
		return ok && dir != m.to && x.d.broker(m.node).dir(m.to) != nil
	})
}

// EndDirMove ends the move of the sender's replica to Dir. Unless it failed, the
// log is closed and Dir has a durable copy of it.
//
// After success the partition epoch in the image is above PartitionEpoch, and
// the replica's directory there says which copy counts.
type EndDirMove struct {
	Node           wire.NodeID
	Epoch          int64 // broker epoch
	ID             wire.PartitionID
	PartitionEpoch int32 // a delayed copy of the command must not end a later move
	Dir            wire.UUID
	Failed         bool
}

func (c EndDirMove) decide(d *decision) error {
	if _, err := d.incarnation(c.Node, c.Epoch); err != nil {
		return err
	}
	d.needsEntry = true // as in LeaveISR
	if d.image.Partition(c.ID) == nil {
		return nil
	}
	x := d.begin(d.image.TopicByID(c.ID.Topic), int(c.ID.Partition))
	if x.PartitionEpoch++; x.old.PartitionEpoch == c.PartitionEpoch && slices.Contains(x.dirMoves, dirMove{c.Node, c.Dir}) {
		if x.endDirMove(c.Node); !c.Failed {
			x.Dirs = slices.Clone(x.Dirs)
			x.Dirs[slices.Index(x.Replicas, c.Node)] = c.Dir
		}
	}
	x.resetProgress() // a reopened log never resumes a leader epoch
	x.finish()
	return nil
}
