package integration

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// The Fetch versions of some clients.
const kafkaPython, kafkaGo, kafkaJS = 4, 10, 11

// store appends to "t" a batch of one offset for each letter: a record, a fork or an empty batch.
func (c *kafkaClient) store(cluster *testcluster.Cluster, kinds string) {
	id := wire.PartitionID{Topic: cluster.Broker(1).Image().Topic("t").ID}
	for _, kind := range kinds {
		b := wire.EmptyBatch(id, 0, 1, 0, 0)
		switch kind {
		case 'f':
			b = wire.Fork{}.Batch(id, 1)
		case 'r':
			builder := wire.NewBuilder(wire.BuilderOptions{Topic: id.Topic})
			builder.Add(1, nil, make([]byte, 3000), nil)
			buf, _ := builder.Build()
			b = buf.B
		}
		done, p := make(chan error, 1), cluster.Broker(1).Set().Replica(id)
		if p.Produce([]repl.Write{{Batch: b, Acks: -1, Done: func(_ storage.Appended, err error) { done <- err }}}) {
			p.Enter(false)
			p.Leave()
		}
		c.expect(<-done, nil)
	}
}

// batchesAt describes a fetch: each batch by its letter and offset, then the high watermark.
func (c *kafkaClient) batchesAt(version int16, offset int64) string {
	h, req := protocol.Header{Key: protocol.Fetch, Version: version}, fetchFrom(offset)
	req.MaxWaitMillis = 500
	c.send(h, req)
	r := receive[protocol.ReceivedFetch](c, h).Topics[0].Partitions[0]
	if r.Code != protocol.OK {
		return fmt.Sprint("error ", r.Code)
	}
	const lengthAt, attributesAt, countAt, controlBit = 8, 22, 57, 0x20
	var out strings.Builder
	be := binary.BigEndian
	for b := r.Records; len(b) > 0; b = b[lengthAt+4+be.Uint32(b[lengthAt:]):] {
		kind := 'r'
		if b[attributesAt]&controlBit != 0 {
			kind = 'f'
		} else if be.Uint32(b[countAt:]) == 0 {
			kind = 'e'
		}
		fmt.Fprintf(&out, "%c%d ", kind, be.Uint64(b))
	}
	return fmt.Sprint(&out, "end=", r.HighWatermark)
}

func TestClientsGetOnlyProducedRecords(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		for _, test := range []struct {
			name, log          string
			offset             int64
			python, golang, js string
		}{
			{"between records", "rfer", 0, "r0 r3 end=4", "r0 r3 end=4", "r0 r3 end=4"},
			{"before a record", "rffr", 1, "r3 end=4", "r3 end=4", "r3 end=4"},
			{"forks at the end", "rff", 0, "r0 e2 end=3", "r0 e2 end=1", "r0 f2 end=3"},
			{"caught up before the fork", "rf", 1, "r0 e1 end=2", "end=1", "f1 end=2"},
			{"caught up before empty batches", "ree", 1, "r0 e2 end=3", "end=1", "e2 end=3"},
			{"past the fork", "rf", 2, "end=2", "end=2", "end=2"},
			{"no record at all", "f", 0, "end=0", "end=0", "f0 end=1"},
		} {
			id := c.create().ID
			c.store(cluster, test.log)
			for version, want := range map[int16]string{kafkaPython: test.python, kafkaGo: test.golang, kafkaJS: test.js} {
				if got := dialKafka(c.T, cluster, 1).batchesAt(version, test.offset); got != want {
					c.Errorf("%s, version %d: got %q, want %q", test.name, version, got, want)
				}
			}
			c.deleteTopic(id)
		}
	})
}

func TestFetchWaitsAtAGap(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.store(cluster, "rf")
		c.expect(c.batchesAt(kafkaGo, 1), "end=1")
		began := time.Now()
		c.expect(c.batchesAt(kafkaGo, 1), "end=1")
		c.expect(time.Since(began) >= 500*time.Millisecond, true)
		c.store(cluster, "r")
		c.expect(c.batchesAt(kafkaGo, 1), "r2 end=3")
	})
}

func TestBatchWithoutItsLastRecordsIsAGap(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		r := connectTo(c.T, cluster, cluster.Addrs()...)
		p, err := r.client.NewProducer(client.ProducerOptions{Linger: time.Second})
		r.ok(err)
		_, err = p.ProduceAll(c.Context(), slices.Repeat([]client.Record{{Topic: "t", Pinned: true}}, 4), nil)
		r.ok(errors.Join(err, p.Flush(c.Context())))
		plan, err := r.client.Operator().PlanErasure(c.Context(), client.ErasureQuery{Topics: []string{"t"}, Match: func(f *client.FoundRecord) (bool, error) { return f.Offset%2 == 1, nil }})
		r.ok(err)
		_, err = plan.Erase(c.Context(), client.ErasureOptions{Urgent: true})
		r.ok(err)
		time.Sleep(time.Minute)
		c = dialKafka(c.T, cluster, 1)
		c.expect(c.batchesAt(kafkaGo, 1), "r0 end=4")
		c.expect(c.batchesAt(kafkaGo, 3), "end=3")
		c.store(cluster, "r")
		c.expect(c.batchesAt(kafkaGo, 3), "r4 end=5")
		c.expect(dialKafka(c.T, cluster, 1).batchesAt(kafkaGo, 3), "r4 end=5")
	})
}

func TestTieredForkIsLeftOut(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create("segment.bytes", "4096", "local.retention.bytes", "0", "remote.storage.enable", "true")
		c.store(cluster, "rfrr")
		cluster.Await("the fork is only in the store", func() bool { return c.listOffset(-4).Offset == 3 })
		c.expect(c.batchesAt(kafkaGo, 1), "r2 end=4")
	}, func(c *broker.Config, env *broker.Env) { c.TierURL, env.TierFS = "file:///tier", vfs.NewMemFS(1) })
}

func TestClientThatStaysAtAnEmptyBatchDoesNotSpin(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.store(cluster, "re")
		for _, want := range []time.Duration{0, 100 * time.Millisecond} {
			began := time.Now()
			c.expect(c.batchesAt(kafkaJS, 1), "e1 end=2")
			c.expect(time.Since(began), want)
		}
	})
}

// librdkafka 1.6 pairs each abort marker with the producer's next aborted transaction, wherever that begins.
func TestAbortMarkerThatEndsNothingIsLeftOut(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, plain *kafkaClient) {
		plain.create()
		c := newTxnClient(plain)
		elsewhere := &protocol.AddOffsetsToTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Group: "g"}
		c.expect(call[protocol.TxnResponse](plain, protocol.AddOffsetsToTxn, elsewhere).Code, protocol.OK)
		c.end(true)
		c.begin()
		c.write(1) // after the marker that gives the transaction its number
		c.end(false)
		c.begin()
		c.end(false) // without a record
		c.begin()
		c.write(4)
		c.end(false)
		time.Sleep(time.Second)
		for _, version := range []int16{kafkaPython, kafkaGo, kafkaJS} {
			c.expect(c.batchesAt(version, 0), "r1 f2 r4 f5 end=6")
			c.expect(c.batchesAt(version, 2), "f2 r4 f5 end=6")
		}
		req := fetchFrom(0)
		req.ReadCommitted = true
		committed := call[protocol.ReceivedFetch](plain, protocol.Fetch, req).Topics[0].Partitions[0]
		c.expect(binary.BigEndian.Uint64(committed.Records), 1)
		c.expect(len(committed.Aborted), 2)
		c.expect(len(call[protocol.ReceivedFetch](plain, protocol.Fetch, fetchFrom(0)).Topics[0].Partitions[0].Aborted), 0)
	})
}
