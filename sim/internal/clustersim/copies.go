package clustersim

import (
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

// staleCopy takes a snapshot of a running broker's disk and puts it back later, with
// or without the mark of a restore. Usually all brokers crash at that moment, so that
// the copy is a candidate in every election.
func (inj *injector) staleCopy(n *node) bool {
	c := inj.c
	if !n.serving() || n.diskFaulty || c.blackouts {
		return false
	}
	snapshot, placed := n.fs.Clone(), c.image
	c.After(c.Between("stale copy", 50*time.Millisecond, 2*time.Second), func() {
		// A rollback loses data, so the other copies must be complete.
		if c.healed || n.retired || c.unhealthy() != "" || !inj.metadataReplicated() || !inj.mayDamage(n) {
			return
		}
		all := !c.OneIn("stale copy", 4)
		for _, other := range c.nodes {
			if other == n || all && !other.retired {
				inj.kill(other)
			}
		}
		n.noteMovedSince(placed)
		n.rollBack(snapshot, c.OneIn("stale copy", 3))
	})
	return true
}

// metadataReplicated reports whether every running broker has the whole metadata log.
func (inj *injector) metadataReplicated() bool {
	return !slices.ContainsFunc(inj.c.nodes, func(n *node) bool {
		return n.serving() && !n.retired && int64(n.process.b.Quorum().Last) != int64(inj.c.image.Version())+1
	})
}

// noteMovedSince records the replicas that have changed their directory since a snapshot, by a
// move or a new disk. The snapshot has their folders in the old place, so they become orphans.
func (n *node) noteMovedSince(placed *coord.Image) {
	for id, p := range n.c.partitions {
		old := placed.Partition(id)
		if old == nil {
			continue
		}
		before, had := old.Dir(n.id)
		if after, _ := p.Dir(n.id); had && after != before {
			n.c.invariants.misplaced[replicaID{id, n.id}] = true
		}
	}
}

// rollBack replaces the disk of a broker that is down.
func (n *node) rollBack(snapshot *vfs.MemFS, marked bool) {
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

// startClone runs a second process on a copy of a broker's disk, at another address. If
// it evicts the original, that gives up, which is a violation.
func (inj *injector) startClone(n *node) bool {
	if !n.process.undisturbed() || !n.registered() {
		return false
	}
	inj.c.Note("clone", int64(n.id))
	clone := &node{c: inj.c, id: n.id, rate: n.rate, skew: n.skew, fs: n.fs.Clone(), original: n.process}
	clone.start()
	return true
}

func (p *process) undisturbed() bool {
	return !p.dead && p.serving() && !p.paused && !p.diskFaulty && !p.retired && p.c.image.Broker(p.id).Active()
}

// endsAsClone reports whether the process is a clone that has been refused, or that
// could now rightly replace its original. It then ends it.
func (p *process) endsAsClone() bool {
	if p.original == nil || p.failure == nil && p.original.undisturbed() && !p.c.healed {
		return false
	}
	if p.failure != nil {
		p.c.Count("clone refused")
	}
	p.end()
	return true
}
