package integration

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// cutOffLeader isolates the leader of orders/0 in site a, and moves the site's
// client to the other brokers.
func (s *site) cutOffLeader() {
	time.Sleep(time.Second)
	n := int(s.Broker(1).Image().Topic("orders").States[0].Leader)
	s.Isolate(n)
	s.Net.Refuse("a"+testcluster.PeerAddr(n), true)
	s.Net.Cut("a" + testcluster.PeerAddr(n))
	s.t.Cleanup(func() { s.Kill(n) })
	time.Sleep(5 * time.Second)
	s.Close()
	s.Client = value(client.New(client.Options{Servers: slices.Delete(slices.Clone(s.addrs), n-1, n), Dialer: s.Net}))(s)
}

func TestCutOffSourceBrokerFailsNoMirror(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 3, func(a, b *site) {
		a.cutOffLeader()
		a.drop("orders")
		value(a.CreateTopic(a.ctx, client.TopicSpec{Name: "orders", Partitions: 2, Replication: 2}))(a)
		a.must(a.write("orders", "one two"))
		spec := a.spec("dr")
		spec.Groups = nil
		for i := range 4 { // each new runner asks another broker first
			spec.Source = slices.Concat(spec.Source[1:], spec.Source[:1])
			if i == 0 {
				b.must(b.CreateMirror(b.ctx, spec))
			} else {
				b.must(b.UpdateMirror(b.ctx, spec, false))
			}
			time.Sleep(8 * time.Second)
			m := b.status("dr")
			b.want(m.Error, m.State, "running")
		}
		b.holds("orders", "0:one 1:two")
	})
}

func TestPlannedSwitchRaisesNoLossEvent(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		deliver := func(s *site) {
			p := value(s.NewProducer(client.ProducerOptions{}))(s)
			defer p.Close()
			value(p.Schedule(s.ctx, record("orders", "x"), time.Now()))(s)
			time.Sleep(3 * time.Second)
		}
		deliver(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		deliver(b)
		a.must(a.CreateMirror(a.ctx, b.spec("back")))
		value(a.PromoteMirror(a.ctx, "back", false))(a)
		deliver(a)
		a.holds("orders", "0:x 2:x 4:x")
		for _, s := range []*site{a, b} {
			events, _, err := s.Events(s.ctx, map[wire.NodeID]uint64{})
			s.must(err)
			for _, e := range events {
				s.want(e.Kind, slices.Contains([]string{"delays_lost", "possible_loss", "log_truncated", "txn_resolved"}, e.Kind), false)
			}
		}
	})
}
