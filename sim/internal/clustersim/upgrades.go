package clustersim

import (
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/brokerapi"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// olderLevels are those of the last releases. They have every feature that the workloads need.
var olderLevels = []coord.Level{feature.PeerMessages - 1, feature.AuditNotices - 1, feature.JournalFences - 1}

// maybeFoundOlder founds some clusters at an older level, and upgrades them while the workloads run.
func (c *cluster) maybeFoundOlder() {
	level := olderLevels[c.Rand("plan older level").IntN(len(olderLevels))]
	if !c.OneIn("plan upgrade", 6) || c.minLevel > int(level) {
		return
	}
	c.configure = append(c.configure, func(_ *broker.Config, env *broker.Env) { env.Level = level })
	c.After(c.Between("upgrade", 2*time.Second, 2*faultTime), func() {
		if c.keepsLevel {
			return
		}
		req := &wire.AlterClusterRequest{Request: c.newID(), Action: wire.ClusterUpgrade}
		c.newClient().callAny(req, new(wire.AlterClusterResponse), func(err error) {
			if err == nil {
				c.Count("level raised under load")
			}
		})
	})
}

// checkUnderstood reports a request that a broker of the cluster's level might not know.
func (p *process) checkUnderstood(api wire.API) {
	if brokerapi.LegacyAction(api) != "" && p.b.Image().Level() < feature.PeerMessages {
		p.c.Violate("node %d sent %v at feature level %d", p.id, api, p.b.Image().Level())
	}
}
