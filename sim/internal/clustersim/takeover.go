package clustersim

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const orderPartitions = 3

// A takeover cuts a busy source off from its standby without notice, promotes that by force and
// fails back. In both, the orders below each clerk's offset must be whole, with their time-outs
// delivered once, and nothing of a later order may show.
type takeover struct {
	c, source    *cluster
	topic, later wire.TopicID // in the source; later is a delay topic for topic
	clerks       []*clerk
	working      int
	lost         bool
	promoted     bool
	sparse       bool // the topic is idle at the start of most cuts, which are slow
}

func runTakeover(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	if c.OneIn("plan held topic", 4) {
		return runHeldTakeover(seed, trace)
	}
	w := &takeover{c: c, source: c.newSite(), sparse: c.OneIn("plan sparse orders", 4)}
	c.workloads = []workload{w}
	return c.play(func() {
		c.found(3, 3)
		c.await("the mirror has no cut", w.awaitCut)
		for _, site := range []*cluster{c, w.source} {
			if c.OneIn("plan takeover", 2) {
				site.faults.scheduleFaults()
			}
		}
		c.Run(c.Now.Mono + c.Between("takeover", 500*time.Millisecond, 3*time.Second))
		w.loseSource()
		c.promoteMirror(true, func(wire.Offset) { w.promoted = true })
		c.Run(c.Now.Mono + 2*time.Second)
	})
}

func (w *takeover) start() {
	c, source := w.c, w.source
	source.settle(healTime, source.unhealthy)
	settings := c.durableSettings()
	if c.OneIn("plan takeover", 3) {
		settings = append(settings, "cleanup.policy=compact")
	}
	name := []string{"later", movedTopic}[c.Rand("plan takeover").IntN(2)] // the mirror names only the second
	kinds := []wire.CoordinatorKind{wire.GroupCoordinator, wire.TxnCoordinator, wire.DelayCoordinator}
	c.await("the source is being prepared", func(done func()) {
		source.createTopic(mirroredTopic, orderPartitions, settings, func(topic wire.TopicID) {
			source.createTopic(name, orderPartitions, []string{"delay.target=" + mirroredTopic}, func(later wire.TopicID) {
				w.topic, w.later = topic, later
				source.newClient().createCoordinators(kinds, done)
			})
		})
	})
	if c.OneIn("plan slow intake", 2) { // so that cuts meet records that are still in the delay topic
		source.net.hold = func(_, _ wire.NodeID, req wire.Message) time.Duration {
			if req.API() != wire.APIFetch || w.lost {
				return 0
			}
			return 300 * time.Millisecond
		}
	}
	if w.sparse {
		source.net.hold = func(_, _ wire.NodeID, req wire.Message) time.Duration {
			if r, ok := req.(*wire.MirrorCutRequest); ok && bytes.HasPrefix(r.Body, []byte(`{"Round":1,`)) { // the one after the survey
				return 350 * time.Millisecond
			}
			return 0
		}
	}
	source.repeatPeerCalls(peer.APIRelease)
	c.repeatPeerCalls(wire.APIMirrorCut, peer.APIImportDelays, wire.APIOffsetCommit)
	for n := range int32(orderPartitions) {
		k := &clerk{takeover: w, client: source.newClient(), number: n}
		w.clerks = append(w.clerks, k)
		w.working++
		k.restart()
	}
	c.Run(c.Now.Mono + 300*time.Millisecond)
}

func (w *takeover) awaitCut(done func()) {
	for _, k := range w.clerks {
		k.beforeCut = k.next
	}
	w.c.createMirror(func() {
		req := &wire.AlterMirrorRequest{Action: wire.MirrorResume, Spec: wire.MirrorSpec{Name: mirroredTopic}}
		w.c.steerMirror(req, func(m *wire.MirrorStatus) bool { return m.Cut.Time != 0 }, func(*wire.MirrorStatus) { done() })
	})
}

// loseSource severs the source, at times during a planned promotion. It keeps running, and delivers its delayed records.
func (w *takeover) loseSource() {
	c := w.c
	if c.OneIn("plan takeover", 4) {
		req := &wire.AlterMirrorRequest{Action: wire.MirrorPromote, Spec: wire.MirrorSpec{Name: mirroredTopic}}
		c.newClient().callAny(req, new(wire.AlterMirrorResponse), func(error) {})
		c.Run(c.Now.Mono + c.Between("takeover", 0, 3*time.Second))
	}
	w.source.sever()
	w.lost = true
}

// sever cuts the brokers off from the other site one by one, so that the copies end at different moments.
func (c *cluster) sever() {
	for _, i := range c.Rand("takeover").Perm(len(c.nodes)) {
		c.severed = append(c.severed, c.nodes[i].id)
		c.Run(c.Now.Mono + c.Between("takeover", 0, 600*time.Millisecond))
	}
}

func (w *takeover) unsettled() string {
	if !w.source.healed {
		w.source.faults.heal()
	}
	if !w.promoted || w.working > 0 {
		return "the mirror is not promoted, or a clerk is at work"
	}
	return w.source.unsettled()
}

func (w *takeover) check() {
	c, source := w.c, w.source
	offsets := w.offsets(c)
	if c.OneIn("plan takeover", 3) { // else time-outs are pending at the failback
		w.checkOrders(c, offsets)
	}
	back := false
	source.severed = nil
	source.createMirror(func() { source.promoteMirror(false, func(wire.Offset) { back = true }) })
	source.healed = false
	source.faults.scheduleFaults()
	c.Run(c.Now.Mono + 1500*time.Millisecond)
	source.faults.heal()
	c.settle(healTime, func() string {
		if !back {
			return "failback has not ended"
		}
		return c.unsettled()
	})
	if c.Violation == "" {
		w.checkOrders(source, offsets)
	}
}

// offsets returns how many orders each clerk has finished, by a site's group.
func (w *takeover) offsets(site *cluster) []wire.Offset {
	offsets, client := make([]wire.Offset, len(w.clerks)), site.newClient()
	site.await("the group coordinators are being created", func(done func()) {
		client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator, wire.DelayCoordinator}, done)
	})
	for i, k := range w.clerks {
		site.await("a clerk's offset is being read", func(done func()) {
			k.finished(client, func(n wire.Offset) {
				offsets[i] = n
				done()
			})
		})
		if offsets[i] < k.beforeCut {
			site.Violate("clerk %d had finished %d orders before the first cut, and resumes at %d", i, k.beforeCut, offsets[i])
		}
	}
	return offsets
}

func (w *takeover) checkOrders(site *cluster, offsets []wire.Offset) {
	topic := site.mirroredPartition().Topic
	w.c.Run(w.c.Now.Mono + time.Second) // for the delay topic to be read
	site.newClient().awaitReleases(topic, orderPartitions)
	if site.settle(healTime, w.c.unsettled); site.Violation != "" {
		return
	}
	counts, latest := map[string]int{}, map[string]string{}
	for n := range int32(orderPartitions) {
		eachCommitted(site, wire.PartitionID{Topic: topic, Partition: n}, func(r *wire.Record) error {
			counts[string(r.Key)]++
			latest[string(r.Key)] = string(r.Value)
			return nil
		})
	}
	for i, k := range w.clerks {
		if got := latest[k.name()]; offsets[i] > 0 && got != fmt.Sprint(offsets[i]-1) || offsets[i] == 0 && got != "" {
			site.Violate("%s resumes at order %d, and its last record is of order %q", k.name(), offsets[i], got)
		}
		delete(counts, k.name())
		for order := range offsets[i] {
			for _, part := range []string{"posting", "timeout", "reminder"} {
				key := k.key(order, part)
				if counts[key] > 1 || counts[key] == 0 && part != "reminder" {
					site.Violate("%s resumes at order %d, and %q is there %d times", k.name(), offsets[i], key, counts[key])
				}
				delete(counts, key)
			}
		}
	}
	delete(counts, noiseKey)
	if len(counts) > 0 {
		site.Violate("the clerks resume at %v, yet the log has %q", offsets, slices.Sorted(maps.Keys(counts)))
	}
	site.Count("standby took over")
}

// eachCommitted visits the records of a partition in which no transaction is open.
func eachCommitted(c *cluster, id wire.PartitionID, visit func(*wire.Record) error) {
	v := c.node(c.image.Partition(id).Leader).view(id)
	if v.Stable < v.End {
		c.Violate("%s has an open transaction", c.name(id))
	}
	aborted := v.Log.Aborted(nil, v.Start, v.End)
	for _, b := range c.logs.readLog(id) {
		if !b.Control() && !slices.ContainsFunc(aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }) {
			c.expect(b.Records(new(wire.Decoder), visit))
		}
	}
}
