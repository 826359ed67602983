package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// The middle cluster learns of a growth after the last one has loaded its metadata.
func TestChainedMirrorKeepsTheFence(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		c := newSite(a.t, a.Net, vfs.NewMemFS(1), "c", 3)
		a.codec = wire.None
		a.must(a.write("orders", strings.Repeat("before ", 100)))
		a.must(a.AddPartitions(a.ctx, "orders", 3, false))
		a.must(a.write("orders", "after"))
		slow := a.spec("dr")
		slow.Codec, slow.Rate = wire.None, 10_000
		b.must(b.CreateMirror(b.ctx, slow))
		b.Await("the copy exists", func() bool { return b.Broker(1).Image().Topic("orders") != nil })
		b.must(b.PauseMirror(b.ctx, "dr"))
		c.must(c.CreateMirror(c.ctx, b.spec("next")))
		time.Sleep(2 * time.Second)
		b.want("growths so far", len(b.Broker(1).Image().Topic("orders").Growths), 0)

		b.must(b.ResumeMirror(b.ctx, "dr"))
		time.Sleep(20 * time.Second)
		b.want("records after the growth in the middle", b.afterGrowth("orders"), "[after]")
		c.want("records after the growth at the end", c.afterGrowth("orders"), "[after]")
	})
}

// The source of a second standby becomes a copy itself, of which there are no cuts.
func TestCutEndsWhenTheSourceBecomesACopy(t *testing.T) {
	testenv.Medium(t)
	t.Run("running", func(t *testing.T) { sourceBecomesACopy(t, false) })
	t.Run("the keeper fails", func(t *testing.T) { sourceBecomesACopy(t, true) })
}

func sourceBecomesACopy(t *testing.T, restart bool) {
	twoSites(t, 1, func(a, b *site) {
		c := newSite(a.t, a.Net, vfs.NewMemFS(1), "c", 1)
		a.must(a.write("orders", "before"))
		a.commit(1)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		c.must(c.CreateMirror(c.ctx, a.spec("far")))
		c.settle("far")
		b.promote("dr")
		a.must(a.CreateMirror(a.ctx, b.spec("back")))
		if restart {
			for len(c.status("far").Cut.Topics) > 0 {
				time.Sleep(10 * time.Millisecond)
			}
			c.Kill(1)
			c.Restart()
		}
		a.settle("back")
		b.must(b.begin("after").Commit(b.ctx))
		b.commit(3)
		c.settle("far")
		c.force("far")
		c.want("records and group offset", []any{c.values("orders"), c.committed()}, "[before after 3]")
	})
}
