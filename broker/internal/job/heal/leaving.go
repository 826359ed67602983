package heal

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// leaving returns the brokers that are being decommissioned.
func leaving(image *coord.Image) []*coord.Broker {
	return slices.DeleteFunc(image.Brokers(), func(b *coord.Broker) bool { return !b.Leaving })
}

// planDecommission returns a round for a broker that has just begun to leave, or nil. Package coord
// moves whatever such rounds have left after node.EvacuationDelay, so they report no findings.
func planDecommission(image *coord.Image, hosts []*coord.Broker, since uptimes, now time.Duration) *plan {
	for _, b := range leaving(image) {
		if now-since[b] >= node.EvacuationDelay {
			continue
		}
		if p := newPlan(image, b.Node, hosts); len(p.wanted) > 0 {
			return p
		}
	}
	return nil
}

func (p *plan) decommissioning() bool { return !p.spreading() && p.image.Broker(p.gone).Leaving }

// inBestRacks deletes the hosts whose rack is worse for another replica of t than that of some
// broker. Unlike healing, a decommission gives up no rack because its brokers are slow or nearly full.
func (p *plan) inBestRacks(hosts []*coord.Broker, t *coord.Topic, staying []wire.NodeID) []*coord.Broker {
	racks, fewest := p.rackUse(staying, t.Config.LeaderRack), len(staying)
	for _, b := range p.image.Brokers() {
		if !b.Leaving && t.Allows(b) && !slices.Contains(staying, b.Node) {
			fewest = min(fewest, racks[b.Rack])
		}
	}
	return slices.DeleteFunc(hosts, func(b *coord.Broker) bool { return racks[b.Rack] > fewest })
}
