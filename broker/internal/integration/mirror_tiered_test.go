package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire/rpc"
)

// writeNoise sends n batches of one record with 64 KiB that do not compress, and with one of ten keys.
func (s *site) writeNoise(topic string, n int) {
	p := value(s.NewProducer(client.ProducerOptions{}))(s)
	defer p.Close()
	for i := range n {
		r := client.Record{Topic: topic, Pinned: true, Key: fmt.Append(nil, i%10), Value: make([]byte, 64<<10)}
		rand.Read(r.Value)
		value(p.Produce(s.ctx, r))(s)
	}
}

func TestStandbyCatchesUpWithMoreThanItsDiskHolds(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-big", 1, settings("tier=on segment.bytes=2MiB local.retention.bytes=1")...)
		b.Disk(1).SetCapacity(100e6)
		spec := a.spec("dr")
		spec.Rate = 4e6
		b.must(b.CreateMirror(b.ctx, spec))
		a.writeNoise("orders-big", 1)
		b.settle("dr")

		b.must(b.PauseMirror(b.ctx, "dr"))
		a.writeNoise("orders-big", 120e6>>16)
		b.must(b.ResumeMirror(b.ctx, "dr"))
		told := ""
		for range 200 {
			time.Sleep(time.Second)
			if m := b.status("dr"); strings.Contains(m.Cut.Error, "left the cut") {
				plan := b.takeover("dr")
				if b.status("dr").Cut.Error == m.Cut.Error { // otherwise the topic rejoined the cut between the requests
					told = m.Cut.Error
					b.fails(plan, "topic orders-big is in no cut")
				}
			}
		}
		b.fails(errors.New(told), "a forced promotion would keep the copied records")
		a.must(a.write("orders", "other"))
		b.settle("dr")
		b.holds("orders", "0:other")
		cut := b.status("dr").Cut
		b.want("the cut", []any{cut.Error, cut.Topics[1].Name, cut.Topics[1].Time == cut.Time}, "[ orders-big true]")
		a.Kill(1)
		b.want("end", b.force("dr").Partitions[2].End, 1+120e6>>16)
	})
}

// A checkpointer does not know which topics its predecessor has released.
func TestStatusWarnsOfTopicsThatLagOutsideTheCut(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-big", 1)
		a.writeNoise("orders-big", 20e6>>16)
		spec := a.spec("dr")
		spec.Rate = 100e3
		b.must(b.CreateMirror(b.ctx, spec))
		time.Sleep(time.Minute)
		b.fails(errors.New(b.status("dr").Cut.Error), "orders-big, are outside the cut until they catch up; a forced promotion would keep the copied records")
		time.Sleep(4 * time.Minute)
		b.want("the warning after catching up", b.status("dr").Cut.Error, "")
	})
}

// A plain topic keeps the copy from the first cut, and the tiered ones pass it.
func TestStandbyUploadsBeyondTheCutsThatWait(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		tiered := []string{"orders-1", "orders-2", "orders-3"}
		for _, topic := range tiered {
			a.create(topic, 1, settings("tier=on segment.bytes=2MiB local.retention.bytes=1")...)
		}
		a.create("orders-plain", 1, settings("segment.bytes=2MiB")...)
		b.Disk(1).SetCapacity(100e6)
		spec := a.spec("dr")
		spec.Rate, spec.Topics = 4e6, []string{"orders-*"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		a.writeNoise("orders-plain", 60e6>>16)
		b.must(b.ResumeMirror(b.ctx, "dr"))
		time.Sleep(2 * time.Second)
		for _, topic := range tiered {
			a.writeNoise(topic, 40e6>>16)
		}
		time.Sleep(4 * time.Minute)
		b.settle("dr")
		cut := b.status("dr").Cut
		b.want("the cut's error and topics", []any{cut.Error, len(cut.Topics), cut.AgeMillis < 5000}, "[ 4 true]")
	})
}

func TestVerifyReadsManySmallSegmentsAtOnce(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 1)
		const partitions, segments = 128, 4
		a.create("orders", partitions, settings("audit=on tier=on segment.age=10s local.retention.age=1s")...)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		p := value(a.NewTxnProducer(a.ctx, "shop", client.TxnOptions{}))(a)
		defer p.Close()
		for range segments {
			a.must(p.Begin())
			for n := range int32(partitions) {
				value(p.Produce(a.ctx, client.Record{Topic: "orders", Pinned: true, Partition: n, Value: key}))(a)
			}
			a.must(p.Commit(a.ctx))
			time.Sleep(20 * time.Second)
		}
		a.awaitUpload(2 * segments)
		b.awaitUpload(2 * segments)
		time.Sleep(time.Minute)
		store.ResetCounts()
		store.BeforeOp(func(op vfs.Op) error {
			if op.Kind == "read" {
				time.Sleep(30 * time.Millisecond)
			}
			return nil
		})
		network.SetDelay(time.Millisecond)
		began := time.Now()
		b.want("differences", b.differences(), "[]")
		atOnce := time.Duration(store.Count("read")) * 30 * time.Millisecond / time.Since(began)
		if atOnce < 32 {
			t.Fatalf("%d reads of the store took %v, so %d ran at once", store.Count("read"), time.Since(began), atOnce)
		}
	})
}
