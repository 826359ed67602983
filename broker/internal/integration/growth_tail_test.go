package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// In these tests, node 2 leads alone without the tail of node 1, which leads next and commits it.

func (s *site) createOnTwoNodes(topic string, partitions int, settings ...wire.Setting) {
	spec := client.TopicSpec{Name: topic, Partitions: int32(partitions), Placement: [][]wire.NodeID{{1, 2}, {3, 2}}[:partitions]}
	spec.Settings = append(settings, wire.Setting{Key: "min.insync.replicas", Value: "2"})
	value(s.CreateTopic(s.ctx, spec))(s)
	time.Sleep(time.Second) // for all brokers to learn of it
}

// hideTail writes first to both replicas, and tail only to node 1, which then dies.
func (s *site) hideTail(first, tail client.Record) {
	p := value(s.NewProducer(client.ProducerOptions{Acks: client.AcksLeader}))(s)
	defer p.Close()
	value(p.Produce(s.ctx, first))(s)
	time.Sleep(time.Second)
	addr := "a" + testcluster.PeerAddr(1)
	s.Net.Refuse(addr, true)
	s.Net.Cut(addr)
	value(p.Produce(s.ctx, tail))(s)
	s.Kill(1)
	s.Net.Refuse(addr, false)
	time.Sleep(3 * time.Second)
}

func (s *site) commitTail(topic string) {
	s.Stop(2)
	s.Restart(1)
	s.Await("node 1 leads", func() bool { return s.Broker(1).Image().Topic(topic).States[0].Leader == 1 })
	s.Restart(2)
}

func withMirroredTail(t *testing.T, test func(a, b *site)) {
	twoSites(t, 3, func(a, b *site) {
		a.drop("orders")
		a.createOnTwoNodes("orders", 1)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.hideTail(record("orders", "first"), record("orders", "tail"))
		test(a, b)
	})
}

func TestMirrorPutsALateTailBeforeAGrowth(t *testing.T) {
	testenv.Medium(t)
	withMirroredTail(t, func(a, b *site) {
		a.must(a.AddPartitions(a.ctx, "orders", 2, false))
		time.Sleep(45 * time.Second)
		b.wantFinding("mirror_stalled", true)
		a.commitTail("orders")
		a.must(a.write("orders", "after"))
		b.promote("dr")
		b.holds("orders", "0:first 1:tail 2:after")
		b.want("records after the growth", b.afterGrowth("orders"), "[after]")
	})
}

func TestPlannedPromotionAwaitsALateTail(t *testing.T) {
	testenv.Medium(t)
	withMirroredTail(t, func(a, b *site) {
		b.startPromotion(20 * time.Second)
		a.commitTail("orders")
		b.promote("dr")
		b.holds("orders", "0:first 1:tail")
	})
}

func TestTombstoneCancelsALateTailBeforeAGrowth(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 3, func(a, _ *site) {
		a.createOnTwoNodes(later, 2, toOrders)
		a.must(a.AddPartitions(a.ctx, "orders", 3, false))
		a.hideTail(keyedTimeout("other", "unpaid"), keyedTimeout("k", "paid"))
		a.must(a.AddPartitions(a.ctx, later, 3, false))
		tombstone := keyedTombstone("k")
		tombstone.Partition = 2
		a.writeDelayed(tombstone)
		time.Sleep(10 * time.Second)
		a.commitTail(later)
		time.Sleep(time.Minute)
		a.want("end of the delay topic", value(a.Offset(a.ctx, later, 0, client.End()))(a).Offset, 2)
		a.holds("orders", "0:unpaid")
	})
}
