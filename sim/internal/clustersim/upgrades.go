package clustersim

import (
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

// maybeFoundOlder founds some clusters at the last release's level, and upgrades them while the workloads run.
func (c *cluster) maybeFoundOlder() {
	if !c.OneIn("plan upgrade", 6) || c.minLevel > feature.MinLevel {
		return
	}
	c.configure = append(c.configure, func(_ *broker.Config, env *broker.Env) { env.Level = feature.MinLevel })
	c.After(c.Between("upgrade", 2*time.Second, 2*faultTime), func() {
		req := &wire.AlterClusterRequest{Request: c.newID(), Action: wire.ClusterUpgrade}
		c.newClient().callAny(req, new(wire.AlterClusterResponse), func(err error) {
			if err == nil {
				c.Count("level raised under load")
			}
		})
	})
}
