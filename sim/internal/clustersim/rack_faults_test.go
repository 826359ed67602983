package clustersim

import (
	"flag"
	"io"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

var (
	rackSeeds = flag.Uint64("rack-seeds", 0, "how many seeds TestRackSeeds runs; a single one is traced")
	rackSeed  = flag.Uint64("rack-seed", 0, "the first of them")
)

func TestRackSeeds(t *testing.T) {
	var trace io.Writer
	switch *rackSeeds {
	case 0:
		t.Skip("needs -rack-seeds")
	case 1:
		trace = os.Stderr
	}
	for n := range *rackSeeds {
		if r := runRacks(*rackSeed+n, trace); r.Violation != "" {
			t.Errorf("seed %d: %s", r.Seed, r.Violation)
		}
	}
}

func runSiteCut(seed uint64, trace io.Writer) world.Report {
	return newCluster(seed, trace).playRacks("aabbw", rackScripts[0], false)
}

func runSiteLoss(seed uint64, trace io.Writer) world.Report {
	return newCluster(seed, trace).playRacks("aabbw", rackScripts[1], false)
}

// runHastyLowering loses the side that won a cut, and lowers min.insync.racks at once.
func runHastyLowering(seed uint64, trace io.Writer) world.Report {
	return newCluster(seed, trace).playRacks("aabbw", rackScript{"hasty lowering", true, func(r rackRun) {
		r.cut(r.site('a'), r.site('b'))
		r.pass(12*time.Second, 13*time.Second)
		leader := r.image.TopicByID(r.canaries.topic).States[0].Leader
		for _, n := range r.site(r.layout[leader-1]) {
			n.crash(true)
		}
		r.goOn()
	}}, false)
}

func TestHastyLowering(t *testing.T) { runDisasters(t, *disasterSeeds/3, runHastyLowering) }

// runRackReturn lets healing replace a rack's only broker, which then comes back.
func runRackReturn(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	c.configure = append(c.configure, func(config *broker.Config, _ *broker.Env) { config.HealAfter = 2 * time.Second })
	return c.playRacks("aabc", rackScript{name: "rack returns", play: func(r rackRun) {
		s, gone, byHand := scenario{cluster: c}, c.node(4), []wire.NodeID{1, 2, 3}
		r.request(&wire.CreateTopicRequest{Request: c.newID(), Name: "manual", Partitions: 1, Placement: [][]wire.NodeID{byHand}})
		s.pass(time.Second)
		had := c.image.Load(gone.id).Replicas
		gone.crash(false)
		s.within(maxStall, "node 4 is replaced", func() bool {
			return had > 0 && c.image.Load(gone.id).Replicas == 0 && stretching{r}.unsettled() != ""
		})
		gone.start()
		s.within(time.Minute, "node 4 has its vote and replicas again", func() bool {
			return c.image.Load(gone.id).Replicas >= had && stretching{r}.unsettled() == ""
		})
		if got := c.image.Topic("manual").States[0].Assigned(); !slices.Equal(got, byHand) {
			c.Violate("replicas that were placed on %v have moved to %v", byHand, got)
		}
	}}, false)
}

func TestSiteCut(t *testing.T)    { runDisasters(t, *disasterSeeds/3, runSiteCut) }
func TestSiteLoss(t *testing.T)   { runDisasters(t, *disasterSeeds/3, runSiteLoss) }
func TestRackReturn(t *testing.T) { runDisasters(t, *disasterSeeds/3, runRackReturn) }
