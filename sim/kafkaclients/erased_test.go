package kafkaclients

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	kafkago "github.com/segmentio/kafka-go"
	"github.com/twmb/franz-go/pkg/kgo"
)

// erasedLogs lists the batches of some topics. A batch has the records k, which are kept, and x, which are
// erased. One that ends in + or - is a transaction that commits or aborts.
var erasedLogs = map[string]string{
	"thinned": "k kxkx", "emptied": "k xx", "nothing": "x",
	"committed": "k+ x+", "aborted": "k+ xx-", "between": "x- k+ x+ xk+",
}

func (c *cluster) writeErasedLog(topic, batches string) {
	c.teralog("", "topic create -p 1 "+topic)
	options := []kgo.Opt{kgo.DefaultProduceTopic(topic), kgo.ManualFlushing(), kgo.ProducerBatchCompression(kgo.GzipCompression())}
	transactional := strings.ContainsAny(batches, "+-")
	if transactional {
		options = append(options, kgo.TransactionalID(topic))
	}
	p := c.franz(options...)
	for batch := range strings.FieldsSeq(batches) {
		if transactional {
			c.must(p.BeginTransaction())
		}
		for _, value := range strings.TrimRight(batch, "+-") {
			p.Produce(c.ctx, &kgo.Record{Key: []byte(strings.Repeat("compressible", 20)), Value: []byte{byte(value)}}, nil)
		}
		if c.must(p.Flush(c.ctx)); transactional {
			c.must(p.EndTransaction(c.ctx, kgo.TransactionEndTry(strings.HasSuffix(batch, "+"))))
		}
	}
}

// runKafkaGo behaves like an oldClient, but writes nothing.
func (c *cluster) runKafkaGo(topics []string) (printed string) {
	r := kafkago.NewReader(kafkago.ReaderConfig{Brokers: c.seeds, GroupTopics: topics, GroupID: "kafka-go", MaxWait: time.Second})
	defer r.Close()
	for strings.Count(printed, " end\n") < len(topics) {
		m, err := r.FetchMessage(c.ctx)
		if err != nil {
			c.Errorf("kafka-go: %v", err)
			break
		}
		printed += fmt.Sprintf("%s %d %s\n", m.Topic, m.Offset, m.Value)
	}
	return printed
}

func (c *cluster) kafkaFetches() (n float64) {
	resp, err := http.Get(strings.TrimSuffix(c.brokers[0].Console, "/") + "/metrics")
	c.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	c.must(err)
	_, value, _ := strings.Cut(string(text), `teralog_kafka_requests_total{api="Fetch"} `)
	_, err = fmt.Sscan(value, &n)
	c.must(err)
	return n
}

// The clients wait at the end of each log for a while, and then get one more record.
func TestOldClientsReadErasedLogs(t *testing.T) {
	require(t, "java", "mvn", "node", "npm")
	c := startCluster(t, 1)
	_, clients := c.installOldClients()
	var topics []string
	for topic, batches := range erasedLogs {
		c.writeErasedLog(topic, batches)
		topics = append(topics, topic)
	}
	c.teralog("", "erasure create --filter value=x --wait --yes "+strings.Join(topics, " "))

	var readers sync.WaitGroup
	clients = append(clients, oldClient{name: "kafka-go"})
	for _, client := range clients {
		c.teralog("", "topic create -p 1 "+client.name)
		readers.Go(func() {
			own, printed := append([]string{client.name}, topics...), ""
			switch client.name {
			case "kafka-go":
				printed = c.runKafkaGo(topics)
			case "sarama":
				printed = c.runOldSarama(own)
			default:
				stdout, stderr, err := c.try("", client.command[0], slices.Concat(client.command[1:], []string{c.bootstrap}, own)...)
				if printed = stdout; err != nil {
					t.Errorf("%s: %v: %s", client.name, err, tail(stderr))
				}
			}
			got := map[string]string{}
			for line := range strings.Lines(printed) { // some clients deliver transaction markers, from Kafka too
				if words := strings.Fields(line); len(words) == 3 && slices.Contains([]string{"k", "x", "end"}, words[2]) {
					got[words[0]] += words[2]
				}
			}
			for topic, batches := range erasedLogs {
				if want := strings.Repeat("k", strings.Count(batches, "k")) + "end"; got[topic] != want {
					t.Errorf("%s reads %q from %s, want %q", client.name, got[topic], topic, want)
				}
			}
		})
	}
	for _, client := range clients {
		c.eventually("the group "+client.name, func() bool {
			out, _, _ := c.try("", binary, "group", "describe", client.name)
			return strings.Contains(strings.ToLower(out), "stable")
		})
	}
	const window, perSecond = 5 * time.Second, 15 // fetches of one client for one topic
	time.Sleep(window)
	began, before := time.Now(), c.kafkaFetches()
	time.Sleep(window)
	fetches := c.kafkaFetches() - before
	if t.Logf("%v fetches while the clients waited", fetches); fetches > time.Since(began).Seconds()*float64(perSecond*len(clients)*len(topics)) {
		t.Errorf("a client spins:\n%s", c.teralog("", "client ls"))
	}
	for _, topic := range topics {
		c.teralog("end\n", "produce "+topic)
	}
	readers.Wait()
}
