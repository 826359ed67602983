package clustersim

import (
	"flag"
	"io"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var (
	shareSeeds     = flag.Uint64("share-seeds", 1, "how many seeds TestShareGroups and each case of TestShareGroupCopies run")
	firstShareSeed = flag.Uint64("first-share-seed", 0, "the first of those seeds")
	shareTrace     = flag.Bool("share-trace", false, "print their traces")
)

func TestShareGroups(t *testing.T) { runShareSeeds(t, runShares) }

func TestShareGroupCopies(t *testing.T) {
	testenv.Medium(t)
	for _, how := range shareCopies {
		t.Run(string(how), func(t *testing.T) { runShareSeeds(t, how.run) })
	}
}

// A promotion without a cut may come at any time, and keeps the offsets that the copy has then.
func TestACopyIsTrimmedOnlyAfterItsOffsets(t *testing.T) {
	testenv.Medium(t)
	c := newCluster(1, nil)
	r := c.play(func() {
		source := c.newSite()
		w := newShares(source).(*shares)
		c.found(3, 3)
		source.settle(healTime, source.unhealthy)
		w.startCopied()
		w.calm = false
		c.createShareMirror(w)
		name, trims, last := wire.DeadLetterTopic("queue-strict"), 0, wire.Offset(0)
		for end := c.Now.Mono + time.Minute; trims < 4 && c.Violation == ""; c.Run(c.Now.Mono + 20*time.Millisecond) {
			if c.Now.Mono > end {
				c.Violate("the copy has followed only %d trims", trims)
			}
			topic := c.image.Topic(name)
			if topic == nil {
				continue
			}
			id := wire.PartitionID{Topic: topic.ID}
			v := c.losses.leaderOf(topic.States[0]).view(id)
			if v == nil || v.Start == last {
				continue
			}
			trims, last = trims+1, v.Start
			progress := new(wire.OffsetFetchResponse)
			scenario{cluster: c}.askShard(coord.GroupsTopic, name, &wire.OffsetFetchRequest{Group: name, Partitions: []wire.PartitionID{id}}, progress)
			if offset := progress.Offsets[0].Offset; offset < last {
				c.Violate("the dead letters begin at %d, and their progress is %d", last, offset)
			}
		}
		w.stopMembers((*shareMember).crash)
	})
	if err := r.Err(); err != nil {
		t.Fatal(err)
	}
}

func runShareSeeds(t *testing.T, run func(uint64, io.Writer) world.Report) {
	var trace io.Writer
	if *shareTrace {
		trace = t.Output()
	}
	seen := map[string]int{}
	for n := range *shareSeeds {
		r := run(*firstShareSeed+n, trace)
		if err := r.Err(); err != nil {
			t.Error(err)
		} else if n%32 == 1 && run(r.Seed, nil).Hash != r.Hash {
			t.Errorf("seed %d gives two different runs", r.Seed)
		}
		for what := range r.Seen {
			seen[what]++
		}
	}
	if seen["share record checked"] == 0 {
		t.Error("no record has reached the checks")
	}
	t.Logf("seeds by what they have met: %v", seen)
}
