package kafkaclients

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var franzCodecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(), "lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// franzRelay runs the steps of an application that relays events.
func (c *cluster) franzRelay(topic string) *application {
	var producer, consumer *kgo.Client
	options := []kgo.Opt{kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(100 * time.Millisecond)}
	step := func(words []string) (err error) {
		switch words[0] {
		case "set":
			if words[1] == "transactional.id" {
				options = append(options, kgo.TransactionalID(words[2]))
			} else {
				options = append(options, kgo.ProducerBatchCompression(franzCodecs[words[2]]))
			}
		case "new":
			producer = c.franz(options...)
		case "begin":
			return producer.BeginTransaction()
		case "commit", "abort":
			return producer.EndTransaction(c.ctx, words[0] == "commit")
		case "relay":
			var records []*kgo.Record
			for _, value := range words[1:] {
				id := []kgo.RecordHeader{{Key: "id", Value: []byte(value)}}
				records = append(records, &kgo.Record{Key: []byte(strings.Repeat("compressible", 20)), Value: []byte(value), Headers: id})
			}
			return producer.ProduceSync(c.ctx, records...).FirstErr()
		case "assign":
			consumer = c.franz(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		case "read":
			if got := consumer.PollRecords(c.ctx, 1).Records(); len(got) != 1 || string(got[0].Value) != words[1] {
				return fmt.Errorf("got %v", got)
			}
		}
		return nil
	}
	return &application{cluster: c, step: func(text string) string {
		if err := step(strings.Fields(text)); err != nil {
			return err.Error()
		}
		return "ok"
	}}
}

// Each producer is new, as after a restart, and sends the events of its predecessors again.
func TestRepeatsAreStoredOnce(t *testing.T) {
	require(t, "java", "mvn", "python3")
	for _, client := range []string{javaClient, librdkafka, franzGo} {
		t.Run(client, func(t *testing.T) {
			c := startCluster(t, 1)
			c.teralog("", "topic create t -p 1 -c dedup.header=id")
			a := c.franzRelay("t")
			if client != franzGo {
				settings := []string{"enable.idempotence=true", "linger.ms=100", "isolation.level=read_committed"}
				if client == javaClient {
					settings = append(settings, "max.poll.records=1")
				}
				a = c.startApplication(client, "t", settings...)
			}
			var events []string
			for codec := range franzCodecs {
				a.do("set compression.type "+codec, "new", "relay "+strings.Join(append(events, codec, codec), " "), "relay "+codec)
				events = append(events, codec)
			}
			a.do("set transactional.id relay")
			for codec := range franzCodecs {
				event := "in-" + codec
				a.do("set compression.type "+codec, "new", "init", "begin", "relay "+event+" "+codec, "abort")
				a.do("begin", "relay "+codec+" "+event, "relay "+event, "commit")
				a.do("begin", "relay "+event, "commit") // it has only a repeat
				events = append(events, event)
			}

			// The client retries a repeat of another open transaction until that has ended.
			other := c.franzRelay("t")
			other.do("set transactional.id other", "new", "begin", "relay contested")
			time.AfterFunc(time.Second, func() { other.step("abort") })
			a.do("begin", "relay contested", "commit")

			last := c.franzRelay("t")
			last.do("new", "relay contested")
			a.do("assign")
			for _, event := range append(events, "contested") {
				a.do("read " + event)
			}
			// The reader waits at a log that ends in repeats.
			read := make(chan string, 1)
			go func() { read <- a.step("read end") }()
			began, before := time.Now(), c.kafkaFetches()
			time.Sleep(3 * time.Second)
			if n := c.kafkaFetches() - before; n > 15*time.Since(began).Seconds() {
				t.Errorf("the reader has sent %v fetches while it waited", n)
			}
			last.do("relay end")
			c.equal("the last record", <-read, "ok")
		})
	}
}
