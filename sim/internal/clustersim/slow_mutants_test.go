//go:build mutants

package clustersim

import (
	"io"
	"slices"
	"testing"

	"github.com/teralog/teralog/sim/internal/world"
)

func TestSlowBrokerMutants(t *testing.T) {
	f := func(name string, role slowRole, mutants ...string) {
		k := slowCases[slices.IndexFunc(slowCases, func(k slowCase) bool { return k.name == name })]
		findMutants(t, mutants, func(seed uint64, trace io.Writer) world.Report { return newCluster(seed, trace).playSlow(k, role, 3) })
	}

	f("slow flushes", asController, "slow follower kept", "slow controller stays")
	f("narrow link with fair queueing", loneLeader, "slow leader overlooked")
	f("acks from the leader", loneLeader, "slow leader deposed")
	f("needed for its rack", loneFollower, "demotion below the minimum")
	f("hung disk", asController, "hung disk kept")
	f("distant site", loneFollower, "distance taken for delay")
	f("burst", loneFollower, "burst taken for slowness")
	f("all disks slow", loneLeader, "delays not compared")
	f("all links narrow", loneLeader, "busy broker taken for slow")
}
