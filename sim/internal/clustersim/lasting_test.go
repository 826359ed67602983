package clustersim

import (
	"flag"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var lastingSeeds = flag.Int("lasting-seeds", 1, "seeds for each lasting fault")

func TestLastingFaults(t *testing.T) {
	testenv.Medium(t)
	for i, fault := range lastingFaults {
		if testenv.Quick() && *lastingSeeds == 1 && i%6 != 3 {
			continue
		}
		var stalls []time.Duration
		for n := range *lastingSeeds {
			c := newCluster(uint64(1000*i+n), nil)
			if r := c.play(func() { stalls = append(stalls, c.runLasting(3, 3, fault)) }); r.Violation != "" {
				t.Fatalf("%s, seed %d: %s", fault.name, r.Seed, r.Last)
			}
		}
		slices.Sort(stalls)
		t.Logf("%s: longest stall %.1f s, median of the runs %.1f s", fault.name, slices.Max(stalls).Seconds(), stalls[len(stalls)/2].Seconds())
	}
}

// A voter that cannot dial still hears the controller, but gets no entries.
func TestObserversLeaveAStaleVoter(t *testing.T) {
	for voter := range wire.NodeID(3) {
		c := newCluster(1, nil)
		r := c.play(func() {
			c.found(5, 3)
			c.net.blocks = func(d dial) bool { return d.from == voter+1 }
			defer c.faults.endLasting()
			c.Run(c.Now.Mono + reactionTime)
			for range 2 {
				c.await("a topic", func(done func()) { c.createTopic(c.newID().String(), 1, nil, func(wire.TopicID) { done() }) })
			}
			version := c.image.Version()
			scenario{cluster: c}.within(reactionTime, "the observers have the topics", func() bool {
				return min(c.node(4).process.b.Image().Version(), c.node(5).process.b.Image().Version()) >= version
			})
		})
		if r.Violation != "" {
			t.Fatalf("voter %d: %s", voter+1, r.Last)
		}
	}
}

// Such a broker refuses each change only after its dial has timed out.
func TestChangesAvoidABrokerThatCannotDial(t *testing.T) {
	quiet(t, nil, func(s scenario) {
		s.lasting = true
		s.net.blocks = func(d dial) bool { return d.from == 1 }
		defer s.faults.endLasting()
		s.pass(reactionTime)
		for range 30 {
			created := false
			s.createTopic(s.newID().String(), 1, nil, func(wire.TopicID) { created = true })
			s.within(dialTimeout*3/2, "a topic after at most one refusal", func() bool { return created })
		}
	})
}

// The controller fences a broker that cannot dial it, and then hands over. If the fenced broker
// leads a new partition by the time the next controller picks an end, the old controller is demoted.
func TestTheSparedEndOfABrokenLinkLeadsAgain(t *testing.T) {
	testenv.Medium(t)
	c := newCluster(1, nil)
	r := c.play(func() {
		w := &canaries{c: c, source: c}
		c.lasting, c.workloads = true, []workload{w}
		c.found(3, 3)
		c.settle(healTime, func() string { return w.waiting(0) })
		controller := wire.NodeID(c.node(1).process.b.Quorum().Leader.ID)
		spared, began := controller%3+1, c.Now.Mono
		c.net.blocks = func(d dial) bool { return d.from == spared && d.to == controller }
		defer c.faults.endLasting()
		c.losses.disturb(spared, 2*flapTime+maxStall)
		c.losses.disturb(controller, 2*flapTime+maxStall)
		s := scenario{cluster: c}
		s.within(reactionTime, "the broker is fenced", func() bool { return c.image.Broker(spared).Fenced })
		s.within(reactionTime, "the broker is back", func() bool { return !c.image.Broker(spared).Fenced })
		c.createTopic("new", 3, nil, func(wire.TopicID) {})
		c.settle(healTime, func() string { return w.waiting(began + maxStall) })
		if len(c.dueReturns(began)) == 0 {
			c.Violate("no partition is due to return to node %d", spared)
		}
		c.expectLeadersToRest(began, func() { w.waiting(0) })
	})
	if err := r.Err(); err != nil {
		t.Fatal(err)
	}
}
