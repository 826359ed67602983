package clustersim

import (
	"io"
	"time"

	"github.com/teralog/teralog/sim/internal/world"
)

// standaloneFaults strike more often than a cluster's, since recovery needs no election.
var standaloneFaults = []fault{
	{"kill", 2, 500 * time.Millisecond, (*cluster).kill},
	{"power cut", 2, 500 * time.Millisecond, (*cluster).cutPower},
	{"armed crash", 2, 300 * time.Millisecond, (*cluster).armCrash},
	{"crash during start", 2, 500 * time.Millisecond, (*cluster).armStartCrash},
	{"failed fsync", 4, time.Second, (*cluster).failSync},
	{"full disk", 4, time.Second, (*cluster).fillDisk},
	{"slow disk", 2, 400 * time.Millisecond, (*cluster).stallDisk},
	{"SIGTERM", 2, 800 * time.Millisecond, (*cluster).terminate},
	{"connection reset", 2, 30 * time.Millisecond, (*cluster).resetConn},
	{"clock jump", 4, time.Second, (*cluster).jumpClock},
	{"stray folder", 4, time.Second, (*cluster).plantStray},
}

// RunOne runs one seed with a single broker that has no peer listener. No replica can
// cover for its disk, so the run also checks what each flush mode promises.
func RunOne(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	c.durability, c.blackouts = newDurability(c), true
	return c.play(func() {
		c.chooseWorkloads(func(k workloadKind) bool { return k.name != "growth" && k.name != "mirroring" })
		c.durability.crashAtStart = c.OneIn("plan first start", 4)
		c.found(1, 1)
		c.scheduleFaults()
		c.Run(c.Now.Mono + 4*time.Second)
	})
}

func (c *cluster) standalone() bool { return c.durability != nil }

func (c *cluster) armStartCrash(*node) bool {
	c.durability.crashAtStart = true
	return true
}
