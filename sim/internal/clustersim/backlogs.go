package clustersim

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

const (
	backlogLimit      = 16 << 10
	backlogPartitions = 3
)

// backlogs writes faster than two named groups commit, into a topic whose retention would keep
// almost nothing. No replica may drop what a group has not committed, the backlog must stay
// bounded, and writes and retention must resume once the groups catch up.
type backlogs struct {
	c         *cluster
	producers []*producer // by partition
	groups    []*namedGroup
}

type namedGroup struct {
	name    string
	client  *client
	offsets [backlogPartitions]wire.Offset // the highest that it has tried to commit
	paused  bool
}

func runBacklogs(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	w := &backlogs{c: c}
	for _, name := range []string{"payments", "ledger"} {
		w.groups = append(w.groups, &namedGroup{name: name, client: c.newClient(), paused: name == "ledger"})
	}
	return c.play(func() {
		c.workloads = []workload{w}
		c.found(3+2*c.Rand("backlogs").IntN(2), 3)
		c.settle(healTime, w.unsettled)
		if c.Violation != "" {
			return
		}
		w.fill()
		w.groups[1].paused = false
		c.every("backlogs", 2*time.Second, func() {
			g := w.groups[c.Rand("backlogs").IntN(len(w.groups))]
			g.paused = !g.paused
		})
		c.faults.scheduleFaults()
		c.Run(c.Now.Mono + faultTime)
	})
}

func (w *backlogs) start() {
	c := w.c
	settings := []string{"backlog.groups=payments,ledger", fmt.Sprint("backlog.bytes=", backlogLimit), "retention.bytes=1KiB", "flush=sync", "replica.lag.time=1s"}
	c.createTopic("hot", backlogPartitions, settings, func(topic wire.TopicID) {
		for n := range int32(backlogPartitions) {
			h := &history{c: c, id: wire.PartitionID{Topic: topic, Partition: n}, refused: map[batchID]bool{}}
			w.producers = append(w.producers, &producer{history: h, client: c.newClient(), number: 1})
		}
		for _, g := range w.groups {
			w.commit(g)
		}
		w.watch()
	})
}

// fill writes up to the limit while one group has never committed, and then repeats a stored batch.
func (w *backlogs) fill() {
	c := w.c
	early := &producer{history: w.producers[0].history, client: c.newClient(), number: 2}
	var stored *pending
	c.settle(healTime, func() string {
		if stored != nil && stored.acked {
			return ""
		}
		if len(early.batches) == 0 {
			early.burst()
			stored = early.batches[0]
		}
		return "the first batch is not acknowledged"
	})
	for _, p := range w.producers {
		c.every("produce", 50*time.Millisecond, p.burst)
	}
	c.Run(c.Now.Mono + 7*time.Second)
	if got := w.backlog(); got < backlogLimit*3/4 || got > backlogLimit*5/4 {
		c.Violate("without faults, a stopped group has a backlog of %d bytes; the limit is %d", got, backlogLimit)
	}
	c.await("a retry has no response", func(done func()) {
		early.produce(early.client, stored.id, stored.bytes, wire.AcksAll, func(r wire.ProduceResult) {
			if strings.Contains(r.Message, "backlog") {
				c.Violate("the retry of a stored batch was refused: %s", r.Message)
			}
			done()
		})
	})
}

// commit has g commit all that is acknowledged, now and for ever.
func (w *backlogs) commit(g *namedGroup) {
	c := w.c
	again := func(error) {
		c.After(c.Between("backlogs", 100*time.Millisecond, 600*time.Millisecond), func() { w.commit(g) })
	}
	shards := c.image.TopicByID(coord.GroupsTopic)
	if shards == nil || g.paused && !c.healed {
		again(nil)
		return
	}
	req := &wire.OffsetCommitRequest{Group: g.name}
	for n, p := range w.producers {
		g.offsets[n] = max(g.offsets[n], c.invariants.committed[p.id].end)
		req.Offsets = append(req.Offsets, wire.GroupOffset{ID: p.id, Offset: g.offsets[n], Epoch: wire.NoEpoch})
	}
	shard := wire.PartitionID{Topic: shards.ID, Partition: wire.ShardOf(g.name, len(shards.States))}
	g.client.callLeader(shard, req, new(wire.OffsetCommitResponse), again)
}

// backlog returns a lower bound of the largest backlog, from what the clients know.
func (w *backlogs) backlog() (largest int) {
	for _, g := range w.groups {
		bytes := 0
		for n, p := range w.producers {
			for _, f := range p.facts {
				if f.base >= g.offsets[n] {
					bytes += wire.HeaderSize + int(f.batch.records())*len(f.batch.value(0))
				}
			}
		}
		largest = max(largest, bytes)
	}
	return largest
}

// watch checks the invariants, now and for ever.
func (w *backlogs) watch() {
	c := w.c
	c.After(50*time.Millisecond, w.watch)
	if got := w.backlog(); got > 2*backlogLimit {
		c.Violate("a backlog of %d bytes; the limit is %d", got, backlogLimit)
	}
	for n, p := range w.producers {
		for _, node := range c.nodes {
			for _, g := range w.groups {
				if v := node.view(p.id); v != nil && v.Start > g.offsets[n] {
					c.Violate("%s starts at %d on node %d, but %s has committed at most %d", c.name(p.id), v.Start, node.id, g.name, g.offsets[n])
				}
			}
		}
	}
}

func (w *backlogs) unsettled() string {
	if len(w.producers) == 0 || slices.ContainsFunc(w.producers, func(p *producer) bool { return len(p.batches) > 0 }) {
		return "writes to the topic with a backlog have no outcome"
	}
	return ""
}

func (w *backlogs) check() {
	c := w.c
	c.settle(healTime, func() string {
		for _, p := range w.producers {
			leader := c.image.Partition(p.id).Leader
			if leader == wire.NoNode || c.node(leader).view(p.id) == nil || c.node(leader).view(p.id).Log.Bytes() > 2*4096 {
				return "retention has not resumed in " + c.name(p.id)
			}
		}
		return c.unsettled()
	})
	for _, p := range w.producers {
		if c.Violation == "" {
			p.checkLog(c.node(c.image.Partition(p.id).Leader).view(p.id).Log.Start(), c.logs.readLog(p.id))
		}
	}
}
