package integration

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A compressedTopic is partition 0 of the topic "t", through the native protocol.
type compressedTopic struct {
	*kafkaClient
	cluster *testcluster.Cluster
	id      wire.TopicID
	leader  int
	site    string
}

func onCompressedTopic(t *testing.T, nodes int, codec string, f func(*compressedTopic), options ...testcluster.Option) {
	onCluster(t, nodes, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.expect(c.create("compression.type", codec).Message, "")
		leader := int(c.describe().Partitions[0].Leader)
		f(&compressedTopic{dialKafka(c.T, cluster, leader), cluster, cluster.Broker(1).Image().Topic("t").ID, leader, ""})
	}, options...)
}

func compressible(n int) string { return strings.Repeat(fmt.Sprint("order ", n), 200) }

// request returns a write of one record by producer 2.
func (c *compressedTopic) request(sequence int32, value string, codec wire.Codec) *wire.ProduceRequest {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: c.id, Producer: 2, BaseSequence: sequence, Codec: codec, MaxBytes: 4 << 20})
	builder.Add(1000, []byte("key"), []byte(value), nil)
	buf, _ := builder.Build()
	return &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 5000, Batches: []wire.Batch{buf.B}}
}

func (c *compressedTopic) dial() *rpc.Conn {
	c.Helper()
	conn, err := rpc.Dial(c.Context(), c.cluster.Net, c.site+testcluster.Addr(c.leader), rpc.DialOptions{})
	if err != nil {
		c.Fatal(err)
	}
	return conn
}

func (c *compressedTopic) write(req *wire.ProduceRequest, code wire.Code, offset wire.Offset) {
	c.Helper()
	var resp wire.ProduceResponse
	conn := c.dial()
	defer conn.Close()
	if err := conn.Do(c.Context(), req, &resp); err != nil || resp.Results[0].Code != code || resp.Results[0].Base != offset {
		c.Fatalf("got %+v, %v; want %v at offset %d", resp.Results, err, code, offset)
	}
}

func (c *compressedTopic) set(codec string) {
	c.Helper()
	c.expect(c.configure(topicResource, "t", "compression.type="+codec), protocol.OK)
	time.Sleep(time.Second)
}

// stored returns the codecs and values of the partition's batches.
func (c *compressedTopic) stored() (codecs []wire.Codec, values []string) {
	c.Helper()
	at := wire.FetchPartition{Topic: c.id, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 16 << 20}
	var resp wire.FetchResponse
	conn := c.dial()
	defer conn.Close()
	buf, err := conn.DoBuf(c.Context(), &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 16 << 20, Partitions: []wire.FetchPartition{at}}, &resp)
	if err != nil {
		c.Fatal(err)
	}
	defer buf.Release()
	for batch, err := range wire.Batches(resp.Partitions[0].Data) {
		if err == nil {
			err = batch.Verify()
		}
		if err == nil {
			codecs = append(codecs, batch.Codec())
			err = batch.Records(new(wire.Decoder), func(r *wire.Record) error {
				values = append(values, string(r.Value))
				return nil
			})
		}
		if err != nil {
			c.Fatal(err)
		}
	}
	return codecs, values
}

func TestCompressionLeavesOtherBatchesAlone(t *testing.T) {
	noise := make([]byte, 4096)
	rand.NewChaCha8([32]byte{}).Read(noise)
	for _, codec := range []string{"gzip", "snappy", "lz4", "zstd"} {
		onCompressedTopic(t, 1, codec, func(c *compressedTopic) {
			want := []string{compressible(0), compressible(1), string(noise), "small"}
			for n, sent := range []wire.Codec{wire.None, wire.Snappy, wire.None, wire.None} {
				c.write(c.request(int32(n), want[n], sent), wire.CodeOK, wire.Offset(n))
			}
			c.write(c.request(4, string(bytes.Repeat([]byte{1}, 2<<20)), wire.None), wire.CodeTooLarge, -1)
			codecs, values := c.stored()
			c.expect(codecs, "["+codec+" snappy none none]")
			c.expect(values, want)
		})
	}
}

// compressedBatch is batch with a codec.
func compressedBatch(sequence int32, value string, codec wire.Codec) []byte {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic, Producer: 1, BaseSequence: sequence, MaxBytes: 4 << 20})
	builder.Add(1000, nil, []byte(value), nil)
	buf, _ := builder.Build()
	b := wire.Batch(buf.B).Compress(codec)
	return append(b.AppendKafkaHeader(nil), b[wire.HeaderSize:]...)
}

var kafkaCodecs = []wire.Codec{wire.Gzip, wire.Snappy, wire.LZ4, wire.Zstd, wire.Xerial}

func TestLeaderConvertsTheCodecsOfKafkaProducers(t *testing.T) {
	f := func(setting, stored string) {
		onCompressedTopic(t, 1, setting, func(c *compressedTopic) {
			var want []string
			for n, sent := range kafkaCodecs {
				want = append(want, compressible(n))
				c.produce(compressedBatch(int32(n), want[n], sent), protocol.OK, n)
			}
			codecs, values := c.stored()
			c.expect(codecs, stored)
			c.expect(values, want)

			for _, next := range []string{setting, "producer", "lz4"} {
				c.set(next)
				for n, sent := range kafkaCodecs {
					c.produce(compressedBatch(int32(n), want[n], sent), protocol.OK, n)
					c.produce(compressedBatch(int32(n), compressible(9), sent), protocol.InvalidRecord, -1)
				}
			}
		})
	}
	f("producer", "[gzip snappy lz4 zstd xerial]")
	f("uncompressed", "[none none none none none]")
	f("gzip", "[gzip gzip gzip gzip gzip]")
	f("snappy", "[snappy snappy snappy snappy xerial]")
	f("lz4", "[lz4 lz4 lz4 lz4 lz4]")
	f("zstd", "[zstd zstd zstd zstd zstd]")
}

func TestConvertedBatchMayGrowUpToASegment(t *testing.T) {
	onCompressedTopic(t, 1, "uncompressed", func(c *compressedTopic) {
		c.expect(c.configure(topicResource, "t", "segment.bytes=3000000"), protocol.OK)
		time.Sleep(time.Second)
		c.produce(compressedBatch(0, strings.Repeat("x", 2_000_000), wire.LZ4), protocol.OK, 0)
		c.produce(compressedBatch(1, strings.Repeat("x", 3_000_000), wire.LZ4), protocol.OK, 1)
		codecs, _ := c.stored()
		c.expect(codecs, "[none lz4]")
	})
}

func TestConversionsWaitForMemory(t *testing.T) {
	const batches, size, memory = 12, 3 << 20, 32 << 20
	f := func(perRequest int) {
		onCompressedTopic(t, 3, "uncompressed", func(c *compressedTopic) {
			c.cluster.Kill(c.leader%3 + 1) // no write is acknowledged for some seconds
			value := strings.Repeat("x", size)
			for first := 0; first < batches; first += perRequest {
				var partitions []protocol.ProducePartition
				for n := range perRequest {
					partitions = append(partitions, protocol.ProducePartition{Records: compressedBatch(int32(first+n), value, wire.Snappy)})
				}
				c.send(newest(protocol.Produce), &protocol.ProduceRequest{Acks: -1, Topics: inTopic(partitions...)})
			}
			synctest.Wait()
			web := anonymous(c.T, c.cluster.Broker(c.leader))
			if used := web.metric("teralog_request_memory_bytes", ""); used < size || used > memory*0.6 {
				c.Errorf("%.0f bytes are charged; want a converted batch or more, and space for other requests", used)
			}
			for first := 0; first < batches; first += perRequest {
				for n, r := range receive[protocol.ProduceResponse](c.kafkaClient, newest(protocol.Produce)).Topics[0].Partitions {
					if r.Code != protocol.OK || r.BaseOffset != int64(first+n) {
						c.Fatalf("batch %d: %+v", first+n, r)
					}
				}
			}
			if stored := web.metric("teralog_produce_bytes_total", ""); stored < batches*size {
				c.Errorf("%.0f bytes are stored, so some batches are still compressed", stored)
			}
			synctest.Wait()
			if used := web.metric("teralog_request_memory_bytes", ""); used >= 1<<20 {
				c.Errorf("%.0f bytes are still charged", used)
			}
		}, func(c *broker.Config, _ *broker.Env) { c.Memory = memory })
	}
	f(1)
	f(batches / 2) // a request outgrows the memory for conversions
}

// kafka-python and aiokafka decode zstd, and fetch with a version from before it.
func TestEveryFetchVersionGetsZstd(t *testing.T) {
	onCompressedTopic(t, 1, "producer", func(c *compressedTopic) {
		c.produce(compressedBatch(0, compressible(0), wire.Zstd), protocol.OK, 0)
		for version := int16(kafkaPython); version <= kafkaJS; version++ {
			c.expect(c.batchesAt(version, 0), "r0 end=1")
		}
	})
}

func TestCompressionKeepsTheOrderOfAConnection(t *testing.T) {
	onCompressedTopic(t, 1, "gzip", func(c *compressedTopic) {
		const n = 60
		for i := range n { // a small batch needs no worker, and could overtake
			c.sendBatch(-1, batch(int32(i), strings.Repeat(compressible(i), i%3*10)))
		}
		for i := range n {
			c.expectAck(protocol.OK, i)
		}
		codecs, _ := c.stored()
		c.expect(codecs[:3], "[none gzip gzip]")
	})
}

func TestRetriesAcrossChangesOfCompression(t *testing.T) {
	onCompressedTopic(t, 3, "producer", func(c *compressedTopic) {
		settings, written := []string{"producer", "lz4", "zstd", "uncompressed"}, 0
		retryAll := func() {
			c.Helper()
			for n := range written {
				conditional := c.request(int32(n), compressible(n), wire.None)
				conditional.Conditional, conditional.ExpectedEnd = true, wire.Offset(2*n)
				c.write(conditional, wire.CodeOK, wire.Offset(2*n))
				c.produce(batch(int32(n), compressible(n)), protocol.OK, 2*n+1)
				c.write(c.request(int32(n), compressible(9), wire.None), wire.CodeSequenceReused, -1)
				c.produce(batch(int32(n), compressible(9)), protocol.InvalidRecord, -1)
			}
		}
		for _, codec := range settings {
			c.set(codec)
			written++
			retryAll() // the last one is new
		}

		c.set("snappy")
		c.cluster.Stop(c.leader)
		time.Sleep(5 * time.Second)
		c.leader = int(dialKafka(c.T, c.cluster, c.leader%3+1).describe().Partitions[0].Leader)
		c.kafkaClient = dialKafka(c.T, c.cluster, c.leader)
		retryAll()
		codecs, _ := c.stored()
		c.expect(codecs, "[none none lz4 lz4 zstd zstd none none]")
	})
}

func TestRetryOfADeletedOriginalIsNotRefused(t *testing.T) {
	onCompressedTopic(t, 1, "lz4", func(c *compressedTopic) {
		c.write(c.request(0, compressible(0), wire.None), wire.CodeOK, 0)
		c.produce(batch(0, compressible(0)), protocol.OK, 1)
		c.expect(c.cluster.Call(1, &wire.TrimRequest{Topic: c.id, Before: 2}, new(wire.TrimResponse)), nil)
		c.write(c.request(0, compressible(0), wire.None), wire.CodeOK, 0)
		c.set("producer")
		c.write(c.request(0, compressible(0), wire.None), wire.CodeTimeout, -1)
		c.produce(batch(0, compressible(0)), protocol.RequestTimedOut, -1)
		c.write(c.request(1, compressible(1), wire.None), wire.CodeOK, 2)
	})
}

func TestCopyFollowsCompressionAndKeepsItsBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 1)
		a.create("orders", 1)
		source := &compressedTopic{&kafkaClient{T: t}, a.Cluster, a.Broker(1).Image().Topic("orders").ID, 1, "a"}
		source.write(source.request(0, compressible(0), wire.None), wire.CodeOK, 0)
		for n, codec := range []wire.Codec{wire.LZ4, wire.Zstd} {
			a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: "compression.type", Value: codec.String()}}}))
			source.write(source.request(int32(n+1), compressible(n), wire.None), wire.CodeOK, wire.Offset(n+1))
			if n == 0 {
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			}
			b.settle("dr")
			b.Await("the setting", func() bool { return b.Broker(1).Image().Topic("orders").Config.Compression == codec })
		}
		copied := &compressedTopic{&kafkaClient{T: t}, b.Cluster, b.Broker(1).Image().Topic("orders").ID, 1, "b"}
		codecs, _ := copied.stored()
		b.want("codecs of the copy", codecs, "[none lz4 zstd]")
	})
}

// A lostResponse closes the connection at the first response after it is armed, and calls back.
type lostResponse struct {
	wire.Dialer
	armed *atomic.Pointer[func()]
}

func (d lostResponse) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := d.Dialer.DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &lostResponseConn{Conn: conn, armed: d.armed}, nil
}

type lostResponseConn struct {
	net.Conn
	armed *atomic.Pointer[func()]
}

func (c *lostResponseConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if f := c.armed.Swap(nil); f != nil {
		(*f)()
		return 0, cmp.Or(c.Close(), io.EOF)
	}
	return n, err
}

func TestCompressedTransactionsWithRetriesCompactionAndTheKeyIndex(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		a.create("state", 1, settings("compression.type=lz4 cleanup.policy=compact index.keys=on")...)
		var armed atomic.Pointer[func()]
		c := value(client.New(client.Options{Servers: a.addrs, Dialer: lostResponse{a.Net, &armed}}))(a)
		defer c.Close()
		p := value(c.NewTxnProducer(a.ctx, "t", client.TxnOptions{}))(a)
		defer p.Close()
		write := func(key string, n int) wire.Offset {
			return value(p.Produce(a.ctx, client.Record{Topic: "state", Key: []byte(key), Value: []byte(compressible(n))}))(a).Offset
		}
		a.must(p.Begin())
		write("kept", 0)
		for n, codec := range []string{"zstd", "producer", "gzip"} {
			change := func() { a.set("state", "compression.type", codec) }
			armed.Store(&change)
			a.want("offset of the retry", write("replaced", n+1), n+1)
			a.want("the response was lost", armed.Load() == nil, true)
		}
		a.must(p.Commit(a.ctx))
		time.Sleep(time.Minute)
		value(a.CompactTopic(a.ctx, "state"))(a)
		time.Sleep(time.Minute)
		a.holds("state", "0:"+compressible(0)+" 3:"+compressible(3))
		search := value(a.NewConsumer(client.ConsumerOptions{Filter: &wire.Filter{Key: []byte("replaced")}}))(a)
		defer search.Close()
		a.must(search.Assign(a.ctx, "state", 0, client.Range{From: client.Start(), To: client.End()}))
		found := value(search.Poll(a.ctx))(a)
		a.want("found by key", []any{len(found), found[0].Offset}, "[1 3]")
	})
}
