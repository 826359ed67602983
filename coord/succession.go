package coord

import (
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A succession holds what bears on the choice of a partition's next leader.
type succession struct {
	// successor is empty, or holds the replica to which a planned transfer goes once the
	// leader has refused writes and the ISR has its whole log.
	successor []wire.NodeID
	// resigned holds the eligible replicas that gave up leadership because their log failed.
	resigned []wire.NodeID
	// unverified holds the eligible replicas that may be stale copies, and a leader
	// elected from them until its ISR can commit. offers are for their election.
	unverified []wire.NodeID
	offers     []offer
}

func (s *succession) equal(o *succession) bool {
	return slices.Equal(s.successor, o.successor) && slices.Equal(s.resigned, o.resigned) &&
		slices.Equal(s.unverified, o.unverified) && slices.Equal(s.offers, o.offers)
}

// The flags of an encoded partition. Below level 4 their byte is the boolean unclean.
const (
	flagUnclean = 1 << iota
	flagSuccession
	flagUnverifiedEpoch
	flagDisplaced
)

// codeSuccession codes the flags, and then the succession and UnverifiedEpoch unless they are empty.
func codeSuccession(c *codec, p *Partition) {
	flags := p.flags()
	if c.decoding() {
		flags = c.in.U8()
		p.unclean = flags&flagUnclean != 0
		p.Displaced = flags&flagDisplaced != 0
	} else {
		c.out = append(c.out, flags)
	}
	if flags&flagSuccession != 0 {
		for _, nodes := range []*[]wire.NodeID{&p.successor, &p.resigned, &p.unverified} {
			codeList(c, nodes, codeInt)
		}
		codeList(c, &p.offers, func(c *codec, o *offer) {
			codeInt(c, &o.node)
			codeLogRange(c, &o.LogRange)
		})
	}
	if flags&flagUnverifiedEpoch != 0 {
		codeInt(c, &p.UnverifiedEpoch)
	}
	c.require(flags == p.flags(), "partition flags")
}

func (p *Partition) flags() (flags byte) {
	if p.unclean {
		flags |= flagUnclean
	}
	if !p.succession.equal(&succession{}) {
		flags |= flagSuccession
	}
	if p.UnverifiedEpoch != 0 {
		flags |= flagUnverifiedEpoch
	}
	if p.Displaced {
		flags |= flagDisplaced
	}
	return flags
}

// HandingOver reports whether a planned transfer waits for the leader. The leader then
// refuses writes, and proposes an empty ISR once its in-sync followers have its whole log.
func (p *Partition) HandingOver() bool { return len(p.successor) > 0 }

// drains reports whether a planned transfer must wait for the leader, which may have
// acknowledged records that no follower has yet.
func (x *transition) drains() bool {
	working := x.Leader != wire.NoNode && x.healthy(x.Leader)
	return working && x.Leader == x.old.Leader && !mem.Mutant("handover without a drain")
}

// handOver begins a planned transfer to an in-sync replica, in place of any other. One
// to the leader itself only cancels that.
func (x *transition) handOver(to wire.NodeID) {
	switch {
	case to == x.Leader:
		x.successor = nil
	case x.drains():
		x.successor = []wire.NodeID{to}
	default:
		x.lead(to)
	}
}

// pruneSuccession drops what the other changes of a transition have made void.
func (x *transition) pruneSuccession() {
	eligible := func(n wire.NodeID) bool { return slices.Contains(x.ELR, n) }
	x.resigned = filter(x.resigned, eligible)
	x.unverified = filter(x.unverified, func(n wire.NodeID) bool {
		return eligible(n) || n == x.Leader && !x.canCommit(x.ISR)
	})
	x.successor = filter(x.successor, x.InSync)
	if x.old.HandingOver() && !x.HandingOver() {
		x.resetProgress() // a writer that was refused may wait for a new leader epoch
	}
}
