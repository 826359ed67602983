package monitor

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// CheckLeaderRacks warns of the partitions that the reporting broker leads and that
// have no replica in their topic's leader rack.
func CheckLeaderRacks(r *health.Report, image *coord.Image) {
	for t := range image.AllTopics() {
		rack := t.Config.LeaderRack
		if rack == "" || t.Trashed() {
			continue
		}
		inRack := func(n wire.NodeID) bool {
			b := image.Broker(n)
			return b != nil && b.Rack == rack
		}
		for n, p := range t.States {
			if p.Leader == r.Node && !slices.ContainsFunc(p.Replicas, inRack) {
				r.Warning("leader_rack", fmt.Sprintf("%s/%d has no replica in its leader.rack %q", t.Name, n, rack), "teralog topic describe "+health.Quote(t.Name))
			}
		}
	}
}
