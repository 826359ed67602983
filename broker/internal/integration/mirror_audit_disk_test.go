package integration

import (
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
)

func (s *site) failAuditDisk() (mend func()) {
	beforeAuditSync(s.Disk(1), func() error { return syscall.EIO })
	return func() { s.Disk(1).BeforeOp(nil) }
}

func TestCutOfOtherTopicsOutlastsAFailingAuditDisk(t *testing.T) {
	testenv.Medium(t)
	securedSites(t, func(a, b *site) {
		a.set("orders", "audit", "reads")
		a.create("orders-plain", 1)
		a.create(later, 1, toOrders)
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		a.beginDelayed("blocks the rest", "1h")
		a.writeDelayed(delayed("untaken", "1h"))
		b.settle("dr")
		advancing := func() (topics []string) {
			time.Sleep(5 * time.Second)
			since := time.Now().UnixMilli()
			a.must(a.write("orders-plain", "more"))
			time.Sleep(5 * time.Second)
			for _, topic := range b.status("dr").Cut.Topics {
				if topic.Time > since {
					topics = append(topics, topic.Name)
				}
			}
			return topics
		}

		mend := a.failAuditDisk()
		a.writeDelayed(delayed("its cut meets the fault", "1h"))
		b.want("new cuts during the fault", advancing(), "[orders-plain]")
		mend()
		b.want("new cuts after the fault", advancing(), "[orders orders-plain]")
	})
}

func TestPromotionCanBeCancelledWhileADeliveryIsUnrecorded(t *testing.T) {
	testenv.Medium(t)
	securedSites(t, func(a, b *site) {
		a.set("orders", "audit", "writes")
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		value(a.schedule("pending", time.Hour))(a)
		b.settle("dr")
		value(a.schedule("due", 10*time.Second))(a)
		time.Sleep(9900 * time.Millisecond) // so that the delivery is the first to meet the fault
		mend := a.failAuditDisk()
		time.Sleep(5 * time.Second)
		b.want("delivered", b.values("orders"), "due")

		b.startPromotion(10 * time.Second)
		b.must(b.ResumeMirror(b.ctx, "dr"))
		mend()
		b.settle("dr")
		b.promote("dr")
		b.want("pending", []int{a.pending(), b.pending()}, "[0 1]")
		b.want("delivered", b.values("orders"), "due")
	})
}
