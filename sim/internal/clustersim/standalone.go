package clustersim

import (
	"io"
	"time"

	"github.com/teralog/teralog/sim/internal/world"
)

// standaloneFaults strike more often than a cluster's, since recovery needs no election.
var standaloneFaults = []fault{
	{"kill", 2, 500 * time.Millisecond, (*injector).kill},
	{"power cut", 2, 500 * time.Millisecond, (*injector).cutPower},
	{"file system shutdown", 4, time.Second, (*injector).loseCache},
	{"armed crash", 2, 300 * time.Millisecond, (*injector).armCrash},
	{"crash during start", 2, 500 * time.Millisecond, (*injector).armStartCrash},
	{"failed fsync", 4, time.Second, (*injector).failSync},
	{"full disk", 4, time.Second, (*injector).fillDisk},
	{"slow disk", 2, 400 * time.Millisecond, (*injector).stallDisk},
	{"long flushes", 2, 300 * time.Millisecond, (*injector).prolongFlushes},
	{"long merged flush", 1, 300 * time.Millisecond, (*injector).prolongMerged},
	{"SIGTERM", 2, 800 * time.Millisecond, (*injector).terminate},
	{"connection reset", 2, 30 * time.Millisecond, (*injector).resetConn},
	{"clock jump", 4, time.Second, (*injector).jumpClock},
	{"stray folder", 4, time.Second, (*injector).plantStray},
}

// RunOne runs one seed with a single broker that has no peer listener. No replica can
// cover for its disk, so the run also checks what each flush mode promises.
func RunOne(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	c.durability, c.blackouts = newDurability(c), true
	return c.play(func() {
		c.chooseWorkloads(func(k workloadKind) bool { return k.name != "growth" && k.name != "mirroring" })
		c.writePath.choose(c)
		c.durability.crashAtStart = c.OneIn("plan first start", 4)
		c.found(1, 1)
		c.faults.scheduleFaults()
		c.Run(c.Now.Mono + 4*time.Second)
	})
}

func (c *cluster) standalone() bool { return c.durability != nil }

func (inj *injector) armStartCrash(*node) bool {
	inj.c.durability.crashAtStart = true
	return true
}
