package coord

import (
	"slices"

	"github.com/teralog/teralog/internal/base/cow"
	"github.com/teralog/teralog/wire"
)

// twoSiteReplication is the default replication factor on two sites. With three replicas, the
// restart of one broker would stop commits, and one of the sites could not go on alone.
const twoSiteReplication = 4

func (i *Image) hasWitness() bool {
	for b := range cow.Values(i.brokers) {
		if b.Witness() {
			return true
		}
	}
	return false
}

// needsRacks reports whether t's replicas are spread over racks even while a rack is down. That
// includes a cluster with a witness that runs on one site, and will raise min.insync.racks again.
func (i *Image) needsRacks(t *Topic) bool { return t.Config.MinRacks > 1 || i.hasWitness() }

// inRack counts the nodes that are in the rack.
func (i *Image) inRack(nodes []wire.NodeID, rack string) (count int) {
	for _, node := range nodes {
		if i.Rack(node) == rack {
			count++
		}
	}
	return count
}

// crowding rises with the number of pairs of nodes that share a rack.
func (i *Image) crowding(nodes []wire.NodeID) (sum int) {
	for _, node := range nodes {
		sum += i.inRack(nodes, i.Rack(node)) - 1
	}
	return sum
}

// racks counts by rack the hosts that may hold the topic and that keep accepts.
func (p *placer) racks(keep func(*Broker) bool) map[string]int {
	racks := map[string]int{}
	for n := range p.hosts {
		if h := &p.hosts[n]; h.allowed && h.Rack != "" && keep(h.Broker) {
			racks[h.Rack]++
		}
	}
	return racks
}

// defaultReplication returns the replication factor of a topic that asks for none.
func (p *placer) defaultReplication() int {
	usual := min(max(DefaultReplication, int(p.topic.Config.MinRacks)), p.brokers())
	racks := p.racks(func(*Broker) bool { return true })
	if !p.needsRacks || len(racks) != 2 {
		return usual
	}
	for _, brokers := range racks {
		if brokers < twoSiteReplication/2 {
			return usual
		}
	}
	return twoSiteReplication
}

// pickInEmptiestRack returns a host, running or not, from the racks that have the fewest of
// replicas. It returns nil if there is none, or the topic prefers running brokers to racks.
func (p *placer) pickInEmptiestRack(replicas []wire.NodeID, racks []int) *host {
	for most := 0; p.needsRacks && most <= len(replicas); most++ {
		excluded := slices.Clone(replicas)
		for n := range p.hosts {
			if h := &p.hosts[n]; h.Rack == "" || p.d.image.inRack(replicas, h.Rack) > most {
				excluded = append(excluded, h.Node)
			}
		}
		if h, err := p.pick(excluded, racks); err == nil {
			return h
		}
	}
	return nil
}

// displaces reports whether replicas would share fewer racks if every broker were available.
func (p *placer) displaces(replicas []wire.NodeID) bool {
	image, most := p.d.image, 0
	for _, node := range replicas {
		if rack := image.Rack(node); rack != "" {
			most = max(most, image.inRack(replicas, rack))
		}
	}
	return most > 1 && slices.ContainsFunc(p.hosts, func(h host) bool {
		return h.allowed && h.Rack != "" && !slices.Contains(replicas, h.Node) && image.inRack(replicas, h.Rack)+1 < most
	})
}

// startOwnMove is startMove to replicas that the cluster chose; see Partition.Displaced.
func (x *transition) startOwnMove(target []wire.NodeID) error {
	worse := x.d.image.crowding(target) > x.d.image.crowding(x.Assigned())
	x.Displaced = (x.Displaced || worse) && x.d.placement(x.t).displaces(target)
	return x.startMove(target)
}

// ownVotersTable has an item under the empty key if the cluster may change the stored voters.
const ownVotersTable = "voters.automatic"

// VotersChosen reports whether an operator chose the voters, so that they are not to be spread
// over racks. That ends if healing has had to put more of them in one rack.
func (i *Image) VotersChosen() bool {
	_, own := i.Get(ownVotersTable, "")
	return len(i.voters) > 0 && !own
}

// noteChooser records whose choice the new voters are.
func (c SetVoters) noteChooser(d *decision) {
	worse := d.image.crowding(c.Nodes) > d.image.crowding(nodesOf(d.members.Voters))
	own := c.Automatic && (worse || !d.image.VotersChosen())
	if _, was := d.image.Get(ownVotersTable, ""); own != was {
		d.emit(itemSet{Op{Table: ownVotersTable, Delete: !own}})
	}
}
