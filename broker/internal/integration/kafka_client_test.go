package integration

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func kafkaAddr(node int) string { return fmt.Sprintf("node%d:9092", node) }

func withKafka(c *broker.Config, _ *broker.Env) { c.KafkaListen = kafkaAddr(int(c.Node)) }

// A kafkaClient speaks the newest version of each API to one broker.
type kafkaClient struct {
	*testing.T
	conn           net.Conn
	sent, received int32
}

func dialKafka(t *testing.T, cluster *testcluster.Cluster, node int) *kafkaClient {
	conn, err := cluster.Net.DialContext(t.Context(), "tcp", kafkaAddr(node))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &kafkaClient{T: t, conn: conn}
}

func newest(key protocol.Key) protocol.Header {
	if key == protocol.Fetch {
		return protocol.Header{Key: key, Version: 12} // the newest with topic names
	}
	return protocol.Header{Key: key, Version: protocol.APIs[key].MaxVersion}
}

func (c *kafkaClient) send(h protocol.Header, req any) {
	var e protocol.Encoder
	h.CorrelationID = c.sent
	c.sent++
	e.Request(h, req)
	c.conn.Write(e.Bytes) // the next read reports a failure
}

func (c *kafkaClient) readFrame() ([]byte, error) {
	var size uint32
	if err := binary.Read(c.conn, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	_, err := io.ReadFull(c.conn, frame)
	return frame, err
}

func receive[R any](c *kafkaClient, h protocol.Header) *R {
	c.Helper()
	frame, err := c.readFrame()
	c.expect(err, nil)
	c.expect(binary.BigEndian.Uint32(frame), c.received)
	c.received++
	if frame = frame[4:]; h.Format().Flexible && h.Key != protocol.APIVersions {
		frame = frame[1:]
	}
	resp := new(R)
	c.expect(protocol.Decode(frame, resp, h.Format()), nil)
	return resp
}

func call[R any](c *kafkaClient, key protocol.Key, req any) *R {
	c.Helper()
	c.send(newest(key), req)
	return receive[R](c, newest(key))
}

func (c *kafkaClient) expect(got, want any) {
	c.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		c.Fatalf("got %v, want %v", got, want)
	}
}

func (c *kafkaClient) expectClosed() {
	c.Helper()
	c.send(newest(protocol.APIVersions), &protocol.APIVersionsRequest{})
	if frame, err := c.readFrame(); err == nil {
		c.Fatalf("the connection is open and sent %x", frame)
	}
}

// create makes the topic "t" with one partition; settings are names and values.
func (c *kafkaClient) create(settings ...string) protocol.CreatedTopic {
	topic := protocol.NewTopic{Name: "t", Partitions: 1, Replicas: -1}
	for i := 0; i < len(settings); i += 2 {
		topic.Configs = append(topic.Configs, protocol.Config{Name: settings[i], Value: &settings[i+1]})
	}
	return call[protocol.CreateTopicsResponse](c, protocol.CreateTopics, &protocol.CreateTopicsRequest{Topics: []protocol.NewTopic{topic}}).Topics[0]
}

func (c *kafkaClient) describe() protocol.TopicMetadata {
	return call[protocol.MetadataResponse](c, protocol.Metadata, &protocol.MetadataRequest{Topics: []protocol.MetadataQuery{{Name: "t"}}, AutoCreate: 1}).Topics[0]
}

func inTopic[P any](p ...P) []protocol.Topic[P] {
	return []protocol.Topic[P]{{Name: "t", Partitions: p}}
}

// batch returns a Kafka batch of producer 1 with one record.
func batch(sequence int32, value string) []byte {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic})
	builder.Add(1000, nil, []byte(value), nil)
	buf, _ := builder.Build()
	b := wire.Batch(buf.B)
	b.SetProducer(1, 0, sequence)
	return append(b.AppendKafkaHeader(nil), b[wire.HeaderSize:]...)
}

func (c *kafkaClient) sendBatch(acks int16, records []byte) {
	c.send(newest(protocol.Produce), &protocol.ProduceRequest{Acks: acks, Topics: inTopic(protocol.ProducePartition{Records: records})})
}

func (c *kafkaClient) expectAck(code protocol.Code, offset int) {
	c.Helper()
	r := receive[protocol.ProduceResponse](c, newest(protocol.Produce)).Topics[0].Partitions[0]
	if r.Code != code || r.BaseOffset != int64(offset) {
		c.Fatalf("%+v, want code %d and offset %d", r, code, offset)
	}
}

func (c *kafkaClient) produce(records []byte, code protocol.Code, offset int) {
	c.Helper()
	c.sendBatch(-1, records)
	c.expectAck(code, offset)
}

func fetchFrom(offset int64) *protocol.FetchRequest {
	at := protocol.FetchPartition{LeaderEpoch: -1, Offset: offset, MaxBytes: 1 << 20}
	return &protocol.FetchRequest{MaxWaitMillis: 50_000, MinBytes: 1, MaxBytes: 1 << 20, SessionEpoch: -1,
		Topics: []protocol.FetchTopic[protocol.FetchPartition]{{Name: "t", Partitions: []protocol.FetchPartition{at}}}}
}

func (c *kafkaClient) fetch(offset int64) protocol.FetchResult {
	return call[protocol.FetchResponse](c, protocol.Fetch, fetchFrom(offset)).Topics[0].Partitions[0]
}
