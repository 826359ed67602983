package broker_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

func (r clusterRig) awaitHealFinding(text string) {
	r.t.Helper()
	var resp wire.HealthResponse
	r.Await("health says: "+text, func() bool {
		time.Sleep(500 * time.Millisecond)
		return r.Call(2, &wire.HealthRequest{}, &resp) == nil &&
			slices.ContainsFunc(resp.Findings, func(f wire.Finding) bool { return strings.Contains(f.Cause, text) })
	})
}

func TestHealingHeedsSpaceRacksAndPools(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.place(2, r.create("a", 1, 2), 2, 3)
		r.place(2, r.create("single", 1, 1), 3)
		r.write("a", 0, 5)
		r.Kill(3)
		r.awaitHealFinding("unless it returns")
		r.awaitHealFinding("no other broker of its pool")
		r.awaitHealFinding("keeps its vote")
		r.Restart(3)
		r.Join()
		r.Join()
		for _, n := range []int{4, 5} {
			r.ok(storage.ReplaceFile(r.Disk(n), "ballast", make([]byte, 2<<20)))
			r.Disk(n).SetCapacity(8 << 20)
		}
		r.Kill(3)
		r.awaitHealFinding("no other broker has space")
		r.Restart(3)
		r.Disk(4).SetCapacity(1 << 30)
		r.Disk(5).SetCapacity(1 << 30)
		r.Stop(3)
		r.awaitHealFinding("on purpose")
		r.Restart(3)
		r.Kill(3)
		r.Await("the other rack has the replica", func() bool { return slices.Equal(r.state(2, "a").Replicas, []wire.NodeID{2, 5}) })
		r.awaitHealFinding("single/0 stays on node 3: it has no leader")
		r.expect("a", 5)
	}, func(c *broker.Config, _ *broker.Env) {
		c.HealAfter, c.Disk.Warn, c.Rack, c.Audit = 3*time.Second, 20, fmt.Sprint("rack", c.Node%2), true
		if c.Node == 1 {
			c.Pool = "other"
		}
	})
}
