package integration

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// garble sets the unused attributes of the first record of a Kafka batch.
func garble(b []byte) {
	b = b[:12+binary.BigEndian.Uint32(b[8:])]
	b[wire.KafkaHeaderSize+2] = 1
	binary.BigEndian.PutUint32(b[17:], crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)))
}

func TestAcceptGapsPassesOnlyTheUnstorableRecord(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		a.codec = wire.None
		a.must(a.write("orders", "one"))
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		value(p.ProduceAll(a.ctx, []client.Record{record("orders", "garbled"), record("orders", "two")}, nil))(a)
		a.must(p.Flush(a.ctx))
		mirrors := b.Operator().Mirrors()
		a.set("orders", "kafka.max.message.bytes", "30000000")
		plan := value(mirrors.Plan(b.ctx, a.spec("dr")))(b)
		b.must(mirrors.Scan(b.ctx, a.spec("dr"), &plan, false))
		b.fails(fmt.Errorf("%v", plan.Notes), "partition 0: offset 1 cannot be stored")

		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(8 * time.Second)
		b.refusesPromotion("accept-gaps")
		first := b.gapsNumber()
		b.must(mirrors.AcceptGaps(b.ctx, "dr", first))
		b.settle("dr")
		b.Kill(1) // it then compares its last batch with the source's
		b.Restart()
		b.settle("dr")
		b.holds("orders", "0:one 2:two")
		b.want("differences", b.differences(), "[]")

		a.must(a.write("orders", "ancient three"))
		time.Sleep(8 * time.Second)
		b.fails(mirrors.AcceptGaps(b.ctx, "dr", first), "has arisen")
		b.must(mirrors.AcceptGaps(b.ctx, "dr", b.gapsNumber()))
		b.settle("dr")
		b.want("blockers", value(mirrors.CheckPromotion(b.ctx, "dr", nil))(b), "[]")
		b.want("state after a dry run", b.status("dr").State, "running")
		b.promote("dr")
		b.holds("orders", "0:one 2:two 4:three")
	})
}

func TestDryRunsFindEveryBlocker(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		mirrors := b.Operator().Mirrors()
		a.commit(0)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		member := value(b.NewGroupConsumer(client.GroupOptions{Group: "billing", Topics: []string{"orders"}}))(b)
		ctx, cancel := context.WithTimeout(b.ctx, 5*time.Second)
		defer cancel()
		member.Poll(ctx) // it joins; the topic is empty
		time.AfterFunc(3*time.Second, func() { a.must(a.write("orders", "late")) })
		blockers := fmt.Errorf("%v", value(mirrors.CheckPromotion(b.ctx, "dr", nil))(b))
		b.fails(blockers, "still in use")
		b.fails(blockers, "has members in this cluster")

		b.create("own", 40)
		a.create("wide1", 25)
		a.create("wide2", 25)
		spec := a.spec("wide")
		spec.Topics = []string{"wide*"}
		b.fails(fmt.Errorf("%v", value(mirrors.Plan(b.ctx, spec))(b).Notes), "all topics together")
	}, func(_ *broker.Config, env *broker.Env) { env.MaxFiles = 200 })
}

func TestGroupThatCannotBeStoredBlocksEveryStep(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		const want = `"stray\n" is not a group name`
		mirrors := b.Operator().Mirrors()
		a.must(a.write("orders", "one"))
		a.commit(1)
		a.must(a.SetGroupOffsets(a.ctx, "stray~", client.GroupOffset{Topic: "orders"}))
		b.fails(fmt.Errorf("%v", value(mirrors.Plan(b.ctx, a.spec("dr")))(b).Notes), want)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(7 * time.Second)
		b.want("the other group's offset", b.committed(), 1)
		b.fails(fmt.Errorf("%v", value(mirrors.CheckPromotion(b.ctx, "dr", nil))(b)), want)
		_, err := b.PromoteMirror(b.ctx, "dr", false)
		b.fails(err, want)

		a.must(a.DeleteGroup(a.ctx, "stray~"))
		b.want("blockers", value(mirrors.CheckPromotion(b.ctx, "dr", nil))(b), "[]")
		b.promote("dr")
	})
}
