package coord

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A snapshot of a running broker's disk, put back later, looks like a crash. So after
// an unclean stop an eligible replica is unverified: it is elected only once the running
// replicas have offered their logs, and none of them has more.

// A LogRange describes a replica's log.
type LogRange struct {
	LastEpoch  wire.Epoch  // of the last batch, or wire.NoEpoch
	Start, End wire.Offset // End is -1 if the replica does not stand for election
}

func (a LogRange) compare(b LogRange) int {
	return cmp.Or(cmp.Compare(a.LastEpoch, b.LastEpoch), cmp.Compare(a.End, b.End), cmp.Compare(a.Start, b.Start))
}

func codeLogRange(c *codec, r *LogRange) {
	codeInt(c, &r.LastEpoch)
	codeInt(c, &r.Start)
	codeInt(c, &r.End)
}

type offer struct {
	node wire.NodeID
	LogRange
}

// AwaitsOffer reports whether an election waits for node to submit OfferLogs.
func (p *Partition) AwaitsOffer(node wire.NodeID) bool {
	return p.comparesOffers() && p.HasReplica(node) && !slices.ContainsFunc(p.offers, func(o offer) bool { return o.node == node })
}

func (p *Partition) comparesOffers() bool {
	return p.Leader == wire.NoNode && !p.comparesLogs() && len(p.unverified) > 0
}

// LeaderUnverified reports whether the leader may be a stale copy, and has been unable to commit since its election.
func (p *Partition) LeaderUnverified() bool { return slices.Contains(p.unverified, p.Leader) }

// voidOffers starts the comparison over when a broker drops out of it. The others have made their
// offers at once because it took part, and must now give the absent replicas time.
// The new leader epoch also voids the offers that are still on their way.
func (x *transition) voidOffers() {
	left := func(n wire.NodeID) bool { return x.healthyOn(x.d.image.Broker(n)) && !x.healthy(n) }
	if !slices.ContainsFunc(x.Replicas, left) {
		return
	}
	x.offers = nil
	if x.old.comparesOffers() {
		x.LeaderEpoch = max(x.LeaderEpoch, x.old.LeaderEpoch+1)
	}
}

// bestOffer returns the longest log that the nodes have offered, and all that have it.
func (p *Partition) bestOffer(nodes []wire.NodeID) (best LogRange, by []wire.NodeID) {
	best = LogRange{LastEpoch: wire.NoEpoch, End: -1}
	for _, o := range p.offers {
		switch order := o.compare(best); {
		case o.End < 0 || !slices.Contains(nodes, o.node):
		case order > 0:
			best, by = o.LogRange, []wire.NodeID{o.node}
		case order == 0:
			by = append(by, o.node)
		}
	}
	return best, by
}

// EligibleOffer returns the longest log of p's running eligible replicas, and how many
// of them could open their logs, but at least one. The count is 0 until all have made their offers.
func (i *Image) EligibleOffer(p *Partition) (longest LogRange, count int) {
	running := filter(p.ELR, func(n wire.NodeID) bool { return p.healthyOn(i.Broker(n)) })
	if slices.ContainsFunc(running, p.AwaitsOffer) {
		return longest, 0
	}
	longest, _ = p.bestOffer(running)
	readable := filter(p.offers, func(o offer) bool { return o.End >= 0 && slices.Contains(running, o.node) })
	return longest, min(max(len(readable), 1), len(running))
}

// electable returns the replicas that may lead when the ISR is empty.
func (x *transition) electable() []wire.NodeID {
	eligible, running := filter(x.ELR, x.healthy), filter(x.Replicas, x.healthy)
	if verified := without(eligible, x.unverified...); len(verified) > 0 || len(eligible) == 0 {
		return verified
	}
	if slices.ContainsFunc(running, x.AwaitsOffer) {
		return nil
	}
	longest, holders := x.bestOffer(eligible)
	if other, others := x.bestOffer(running); other.compare(longest) > 0 {
		return others
	}
	if len(holders) == 0 {
		return eligible // no log can be opened
	}
	return holders
}

// OfferLogs answers the elections that wait for the sender; see Partition.AwaitsOffer.
// A replica outside the ELR may stand only if its log contains Image.EligibleOffer.
type OfferLogs struct {
	Node   wire.NodeID
	Epoch  int64 // broker epoch
	Offers []LogOffer
}

// A LogOffer is one replica's part of OfferLogs.
type LogOffer struct {
	ID          wire.PartitionID
	LeaderEpoch wire.Epoch // of the partition in the sender's image
	Log         LogRange
}

// lateEnd is the log end of a LateOffer.
const lateEnd = -2

// LateOffer is the offer of a replica that has missed the election of an unverified leader, and has
// more records. It repeats that election, but is no candidacy in it.
func LateOffer(id wire.PartitionID, leaderEpoch wire.Epoch) LogOffer {
	return LogOffer{id, leaderEpoch, LogRange{LastEpoch: wire.NoEpoch, End: lateEnd}}
}

func (c OfferLogs) decide(d *decision) error {
	if _, err := d.incarnation(c.Node, c.Epoch); err != nil {
		return err
	}
	id := func(o LogOffer) wire.PartitionID { return o.ID }
	return eachListed(d, c.Offers, id, func(x *transition, o LogOffer) error {
		switch {
		case o.LeaderEpoch != x.LeaderEpoch:
		case o.Log.End == lateEnd:
			if x.LeaderUnverified() && x.healthy(c.Node) {
				x.repeatElection()
			}
		case x.AwaitsOffer(c.Node):
			x.offers = append(slices.Clip(x.offers), offer{c.Node, o.Log})
		}
		return nil
	})
}

// DisputeLeaders says that the sender has committed records that its leaders lack, as
// when a stale copy was elected in its absence. Each such leader epoch ends. If other
// records may have been committed at those offsets, the partition reports a loss.
type DisputeLeaders struct {
	Node     wire.NodeID
	Epoch    int64 // broker epoch
	Disputes []Dispute
}

// A Dispute is one replica's part of DisputeLeaders.
type Dispute struct {
	ID          wire.PartitionID
	LeaderEpoch wire.Epoch
	Offset      wire.Offset // the first that the leader lacks
	Diverged    bool        // an election has shown that the replica cannot replace the leader
}

func (c DisputeLeaders) decide(d *decision) error {
	if _, err := d.incarnation(c.Node, c.Epoch); err != nil {
		return err
	}
	id := func(s Dispute) wire.PartitionID { return s.ID }
	return eachListed(d, c.Disputes, id, func(x *transition, s Dispute) error {
		eligible := x.InSync(c.Node) || slices.Contains(x.ELR, c.Node)
		switch {
		case x.Leader == wire.NoNode || x.LeaderEpoch != s.LeaderEpoch || !x.healthy(c.Node):
		case eligible, s.Diverged && x.LeaderUnverified():
			x.leave(x.Leader, false) // it has committed nothing
		case s.Diverged:
			x.lead(x.Leader)
			x.LossEpoch, x.LossOffset = x.LeaderEpoch, s.Offset
		default:
			x.repeatElection()
		}
		return nil
	})
}

// repeatElection ends the leader epoch, and has the logs compared.
func (x *transition) repeatElection() {
	x.setISR(nil)
	x.unverified = x.ELR
}
