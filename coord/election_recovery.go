package coord

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/wire"
)

// longestLog returns the winner of a last-known or unclean election, once every
// replica that must be heard has reported.
func (x *transition) longestLog() (replicaEnd, bool) {
	if !x.comparesLogs() {
		return replicaEnd{}, false
	}
	if len(x.Replicas) == 1 {
		return replicaEnd{node: x.Replicas[0], end: -1}, x.healthy(x.Replicas[0])
	}
	best, ok := x.longestOf(x.Replicas, x.d.broker)
	_, lastKnown := x.longestOf(x.LastKnown, x.d.broker)
	silent := slices.ContainsFunc(x.Replicas, func(n wire.NodeID) bool { return x.awaits(n, x.d.broker(n)) })
	return best, ok && !silent && (lastKnown || x.unclean)
}

// longestOf returns the best report of those nodes that are healthy.
func (p *Partition) longestOf(nodes []wire.NodeID, broker func(wire.NodeID) *Broker) (replicaEnd, bool) {
	ends := filter(p.ends, func(e replicaEnd) bool {
		return e.end >= 0 && slices.Contains(nodes, e.node) && p.healthyOn(broker(e.node))
	})
	if len(ends) == 0 {
		return replicaEnd{epoch: wire.NoEpoch}, false
	}
	return slices.MaxFunc(ends, func(a, b replicaEnd) int {
		return cmp.Or(cmp.Compare(a.epoch, b.epoch), cmp.Compare(a.end, b.end),
			cmp.Compare(slices.Index(p.Replicas, b.node), slices.Index(p.Replicas, a.node)))
	}), true
}

// awaits reports whether the pending election waits for node, whose broker is b.
// Every healthy replica must report. Unless the election is unclean, a last-known
// replica must also have a readable log, or be back without its disk.
func (p *Partition) awaits(node wire.NodeID, b *Broker) bool {
	required := !p.unclean && slices.Contains(p.LastKnown, node)
	if p.healthyOn(b) {
		return p.AwaitsLogEnd(node) || required && p.LacksLogEnd(node)
	}
	dir, _ := p.Dir(node)
	return required && (!b.Active() || b.dir(dir) != nil)
}

// lossOffset returns the first offset at which winner may lack a committed record.
// Where it is longer than every last-known replica, it may hold a tail that a
// later leader had replaced. After voidOffers has raised the leader epoch, the result may be lower than need be.
func (x *transition) lossOffset(winner replicaEnd) wire.Offset {
	offset := winner.end
	current := winner.epoch == x.LeaderEpoch || x.d.image.BeyondBaseline(x.id, winner.epoch)
	if known, ok := x.longestOf(x.d.image.trusted(x.id, &x.Partition), x.d.broker); ok && !x.unclean && !current {
		offset = min(offset, known.end)
	}
	if x.LossEpoch > max(winner.epoch, 0) && x.LossOffset >= 0 {
		offset = min(offset, x.LossOffset) // it has no record from after the previous loss, which this one must not hide
	}
	return offset
}

// trusted returns the replicas of p whose logs agree with the committed records.
func (i *Image) trusted(id wire.PartitionID, p *Partition) []wire.NodeID {
	if b, ok := i.baseline(id); ok { // a recovery of the quorum has made every survivor last-known
		return b.inSync
	}
	return p.LastKnown
}

// ElectionBaseline returns the end of the log that node's replica must contain to
// win the pending election. If ok is false, node must not report yet.
//
// The log of a last-known replica agrees with the committed records as far as it
// goes. Any other replica may end in a newer epoch that was abandoned, while older
// records were committed in its place. So it reports after the last-known replicas,
// and if it diverges from the longest of them, only the part before that.
func (i *Image) ElectionBaseline(id wire.PartitionID, node wire.NodeID) (lastEpoch wire.Epoch, end wire.Offset, ok bool) {
	p := i.Partition(id)
	if p == nil {
		return wire.NoEpoch, 0, false
	}
	trusted := i.trusted(id, p)
	if slices.Contains(trusted, node) {
		return wire.NoEpoch, 0, true
	}
	known, _ := p.longestOf(trusted, i.Broker)
	return known.epoch, known.end, !slices.ContainsFunc(trusted, func(n wire.NodeID) bool { return p.awaits(n, i.Broker(n)) })
}
