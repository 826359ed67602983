package coord

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// When two racks lose their link but both reach the controller, all leaders must end up in one of
// them, because any leader may need any coordinator. A partition that has committed in one rack
// alone can no longer cross over. So none may begin to until failure detection has chosen a side,
// and that choice then stays with the rack that has the records.

// ReportSuspects replaces the brokers with a fault on which failure detection has yet to decide.
// It keeps the slice.
func (c *Coord) ReportSuspects(nodes []wire.NodeID) {
	c.remote.mu.Lock()
	defer c.remote.mu.Unlock()
	c.remote.suspects = nodes
}

func (c *Coord) reportedSuspects() []wire.NodeID {
	c.remote.mu.Lock()
	defer c.remote.mu.Unlock()
	return c.remote.suspects
}

// HasTwoSides reports whether partition p of t is laid out for two sites: it is in two racks, each of
// which has min.insync.replicas of it. A pair of replicas counts only in a cluster with a witness.
func (i *Image) HasTwoSides(t *Topic, p *Partition) bool {
	if len(p.Replicas) < 2*int(t.Config.MinISR) || !i.Spans(p.Replicas, 2) || i.Spans(p.Replicas, 3) {
		return false
	}
	first := i.inRack(p.Replicas, i.Rack(p.Replicas[0]))
	return min(first, len(p.Replicas)-first) >= int(t.Config.MinISR) && (len(p.Replicas) > 2 || i.hasWitness())
}

// SoleRacks returns the racks in which some partition with two sides has all its electable replicas.
func (i *Image) SoleRacks() (racks []string) {
	for t := range i.AllTopics() {
		for _, p := range t.States {
			electable := with(p.ISR, p.ELR...)
			if len(electable) == 0 || i.Spans(electable, 2) || !i.HasTwoSides(t, p) {
				continue
			}
			if rack := i.Rack(electable[0]); !slices.Contains(racks, rack) {
				racks = append(racks, rack)
			}
		}
	}
	return racks
}

// suspect returns an electable replica that is among the suspects and not yet fenced, or NoNode.
func (x *transition) suspect(suspects []wire.NodeID) wire.NodeID {
	for _, node := range with(x.old.ISR, x.old.ELR...) {
		if slices.Contains(suspects, node) && x.alive(node) {
			return node
		}
	}
	return wire.NoNode
}

// picksSideEarly reports whether the proposed isr would commit in one rack, and end the eligibility
// of the other, before the verdict. The leader proposes it again.
func (x *transition) picksSideEarly(isr []wire.NodeID) bool {
	image, electable := x.d.image, with(x.ISR, x.ELR...)
	return x.suspect(x.d.suspects) != wire.NoNode && image.Spans(electable, 2) && !image.Spans(isr, 2) &&
		x.canCommit(isr) && image.HasTwoSides(x.t, &x.Partition) && !mem.Mutant("leaders pick their own side")
}

// checkLowering returns BUSY if a lower min.insync.racks could cost a replica its eligibility before the verdict.
// The ISR may be on the side that loses, or in a rack that is dead but not yet fenced.
func (x *transition) checkLowering() error {
	if mem.Mutant("racks lowered before the verdict") {
		return nil
	}
	if x.d.unconfirmed {
		return errUnconfirmed
	}
	emptiesELR := len(x.old.ELR) > 0 && (len(x.ELR) == 0 || x.canCommit(x.ISR))
	shrinksISR := slices.ContainsFunc(x.ISR, func(n wire.NodeID) bool { return x.d.excludes(x.t, &x.Partition, n) })
	node := x.suspect(x.d.unheard)
	if node == wire.NoNode && (emptiesELR || shrinksISR) {
		node = x.suspect(x.d.suspects)
	}
	if node == wire.NoNode {
		return nil
	}
	why := fmt.Sprintf("min.insync.racks cannot be lowered until the controller has decided on a fault of node %d "+
		"or its links, which takes a few seconds", node)
	return &wire.Error{Code: wire.CodeBusy, Message: why, RetryAfter: 250 * time.Millisecond}
}

// RemoteReplicas returns p's replicas outside a rack, if the partition is stretched over sites and
// one of them could be elected. A site that hears neither them nor the controller may have been replaced.
func (i *Image) RemoteReplicas(t *Topic, p *Partition, rack string) []wire.NodeID {
	remote := func(n wire.NodeID) bool { return i.Rack(n) != rack }
	if t.MinRacks(p) <= 1 && !i.HasTwoSides(t, p) || !slices.ContainsFunc(with(p.ISR, p.ELR...), remote) {
		return nil
	}
	return filter(p.Replicas, remote)
}
