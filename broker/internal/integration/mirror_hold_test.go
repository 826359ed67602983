package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// hold returns the holds of "orders" once the mirror has had time to copy them.
func (s *site) hold() client.Hold {
	time.Sleep(35 * time.Second)
	return client.HoldOf(value(s.DescribeTopics(s.ctx, "orders"))(s)[0])
}

func TestCopyFollowsHolds(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		inHours := func(n time.Duration) time.Time { return time.Now().Add(n * time.Hour).Truncate(time.Second).UTC() }
		a.must(a.write("orders", "first"))
		a.must(a.Operator().HoldTopic(a.ctx, "orders", time.Time{}))
		a.set("orders", "retention.age", "1s")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.set("orders", "hold", "off")
		b.want("after a release on the copy", b.hold(), client.Hold{Open: true})

		own := inHours(2)
		b.must(b.Operator().HoldTopic(b.ctx, "orders", own))
		a.must(a.Operator().HoldTopic(a.ctx, "orders", inHours(1)))
		a.must(a.Operator().ReleaseHold(a.ctx, "orders"))
		b.want("with an earlier date at the source", b.hold(), client.Hold{Until: own})

		later := inHours(3)
		a.must(a.Operator().HoldTopic(a.ctx, "orders", later))
		b.want("with a later one", b.hold(), client.Hold{Until: later})
		b.force("dr")
		b.want("after the promotion", b.hold(), client.Hold{Until: later})
		b.want("the records", b.values("orders"), "first")
	})
}

// The old source has compacted beyond the fork, so the failback copies its partition afresh.
func TestFailbackKeepsWhatIsOnHold(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "cleanup.policy", "compact")
		a.set("orders", "compaction.dirty.ratio", "0.01")
		a.set("orders", "compaction.max.lag", "1s")
		write := func(key string) {
			p := value(a.NewProducer(client.ProducerOptions{}))(a)
			defer p.Close()
			value(p.Produce(a.ctx, client.Record{Topic: "orders", Pinned: true, Key: []byte(key), Value: []byte("stranded")}))(a)
		}
		write("before the fork")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		write("after it")
		time.Sleep(5 * time.Second)
		a.must(a.Operator().HoldTopic(a.ctx, "orders", time.Time{}))

		a.failBackFrom(b)
		a.want("the hold that the other site never had", a.hold(), client.Hold{Open: true})
		kept := map[wire.Offset]bool{}
		a.quarantined(a.Disk(1), "data/quarantine", kept)
		a.want("offsets in quarantine", len(kept), 2)
	})
}
