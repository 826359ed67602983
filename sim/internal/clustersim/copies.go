package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/storage"
)

// staleCopy takes a snapshot of a running broker's disk and puts it back later, with
// or without the mark of a restore. Usually all brokers crash at that moment, so that
// the copy is a candidate in every election.
func (c *cluster) staleCopy(n *node) bool {
	if !n.serving() || n.diskFaulty || c.blackouts {
		return false
	}
	snapshot := n.fs.Clone()
	c.After(c.Between("stale copy", 50*time.Millisecond, 2*time.Second), func() {
		// A rollback loses data, so the other copies must be complete.
		if c.healed || n.retired || c.unhealthy() != "" || !c.metadataReplicated() || !c.mayDamage(n) {
			return
		}
		all := !c.OneIn("stale copy", 4)
		for _, other := range c.nodes {
			if other == n || all && !other.retired {
				c.kill(other)
			}
		}
		n.rollBack(snapshot, c.OneIn("stale copy", 3))
	})
	return true
}

// metadataReplicated reports whether every running broker has the whole metadata log.
func (c *cluster) metadataReplicated() bool {
	return !slices.ContainsFunc(c.nodes, func(n *node) bool {
		return n.serving() && !n.retired && int64(n.process.b.Quorum().Last) != int64(c.image.Version())+1
	})
}

// rollBack replaces the disk of a broker that is down.
func (n *node) rollBack(snapshot *storage.MemFS, marked bool) {
	n.c.Note("disk rolled back", int64(n.id))
	n.c.Count("disk rolled back")
	n.fs, n.rolledBack = snapshot, true
	n.fs.SetCapacity(0)
	if !marked {
		return
	}
	if err := storage.ReplaceFile(n.fs, dataDir+"/restored", nil); err != nil {
		n.c.Violate("mark node %d as restored: %v", n.id, err)
	}
}
