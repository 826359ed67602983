package delay

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A grownRig has a delay topic that has grown to two partitions, each with its own leader and shard.
type grownRig struct {
	*fakeTopic
	*rig
	image   *coord.Image
	routes  [2]Route
	sources [2]fakeTopic
	fetches [2]func()
	waits   [2]time.Duration // of the last fetches
	openAt  [2]wire.Offset   // where an open transaction begins; 0: none
	skew    [2]int64         // of the append times
	calls   []func()         // between the shards
	written int64
}

func newGrownRig(t *testing.T) *grownRig {
	h, g := nodetest.New(t), new(grownRig)
	source, target := h.Create("later").ID().Topic, h.Create("orders").ID().Topic
	h.Must(h.Submit(coord.CreateInternalTopic{ID: coord.DelaysTopic}))
	for n, id := range []wire.TopicID{target, source} {
		h.Must(h.Submit(coord.AddPartitions{ID: id, Total: 2}))
		g.routes[n] = Route{wire.PartitionID{Topic: source, Partition: int32(n)}, target}
		h.Must(h.Submit(coord.Put{Ops: []coord.Op{Claim{Route: g.routes[n], phase: claimOpen, version: coord.Absent}.op()}}))
	}
	g.image = h.Node.Image()
	g.rig = newShardedRig(t, len(g.image.TopicByID(coord.DelaysTopic).States))
	g.c.config.Topics, g.c.config.Net = g, g
	g.c.config.Leader = func(id wire.PartitionID) (wire.NodeID, bool) { return wire.NodeID(id.Partition + 1), true }
	g.Elect()
	return g
}

func (g *grownRig) Image() *coord.Image { return g.image }

func (g *grownRig) Current(Route) bool { return true }

func (g *grownRig) Admit(r Route) (int, Writer, error) { return new(fakeTopic).Admit(r) }

func (g *grownRig) Replicas(Route) (inSync, assigned int) { return 3, 3 }

func (g *grownRig) Routes(shard int32) []Route {
	return slices.DeleteFunc(slices.Clone(g.routes[:]), func(r Route) bool { return g.c.Shard(r.TargetPartition()) != shard })
}

func (g *grownRig) Call(node wire.NodeID, ch peernet.Channel, req, resp wire.Message, done func(error)) {
	switch req := req.(type) {
	case *wire.FetchRequest:
		n, from := req.Partitions[0].Partition, req.Partitions[0].Offset
		if from > g.sources[n].end { // a probe of the end
			resp.(*wire.FetchResponse).Partitions = []wire.FetchResult{{Code: wire.CodeTruncated}}
			g.calls = append(g.calls, func() { done(nil) })
			return
		}
		g.waits[n] = time.Duration(req.MaxWaitMillis) * time.Millisecond
		g.fetches[n] = func() {
			r := g.sources[n].read(from)
			r.End, r.Stable, r.Epoch = r.Stable, cmp.Or(g.openAt[n], r.Stable), g.image.Partition(g.routes[n].Source).LeaderEpoch
			if r.Committed = r.End; from >= r.Stable {
				r.Data = nil
			}
			resp.(*wire.FetchResponse).Partitions = []wire.FetchResult{r}
			done(nil)
		}
	case *peer.CancelInShardRequest:
		g.calls = append(g.calls, func() {
			g.c.CancelInShard(req, func(r peer.CancelInShardResponse, err error) {
				*resp.(*peer.CancelInShardResponse) = r
				done(err)
			})
		})
	default:
		g.rig.Call(node, ch, req, resp, done)
	}
}

// write appends a batch, with event times that ascend across the partitions.
func (g *grownRig) write(n int, records ...wire.Record) {
	for i := range records {
		g.written++
		records[i].Time = g.written
	}
	g.sources[n].append(g.now().Wall+g.skew[n], records)
}

// run passes time, in which only the given partitions respond.
func (g *grownRig) run(d time.Duration, partitions ...int) {
	const turn = 20 * time.Millisecond
	for range d / turn {
		calls := g.calls
		g.calls = nil
		for _, n := range partitions {
			if g.fetches[n] != nil {
				calls, g.fetches[n] = append(calls, g.fetches[n]), nil
			}
		}
		for _, call := range calls {
			call()
		}
		g.Advance(turn)
	}
}

// kept returns the most bytes of tombstones in a shard, and counts the entries for them.
func (g *grownRig) kept() (most, entries int) {
	g.c.shards.Each(func(m *machine) {
		k := &m.intakes.kept
		most, entries = max(most, k.bytes[g.routes[0].Source.Topic]), entries+len(k.batches)+len(k.times)+len(k.bytes)
	}, func(error) {})
	g.Settle()
	return most, entries
}

// TestGrownTopicAgreesWithAModel writes each key to both partitions, which are taken at different speeds,
// through open transactions, wrong clocks, failovers, power cuts and outages that make all records due.
func TestGrownTopicAgreesWithAModel(t *testing.T) {
	testenv.Medium(t)
	for seed := range *modelSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			g, rnd := newGrownRig(t), rand.New(rand.NewPCG(seed, 0))
			for range 4 {
				g.runModelRound(rnd)
			}
		})
	}
}

func (g *grownRig) runModelRound(rnd *rand.Rand) {
	var pending []wire.Record
	g.skew[rnd.IntN(2)] = rnd.Int64N(2000) - 1000
	for step := range 80 {
		switch n, choice := rnd.IntN(2), rnd.IntN(20); {
		case choice < 12:
			var batch []wire.Record
			for i := range 1 + rnd.IntN(4) {
				key := fmt.Sprint(rnd.IntN(30))
				rec := timeout(key, fmt.Sprint(step, ".", i), 50_000)
				pending = append(pending, rec)
				if rnd.IntN(3) == 0 {
					rec, pending = tombstone(key), slices.DeleteFunc(pending, func(r wire.Record) bool { return string(r.Key) == key })
				}
				batch = append(batch, rec)
			}
			g.write(n, batch...)
		case choice < 17:
			g.run(time.Duration(rnd.IntN(500))*time.Millisecond, n)
		case choice < 19:
			g.openAt[n] = wire.Offset(choice%2) * cmp.Or(g.openAt[n], g.sources[n].end)
		default:
			g.Hold()
			g.run(60*time.Millisecond, 0, 1)
			g.Elect()
			g.Compact()
		}
	}
	g.Following, g.openAt = true, [2]wire.Offset{}
	g.Elect()
	g.Advance(time.Minute)
	g.Following = false
	g.Elect()
	for fast, i := rnd.IntN(2), 0; i < 100; i++ {
		g.run(20*time.Millisecond, 0, 1)
		g.run(300*time.Millisecond, fast)
	}
	values := func(records []wire.Record) (all []string) {
		for _, r := range records {
			all = append(all, string(r.Value))
		}
		slices.Sort(all)
		return all
	}
	if got, want := values(slices.Concat(g.targets[0].records, g.targets[1].records)), values(pending); !slices.Equal(got, want) {
		g.t.Fatalf("got %v, want %v", got, want)
	}
	g.targets[0].records, g.targets[1].records = nil, nil
	if _, entries := g.kept(); entries > 0 {
		g.t.Fatalf("%d entries are left of the tombstones", entries)
	}
}

func TestKeptTombstonesAreBounded(t *testing.T) {
	const keyBytes = 60 << 10
	g := newGrownRig(t)
	g.write(0, timeout("unpaid", "unpaid", 0))
	g.openAt[0] = 1
	key := func(n, i int) string { return fmt.Sprint(n, i, strings.Repeat(".", keyBytes)) }
	for i := range 2 * maxKeptBytes / keyBytes {
		for n := range 2 {
			g.write(n, timeout(key(n, i), "paid", 5000))
			g.write(1-n, tombstone(key(n, i)))
		}
		g.Advance(time.Second)
	}
	g.Elect()
	for second := range 80 {
		if second == 20 {
			g.openAt[0] = 0
		}
		g.run(time.Second, 0, 1)
		if most, _ := g.kept(); most > maxKeptBytes+8*keyBytes || second == 19 && most < maxKeptBytes {
			t.Fatalf("a shard keeps %d bytes after %d s", most, second)
		}
	}
	g.wantAfter(0, 0, "unpaid")
	if lag, _ := g.c.Intake(); lag > 0 {
		t.Errorf("%d records are not taken", lag)
	}
}

func TestFullShardsDoNotWaitForEachOther(t *testing.T) {
	const keyBytes = 60 << 10
	g := newGrownRig(t)
	for i := range 4 * maxKeptBytes / keyBytes {
		g.write(i%2, tombstone(fmt.Sprint(i, strings.Repeat(".", keyBytes))))
		g.Advance(time.Millisecond)
	}
	g.run(time.Minute, 0, 1)
	if lag, _ := g.c.Intake(); lag > 0 {
		t.Errorf("%d records are not taken", lag)
	}
}

func TestSilentPartitionHoldsTheOthersOnlySoLong(t *testing.T) {
	g := newGrownRig(t)
	g.write(0, timeout("k", "due", 0))
	g.run(maxForwardWait-time.Second, 0)
	g.wantAfter(0, 0)
	g.run(2*time.Second, 0)
	g.wantAfter(0, 0, "due")
	g.write(0, timeout("k", "distant", 3600_000))
	g.run(time.Second, 0, 1)
	g.Advance(time.Minute)
	if len(g.calls) > 0 {
		t.Errorf("%d requests while nothing is due", len(g.calls))
	}
}

func TestKeptTombstoneSparesRecordsWrittenLater(t *testing.T) {
	g := newGrownRig(t)
	g.write(0, timeout("other", "first", 0))
	g.openAt[0] = 1
	write := func(n int, rec wire.Record, eventTime int64) {
		g.written = eventTime
		g.write(n, rec)
		g.run(2*maxAppendLead, 0, 1)
	}
	write(0, timeout("k", "before both", 0), 500)
	write(1, tombstone("k"), 1000) // from a clock that is ahead
	write(0, timeout("k", "before the second", 0), 10)
	write(1, tombstone("k"), 20)
	write(0, timeout("k", "later", 0), 30)
	g.Elect()
	g.openAt[0] = 0
	g.run(3*time.Second, 0, 1)
	g.wantAfter(0, 0, "first", "later")
	if _, entries := g.kept(); entries > 0 {
		t.Errorf("%d entries are left of the tombstones", entries)
	}
}

func TestDueRecordDoesNotWaitForALaterTombstone(t *testing.T) {
	g := newGrownRig(t)
	g.run(time.Second, 0, 1)
	g.write(0, timeout("k", "due", 0))
	g.Advance(10 * time.Millisecond)
	g.write(1, tombstone("other"))
	g.run(20*time.Millisecond, 1) // its step is not stored without another response
	g.run(200*time.Millisecond, 0)
	g.wantAfter(0, 0, "due")
}

// oneShard gives both routes to the shard of the first.
type oneShard struct{ *grownRig }

func (g oneShard) Routes(shard int32) []Route {
	if shard != g.c.Shard(g.routes[0].TargetPartition()) {
		return nil
	}
	return g.routes[:]
}

func TestLongPollDoesNotHoldUpAForwardedStep(t *testing.T) {
	g := newGrownRig(t)
	g.c.config.Topics = oneShard{g}
	g.write(1, timeout("k", "distant", 3600_000))
	g.Elect()
	g.run(time.Second, 0, 1)
	g.write(0, tombstone("other"))
	g.run(20*time.Millisecond, 0, 1)
	during := g.waits[1]
	g.run(time.Second, 0, 1)
	if during != forwardingWait || g.waits[1] != intakeWait {
		t.Errorf("a fetch waits %v beside forwarded tombstones, and %v afterwards", during, g.waits[1])
	}
}

func TestCutLacksTheKeptTombstonesOfADeletedTopic(t *testing.T) {
	g := newGrownRig(t)
	g.write(1, tombstone("k"))
	g.run(time.Second, 1)
	for want, routes := range [][]Route{nil, g.routes[:]} {
		got := 0
		g.c.shards.Each(func(m *machine) {
			s, err := m.snapshot(func(id wire.TopicID) bool { return id == g.routes[0].Target }, routes)
			if err != nil {
				t.Error(err)
			}
			got += len(s.Kept)
		}, func(error) {})
		g.Settle()
		if got != want {
			t.Errorf("a cut of %d routes has %d tombstones, want %d", len(routes), got, want)
		}
	}
}
