package node

import (
	"fmt"
	"os"

	"github.com/teralog/teralog/storage"
)

// A FileLimit is how many descriptors the process may have; 0 means no limit.
//
// Clients and new replicas must not take each other's descriptors, nor those that open
// replicas need for their next segment, directory syncs and checkpoints. So a node hosts
// at most half as many replicas as it has descriptors, accepts no client when a quarter
// (at most 4,096) is left, and opens no replica when an eighth is left.
type FileLimit int

// otherFiles allows for listeners, the console, peer connections and the Go runtime.
const otherFiles = 384

// maxReplicas returns how many replicas the node may host; 0: any number.
func (l FileLimit) maxReplicas() int { return int(l / 2) }

// MaxClientFile returns the highest descriptor that a client connection may have; 0: any.
func (l FileLimit) MaxClientFile() int { return int(l - min(l/4, 4096)) }

// segmentFiles returns how many older segments each directory may keep open; 0: the
// default. Each takes up to three descriptors.
func (l FileLimit) segmentFiles(dirs int) int {
	if l == 0 {
		return 0
	}
	return min(512, max(4, int(l)/dirs/16))
}

// checkOpen returns an error if too few descriptors are left to open another replica.
func (l FileLimit) checkOpen() error {
	if l == 0 {
		return nil
	}
	f, err := os.Open(os.DevNull) // gets the lowest number that is free
	if err != nil {
		return err
	}
	defer f.Close()
	if f.Fd() >= uintptr(l-min(l/8, 2048)) {
		return fmt.Errorf("too few descriptors are left of %d; raise LimitNOFILE or ulimit -n and start again", l)
	}
	return nil
}

// CheckFileLimit logs a warning if the current replicas and maxConnections clients
// could exhaust the limit.
func (n *Node) CheckFileLimit(maxConnections int) {
	replicas := 0
	for t := range n.Image().AllTopics() {
		for _, p := range t.States {
			if p.HasReplica(n.config.ID) {
				replicas++
			}
		}
	}
	need := storage.Descriptors(len(n.dirs.Open()), replicas) + maxConnections + otherFiles
	if limit := int(n.config.MaxFiles); limit > 0 && limit < need {
		n.env.Log.Warn("the open file limit is too low: clients and partitions may be refused; raise LimitNOFILE or ulimit -n, or lower max-connections",
			"limit", limit, "need", need, "max-connections", maxConnections)
	}
}
