package clustersim

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// invariants checks each change of the metadata against what clients have seen committed.
type invariants struct {
	c         *cluster
	committed map[wire.PartitionID]commit
	dropped   map[replicaID]wire.UUID // the directory that a moved replica has left
	misplaced map[replicaID]bool      // it was then moved back, into another directory
	relocated []replicaID             // had a move between their broker's directories

	off        bool // the checks would count as work of the brokers
	onTwoRacks bool // min.insync.racks has been 2 since the first record
}

func newInvariants(c *cluster) invariants {
	return invariants{
		c:         c,
		committed: map[wire.PartitionID]commit{},
		dropped:   map[replicaID]wire.UUID{},
		misplaced: map[replicaID]bool{},
	}
}

// A commit is the furthest point of a partition that a client has seen committed.
type commit struct {
	end   wire.Offset
	epoch wire.Epoch // of the batch before end
}

// observe checks each metadata image that is newer than all before it.
func (inv *invariants) observe(image *coord.Image) {
	c := inv.c
	old := c.image
	if old != nil && image.Version() <= old.Version() {
		return
	}
	if c.image = image; old == nil || inv.off {
		return
	}
	for _, b := range image.Brokers() {
		if was := old.Broker(b.Node); was != nil && !was.Fenced && b.Fenced {
			c.Count("broker fenced")
		}
	}
	for change := range image.Changes(old) {
		if p := change.New; p != nil {
			c.Note(fmt.Sprintf("%s: leader %d in epoch %d, ISR %v, ELR %v, last known %v", c.name(change.ID), p.Leader, p.LeaderEpoch, p.ISR, p.ELR, p.LastKnown))
			inv.checkTransition(change.ID, cmp.Or(change.Old, p), p)
			c.losses.noteLeaderChange(change.ID, cmp.Or(change.Old, p), p)
			inv.noteMoves(change.ID, cmp.Or(change.Old, p), p)
		}
	}
	for id, p := range c.partitions {
		for _, n := range p.ISR {
			if b := image.Broker(n); b != nil && b.Fenced && len(p.Replicas) > 1 {
				c.Violate("%s: fenced node %d is in the ISR", c.name(id), n)
			}
		}
		inv.checkCandidates(id)
	}
}

func (inv *invariants) checkTransition(id wire.PartitionID, old, p *coord.Partition) {
	c := inv.c
	led := p.Leader != wire.NoNode
	switch {
	case p.LeaderEpoch < old.LeaderEpoch || p.PartitionEpoch < old.PartitionEpoch:
		c.Violate("%s: an epoch fell: %+v, then %+v", c.name(id), *old, *p)
	case led && p.Leader != old.Leader && p.LeaderEpoch == old.LeaderEpoch:
		c.Violate("%s: epoch %d has a second leader", c.name(id), p.LeaderEpoch)
	case led && !p.InSync(p.Leader):
		c.Violate("%s: the leader is not in the ISR", c.name(id))
	case p.LossEpoch != old.LossEpoch:
		c.losses.noteLoss(id, p)
	case led && slices.Contains(old.ELR, p.Leader):
		c.Count("election from the ELR")
	}
}

type replicaID struct {
	wire.PartitionID
	node wire.NodeID
}

func (inv *invariants) noteMoves(id wire.PartitionID, old, p *coord.Partition) {
	for i, n := range old.Replicas {
		if !p.HasReplica(n) {
			inv.dropped[replicaID{id, n}] = old.Dirs[i]
		} else if next := old.NextDir(n); next != (wire.UUID{}) && next != p.NextDir(n) { // completed or cancelled
			inv.relocated = append(inv.relocated, replicaID{id, n})
		}
	}
	for i, n := range p.Replicas {
		r := replicaID{id, n}
		if dir, ok := inv.dropped[r]; ok && dir != p.Dirs[i] || p.LossEpoch != 0 && slices.Contains(inv.relocated, r) {
			inv.misplaced[r] = true
		}
	}
}

// mayOrphan reports whether a replica was moved off a broker and back into another
// directory. A broker that was down meanwhile cannot tell that the folder it finds
// was given up, and must keep it. After an election with loss, it also keeps the
// unused copy of a move between its directories.
func (inv *invariants) mayOrphan(n wire.NodeID, folder string) bool {
	for r := range inv.misplaced {
		if r.node == n && strings.Contains(folder, "."+r.String()) {
			return true
		}
	}
	return false
}

// noteCommitted records that a client saw the offsets below end committed.
func (inv *invariants) noteCommitted(id wire.PartitionID, end wire.Offset, epoch wire.Epoch) {
	if old := inv.committed[id]; end > old.end || inv.c.losses.mayHaveLost(id, old) {
		inv.committed[id] = commit{end, epoch}
		inv.checkTwoRacks(id, commit{end, epoch})
		inv.checkCandidates(id)
	}
}

// checkCandidates verifies that every replica that could be elected now has all
// committed records. This finds a bug without the failover that would expose it.
func (inv *invariants) checkCandidates(id wire.PartitionID) {
	c := inv.c
	want := inv.committed[id]
	if want.end == 0 || c.losses.mayHaveLost(id, want) {
		return
	}
	p := c.image.Partition(id)
	for _, n := range slices.Concat(p.ISR, p.ELR) {
		if c.node(n).rolledBack && (!p.InSync(n) || p.UnverifiedEpoch == p.LeaderEpoch && len(p.ELR) > 0) {
			continue // only a running replica can tell that it is stale, and nothing is committed while there is an ELR
		}
		if v := c.node(n).view(id); v != nil && c.node(n).registered() && v.End < want.end {
			c.Violate("%s: node %d may be elected, but its log ends at %d and offsets below %d are committed", c.name(id), n, v.End, want.end)
		}
	}
}

// compareReplicas verifies that all replicas hold the same bytes where they overlap.
func (inv *invariants) compareReplicas() {
	c := inv.c
	for id, p := range c.partitions {
		if c.image.TopicByID(id.Topic).Config.Cleanup.Compacts() {
			continue
		}
		seen := map[wire.Offset]wire.Batch{}
		for _, n := range p.Replicas {
			for _, b := range c.logs.readReplica(n, id) {
				if b.BaseOffset() < c.node(n).view(id).Start { // a purge may have thinned it
					continue
				}
				if other := seen[b.BaseOffset()]; other != nil && !bytes.Equal(b, other) {
					c.Violate("%s: node %d differs from another replica at offset %d", c.name(id), n, b.BaseOffset())
				}
				seen[b.BaseOffset()] = b
			}
		}
	}
	for _, n := range c.nodes {
		orphans, _ := n.fs.ReadDir(dataDir + "/orphans") // none on a disk that was never used
		for _, e := range orphans {
			if n != c.faults.rotten && !strings.HasPrefix(e.Name, churnTopic) && !strings.HasPrefix(e.Name, strayTopic) && !inv.mayOrphan(n.id, e.Name) {
				c.Violate("node %d has set the replica %s aside as an orphan", n.id, e.Name)
			}
		}
		if n.hasStray && !holdsStray(n.fs, dataDir) {
			c.Violate("node %d has deleted a stray folder", n.id)
		}
		if n.serving() && n.process.b.Set().ReplicationStats().Truncations > 0 {
			c.Count("follower truncated")
		}
	}
}
