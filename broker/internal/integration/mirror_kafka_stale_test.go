package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestLateCopyOfKafkaKeepsNoDeletedKey(t *testing.T) {
	testenv.Medium(t)
	for _, c := range []struct {
		name, want      string
		deletes, atOnce bool
		brokers         int
	}{
		{name: "running", deletes: true, brokers: 1, want: "1:kept 3:last"},
		{name: "promoted at once", deletes: true, atOnce: true, brokers: 3, want: "1:kept 3:last"},
		{name: "only overwritten", brokers: 1, want: "0:old 1:kept 3:last"},
	} {
		t.Run(c.name, func(t *testing.T) {
			fromKafka(t, c.brokers, nil, func(a, b *site) {
				const topic = "orders-state"
				a.create(topic, 2, wire.Setting{Key: "cleanup.policy", Value: "compact"},
					wire.Setting{Key: "tombstone.retention", Value: "1s"}, wire.Setting{Key: "compaction.max.lag", Value: "1s"})
				p := value(a.NewProducer(client.ProducerOptions{}))(a)
				defer p.Close()
				put := func(key string, v []byte) {
					value(p.Produce(a.ctx, client.Record{Topic: topic, Pinned: true, Key: []byte(key), Value: v}))(a)
				}
				put("a", []byte("old"))
				put("b", []byte("kept"))
				a.must(a.SetGroupOffsets(a.ctx, "g", client.GroupOffset{Topic: topic, Offset: 2}))
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				b.must(b.PauseMirror(b.ctx, "dr"))
				time.Sleep(time.Second)
				if c.deletes {
					put("a", nil)
				} else {
					put("c", []byte("first"))
				}
				put("c", []byte("last"))
				time.Sleep(time.Minute)
				a.holds(topic, c.want)

				if !c.atOnce {
					b.must(b.ResumeMirror(b.ctx, "dr"))
					time.Sleep(time.Second)
					b.fails(b.findings(), "mirror_unverified")
					b.settle("dr")
					b.holds(topic, c.want)
					b.want(fmt.Sprint(b.findings()), strings.Contains(b.findings().Error(), "mirror_"), false)
				}
				b.promote("dr")
				b.holds(topic, c.want)
				b.want("group offset", value(b.GroupOffsets(b.ctx, "g", topic))(b)[0].Offset, 2)
				image := b.Broker(1).Image()
				for n, want := range []bool{c.deletes, false} {
					epoch, _ := image.Rewind(wire.PartitionID{Topic: image.Topic(topic).ID, Partition: int32(n)})
					b.want(fmt.Sprint("copied afresh: partition ", n), epoch > 0, want)
				}
			})
		})
	}
}
