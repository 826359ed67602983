package kafkaclients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/IBM/sarama"
	kafkago "github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// codecs is indexed by Kafka's codec numbers.
var codecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

func (c *cluster) franz(options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.seeds...))...)
	c.must(err)
	c.Cleanup(client.Close)
	return client
}

func (c *cluster) poll(client *kgo.Client, n int) string {
	var got strings.Builder
	for n > 0 {
		fetches := client.PollRecords(c.ctx, n)
		c.must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { fmt.Fprintf(&got, "%s\n", r.Value) })
		n -= fetches.NumRecords()
	}
	return got.String()
}

func (c *cluster) writeWithFranz(topic string, codec int, text string) {
	compression := []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression()}
	var records []*kgo.Record
	for v := range strings.FieldsSeq(text) {
		records = append(records, &kgo.Record{Topic: topic, Value: []byte(v)})
	}
	c.must(c.franz(kgo.ProducerBatchCompression(compression[codec])).ProduceSync(c.ctx, records...).FirstErr())
}

func (c *cluster) writeWithSarama(topic string, codec int, text string) {
	config := sarama.NewConfig()
	config.Net.MaxOpenRequests, config.Producer.Idempotent, config.Producer.RequiredAcks = 1, true, sarama.WaitForAll
	config.Producer.Compression, config.Producer.Return.Successes = sarama.CompressionCodec(codec), true
	p, err := sarama.NewSyncProducer(c.seeds, config)
	c.must(err)
	defer p.Close()
	var messages []*sarama.ProducerMessage
	for v := range strings.FieldsSeq(text) {
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(v)})
	}
	c.must(p.SendMessages(messages))
}

func (c *cluster) writeWithKafkaGo(topic string, codec int, text string) {
	var messages []kafkago.Message
	for v := range strings.FieldsSeq(text) {
		messages = append(messages, kafkago.Message{Value: []byte(v)})
	}
	w := kafkago.Writer{Addr: kafkago.TCP(c.seeds...), Topic: topic, Compression: kafkago.Compression(codec), RequiredAcks: kafkago.RequireAll, BatchSize: len(messages)}
	defer w.Close()
	c.must(w.WriteMessages(c.ctx, messages...))
}

// A saramaMember reads a number of records as a member of a group.
type saramaMember struct {
	left int
	got  strings.Builder
}

func (*saramaMember) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*saramaMember) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (m *saramaMember) ConsumeClaim(s sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for message := range claim.Messages() {
		fmt.Fprintf(&m.got, "%s\n", message.Value)
		s.MarkMessage(message, "")
		if m.left--; m.left == 0 {
			break
		}
	}
	return nil
}

func (c *cluster) readWithSarama(topic, group string, n int) string {
	config := sarama.NewConfig()
	config.Consumer.Offsets.Initial = sarama.OffsetOldest
	g, err := sarama.NewConsumerGroup(c.seeds, group, config)
	c.must(err)
	defer g.Close()
	m := &saramaMember{left: n}
	c.must(g.Consume(c.ctx, []string{topic}, m))
	return m.got.String()
}

func (c *cluster) readWithKafkaGo(topic string, n int) string {
	r := kafkago.NewReader(kafkago.ReaderConfig{Brokers: c.seeds, Topic: topic, GroupID: "kafka-go", MaxWait: time.Second})
	defer r.Close()
	var got strings.Builder
	for range n {
		m, err := r.FetchMessage(c.ctx)
		c.must(err)
		fmt.Fprintf(&got, "%s\n", m.Value)
	}
	return got.String()
}

// TestCodecs has every client read what every client wrote, in every codec.
func TestCodecs(t *testing.T) {
	onClusters(t, func(c *cluster) {
		c.teralog("", "topic create t -p 1")
		var want string
		for codec, name := range codecs {
			for i, write := range []func(string, int, string){c.writeWithFranz, c.writeWithSarama, c.writeWithKafkaGo} {
				text := lines(fmt.Sprint(name, i), 1000)
				write("t", codec, text)
				want += text
			}
			if text := lines(name, 1000); name != "lz4" {
				c.teralog(text, "produce t -z "+name)
				want += text
			}
		}
		n := strings.Count(want, "\n")
		c.equal("native", c.teralog("", "consume t -o raw --from start --until-end"), want)
		c.equal("franz-go", c.poll(c.franz(kgo.ConsumeTopics("t")), n), want)
		c.equal("sarama", c.readWithSarama("t", "sarama", n), want)
		c.equal("kafka-go", c.readWithKafkaGo("t", n), want)
	})
}

func TestGroupOffsetsAreShared(t *testing.T) {
	onClusters(t, func(c *cluster) {
		c.teralog("", "topic create t -p 1")
		c.teralog("a\nb\nc\nd\ne\nf\n", "produce t")
		c.equal("native", c.teralog("", "consume t -o raw -g g --from start -n 2"), "a\nb\n")
		c.equal("sarama", c.readWithSarama("t", "g", 2), "c\nd\n")
		c.equal("native again", c.teralog("", "consume t -o raw -g g --until-end"), "e\nf\n")
	})
}

func TestCompactedTopic(t *testing.T) {
	c := startCluster(t, 1)
	c.teralog("", "topic create t -p 1 -c cleanup.policy=compact")
	for i := range 8 {
		c.teralog(fmt.Sprintf("k:%d\n", i), "produce t -K :")
	}
	c.teralog("", "topic compact t --yes")
	c.equal("franz-go", c.poll(c.franz(kgo.ConsumeTopics("t"), kgo.FetchMaxPartitionBytes(1)), 1), "7\n")
	c.equal("sarama", c.readWithSarama("t", "g", 1), "7\n")
	c.equal("kafka-go", c.readWithKafkaGo("t", 1), "7\n")
}

func TestFranzGoSuite(t *testing.T) {
	require(t)
	onClusters(t, func(c *cluster) {
		c.env = append(c.env, "KGO_SEEDS="+c.bootstrap, "KGO_TEST_RF=1", "KGO_TEST_RECORDS=2000", "KGO_TEST_MAX_TOPIC_PARTS=3")
		out := c.run("", "go", "test", "-v", "-vet=off", "github.com/twmb/franz-go/pkg/kgo", "-run", "^Test(GroupETL|TxnEtl|GroupSimple|Client_Produce)$")
		c.contains(out, "--- PASS: TestTxnEtl/sticky/848")
	})
}
