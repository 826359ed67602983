package clustersim

import (
	"math"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const movedTopic = mirroredTopic + ".delays"

// movedDelays schedules records that fall due before, during and after a planned
// switch and its failback. Each must be delivered once, unless it was cancelled.
type movedDelays struct {
	ledger.Timetable
	source, target *cluster
	id             wire.PartitionID // in the source
	distant        []wire.DelayID   // never due, so they move both ways
}

func (w *movedDelays) start(done func()) {
	client := w.source.newClient()
	w.source.createTopic(movedTopic, 1, w.target.durableSettings(), func(topic wire.TopicID) {
		client.createCoordinators([]wire.CoordinatorKind{wire.DelayCoordinator}, func() {
			w.id.Topic = topic
			w.source.repeatPeerCalls(peer.APIRelease, peer.APIImportDelays)
			w.target.repeatPeerCalls(peer.APIImportDelays)
			w.target.every("moved delays", 100*time.Millisecond, func() { w.schedule(client) })
			done()
		})
	})
}

func (w *movedDelays) schedule(client *client) {
	c := w.target
	req, resp := &wire.ScheduleRequest{Session: wire.DelaySession{ID: c.newID()}}, new(wire.ScheduleResponse)
	var numbers [3]int
	var values [3][]byte
	for i, wait := range []time.Duration{c.Between("moved delays", 0, time.Second), c.Between("moved delays", 0, 8*time.Second), 200 * 24 * time.Hour} {
		due := c.Now.Wall + wait.Milliseconds()
		numbers[i], values[i] = w.Add(due)
		req.Times = append(req.Times, wire.DelayTime{Millis: due})
	}
	req.Batch = c.keyedBatch(wire.BuilderOptions{Topic: w.id.Topic}, values[:]...)
	client.askShard(coord.DelaysTopic, w.id.String(), req, resp, func(err error) {
		if wire.CodeOf(err) == wire.CodeReadOnly {
			return
		}
		c.expect(err)
		w.Set(numbers[0], ledger.Scheduled)
		w.Set(numbers[1], ledger.Scheduled)
		w.distant = append(w.distant, wire.DelayID{Target: w.id, Due: req.Times[2].Millis, Serial: resp.First + 2})
	})
}

// cancel cancels n of the distant records at a site, by their first ids.
func (w *movedDelays) cancel(site *cluster, n int) {
	if n == 0 {
		return
	}
	client := site.newClient()
	if site.image.TopicByID(coord.DelaysTopic) == nil {
		site.Violate("no delayed record has followed the promotion")
	}
	for ; n > 0 && site.Violation == ""; n-- {
		req := &wire.CancelDelayRequest{Session: wire.DelaySession{ID: site.newID()}, ID: w.distant[0]}
		w.distant = w.distant[1:]
		site.await("a moved record is being cancelled", func(done func()) {
			client.askShard(coord.DelaysTopic, w.id.String(), req, new(wire.CancelDelayResponse), func(err error) {
				if done(); err != nil {
					site.Violate("the delayed record %v has not followed the promotion: %v", req.ID, err)
				}
				site.Count("delayed record moved")
			})
		})
	}
}

// check runs after the failback. A distant record that was duplicated stays pending.
func (w *movedDelays) check() {
	c := w.source
	w.cancel(c, len(w.distant))
	c.newClient().awaitReleases(w.id.Topic, 1)
	if c.settle(healTime, c.unsettled); c.Violation != "" {
		return
	}
	for _, b := range c.logs.readLog(w.id) {
		if !b.Control() {
			c.expect(b.Records(new(wire.Decoder), func(r *wire.Record) error { return w.Read(r.Value, math.MaxInt64) }))
		}
	}
	c.expect(w.Check())
}
