package vfs

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
)

// These calls let a test look inside a MemFS. They are no operations: they pass no hook and meet
// no fault. They take no lock either, so the disk must be still.

// A Node is a file or a directory of a MemFS.
type Node struct{ n *memNode }

// A Change is an effect on a Node that a power cut could lose.
type Change struct {
	Number        uint64 // see MemFS.Changes
	Name, Removed string // the names that it adds to a directory and takes from it, if any
	Node          Node   // under Name
}

// Inspect returns the node at a path, if there is one.
func (m *MemFS) Inspect(name string) (_ Node, found bool) {
	n, err := m.find(name)
	return Node{n}, err == nil
}

// Size returns the length of a file, as reads see it.
func (n Node) Size() int64 { return n.n.seen.size }

// Allocated returns the bytes that Allocate has taken for a file.
func (n Node) Allocated() int64 { return n.n.alloc * PageSize }

// Handles returns how often a file is open.
func (n Node) Handles() int { return n.n.handles }

// Children returns the entries of a directory, as ReadDir sees them.
func (n Node) Children() map[string]Node { return nodesOf(n.n.names) }

// DurableChildren returns the entries of a directory as of its last sync.
func (n Node) DurableChildren() map[string]Node { return nodesOf(n.n.diskNames) }

func nodesOf(names map[string]*memNode) map[string]Node {
	nodes := make(map[string]Node, len(names))
	for name, n := range names {
		nodes[name] = Node{n}
	}
	return nodes
}

// Unsynced returns the node's changes since its last sync, oldest first.
func (n Node) Unsynced() (changes []Change) {
	for _, e := range n.n.pending {
		changes = append(changes, Change{e.seq, e.name, e.unset, Node{e.node}})
	}
	return changes
}

// Changes returns the number of the latest change of any node.
func (m *MemFS) Changes() uint64 { return m.effects }

// Usage returns the bytes in use, and the limit of SetCapacity.
func (m *MemFS) Usage() (used, capacity int64) { return m.used * PageSize, m.capacity * PageSize }

// Armed returns how many faults of Fail are still to come.
func (m *MemFS) Armed() int { return len(m.faults.armed) }

var checksumSeed = maphash.MakeSeed()

// Checksum is equal, within one process, for disks with the same names and contents.
func (m *MemFS) Checksum() uint64 {
	var h maphash.Hash
	h.SetSeed(checksumSeed)
	var visit func(name string, n *memNode)
	visit = func(name string, n *memNode) {
		fmt.Fprintln(&h, name, n.isDir, n.seen.size, len(n.names))
		for i, page := range n.seen.pages {
			if page = bytes.TrimRight(page, "\x00"); len(page) > 0 {
				fmt.Fprintln(&h, i)
				h.Write(page)
			}
		}
		for _, name := range slices.Sorted(maps.Keys(n.names)) {
			visit(name, n.names[name])
		}
	}
	visit("", m.root)
	return h.Sum64()
}
