package clustersim

import (
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Each target's shard releases bad records under the same producer id, so only one may hold any.
func TestNewTargetWaitsForBadRecords(t *testing.T) {
	testNewTarget(t, false)
	testNewTarget(t, true)
}

func testNewTarget(t *testing.T, recreate bool) {
	quiet(t, nil, func(s scenario) {
		create := func(name string, settings ...string) (id wire.TopicID) {
			s.await("a topic", func(done func()) {
				s.createTopic(name, delayPartitions, settings, func(created wire.TopicID) { id = created; done() })
			})
			return id
		}
		alter := func(name, key, value string) {
			req := &wire.AlterTopicRequest{Request: s.newID(), Name: name, Set: []wire.Setting{{Key: key, Value: value}}}
			s.newClient().insist(req, new(wire.AlterTopicResponse), s.expect)
			s.pass(3 * time.Second)
		}
		w := &delayTopics{c: s.cluster, client: s.newClient(), target: create("alarms"), other: create("bells")}
		w.source = create("later", "delay.target=alarms")
		create("later.invalid")
		alter("later.invalid", coord.KeyMirrorRole, "sealed")
		taken := func() bool { return w.unsettled() == "" }

		w.send(wire.PartitionID{Topic: w.source}, &w.invalid, 0, "soon")
		s.within(10*time.Second, "the first shard takes a record", taken)
		if recreate {
			s.newClient().insist(&wire.DeleteTopicRequest{Request: s.newID(), ID: w.source}, new(wire.DeleteTopicResponse), s.expect)
			s.pass(3 * time.Second)
			w.source = create("later")
		}
		alter("later", "delay.target", "bells")
		w.send(wire.PartitionID{Topic: w.source}, &w.invalid, 0, "soon")
		s.pass(10 * time.Second)
		s.within(0, "the second shard waits", func() bool { return !taken() })
		alter("later.invalid", coord.KeyMirrorRole, "none")
		s.within(10*time.Second, "it goes on", taken)
		w.check()
	})
}

// A seeded run is rarely calm for long enough that a coordinator begins to batch.
func TestDelayBatchesSurviveCrashes(t *testing.T) {
	testenv.Medium(t)
	quiet(t, nil, func(s scenario) {
		create := func(name string, settings ...string) (id wire.TopicID) {
			s.await("a topic", func(done func()) {
				s.createTopic(name, delayPartitions, settings, func(created wire.TopicID) { id = created; done() })
			})
			return id
		}
		w := &delayTopics{c: s.cluster, client: s.newClient(), target: create("alarms", "flush=sync")}
		w.source = create("later", "delay.target=alarms")
		deferrals := 0
		s.net.hold = func(_, _ wire.NodeID, req wire.Message) time.Duration {
			if req.API() == peer.APIAwaitDelays {
				deferrals++
			}
			return 0
		}
		order := func(id wire.PartitionID, paid bool) {
			n, key := w.valid.Add(s.Now.Wall + 40_000)
			w.produce(id, wire.Record{Key: key, Value: key, Headers: []wire.Header{{Key: []byte("delay"), Value: []byte("41s")}}}, func(acknowledged bool) {
				if acknowledged && !paid {
					w.valid.Set(n, ledger.Scheduled)
				} else if acknowledged {
					w.produce(id, wire.Record{Key: key}, func(acknowledged bool) {
						if acknowledged {
							w.valid.Set(n, ledger.Cancelled)
						}
					})
				}
			})
		}
		stream := func(d time.Duration) {
			for i := range d / (100 * time.Millisecond) {
				order(wire.PartitionID{Topic: w.source, Partition: int32(i) % delayPartitions}, i%3 > 0)
				s.pass(100 * time.Millisecond)
			}
		}
		for _, n := range s.nodes {
			stream(5 * time.Second)
			n.crash(true)
			stream(2 * time.Second)
			n.start()
		}
		s.within(0, "a deferral", func() bool { return deferrals > 0 })
		s.pass(42 * time.Second)
		s.within(0, "the delay topic is empty", func() bool { return w.unsettled() == "" })
		w.check()
	})
}
