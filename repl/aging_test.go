package repl

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func (c *cluster) producerCounts() (counts []int64) {
	for id := range wire.NodeID(3) {
		count, _ := c.nodes[id+1].set.Producers()
		counts = append(counts, count)
	}
	return counts
}

func TestFollowersForgetProducersAfterTheirLeader(t *testing.T) {
	c := newCluster(t, Settings{Log: storage.Options{ProducerRetention: 2 * time.Minute}})
	c.send(1, 0)
	c.send(2, 0)
	c.run(115_000)
	c.want("within the retention", c.producerCounts(), "[2 2 2]")
	c.run(20_000)
	c.want("just after it", c.producerCounts(), "[0 2 2]")
	c.run(30_000)
	c.want("later", c.producerCounts(), "[0 0 0]")
}

// An idle leader sends its followers nothing.
func TestIdleFollowersForgetProducers(t *testing.T) {
	f := func(what, want string, disturb func(*cluster)) {
		c := newCluster(t, Settings{Log: storage.Options{ProducerRetention: 2 * time.Minute}})
		c.send(1, 0)
		c.run(20_000)
		disturb(c)
		c.run(180_000)
		c.want("after "+what, c.producerCounts(), want)
	}
	f("an election", "[0 0 0]", func(c *cluster) { c.elect(2, 1, 3) })
	f("a restart", "[0 0 0]", func(c *cluster) {
		c.kill(3)
		c.start(3)
	})
	f("an election that left one out", "[0 0 1]", func(c *cluster) {
		c.isolate(3)
		c.elect(2, 1)
	})
}

func TestProducersBeyondTheBudgetStayForTheirRetryWindow(t *testing.T) {
	c := newCluster(t, Settings{Log: storage.Options{ProducerRetention: 24 * time.Hour}})
	c.nodes[2].set.config.MaxProducers = 1
	c.send(1, 0)
	c.send(2, 0)
	c.run(15 * 60_000)
	c.want("within the window", c.producerCounts(), "[2 2 2]")
	c.run(60_000)
	c.want("after it", c.producerCounts(), "[2 0 2]")
}

func TestIdleLogExpiresOnTime(t *testing.T) {
	c := newCluster(t, Settings{Log: storage.Options{RetentionAge: 5 * time.Minute}})
	c.write(1, wire.AcksAll, 1)
	c.run(295_000)
	c.want("log start within the retention", c.view(1).Start, 0)
	c.run(30_000)
	c.want("a follower's log start after it", c.view(2).Start, c.view(1).End)
}

func TestCrashReplaysADirectorysShare(t *testing.T) {
	for logs, want := range map[int64]bool{1: false, maxReplayBytes >> 10: true} {
		c := newCluster(t, Settings{})
		c.nodes[1].p.dir.hosted.Store(logs)
		for n := range int32(20) {
			c.send(1, 3*n)
		}
		c.run(5000)
		files, err := c.nodes[1].fs.ReadDir(fmt.Sprintf("data/topics/t/partition-%04d", testID.Partition))
		c.must(err)
		isSnapshot := func(e vfs.Entry) bool { return strings.HasSuffix(e.Name, ".producers") }
		c.want(fmt.Sprint("a producer snapshot among ", logs, " logs"), slices.ContainsFunc(files, isSnapshot), want)
	}
}
