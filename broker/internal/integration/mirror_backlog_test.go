package integration

import (
	"crypto/rand"
	"encoding/hex"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestCopyKeepsTheBacklog(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "first"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: []wire.Setting{
			{Key: "backlog.groups", Value: "billing"}, {Key: "backlog.bytes", Value: "1KiB"}, {Key: "retention.age", Value: "1s"},
		}}))
		start := func() wire.Offset {
			time.Sleep(time.Minute)
			return value(b.Offset(b.ctx, "orders", 0, client.Start()))(b).Offset
		}
		b.want("the start before the commit", start(), 0)
		a.commit(1)
		b.want("the start after it", start(), 1)

		noise := make([]byte, 2000)
		rand.Read(noise)
		a.must(a.write("orders", hex.EncodeToString(noise)))
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		b.want("the start after the promotion", start(), 1)
		b.fails(b.write("orders", "more"), `group "billing" is behind`)
	})
}
