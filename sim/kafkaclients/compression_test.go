package kafkaclients

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var leaderCodecs = []string{"lz4", "snappy", "zstd", "gzip"}

// jsonOrders returns n lines of about 300 bytes.
func jsonOrders(n int) string {
	r, pick := rand.New(rand.NewPCG(1, 1)), func(r *rand.Rand, words ...string) string { return words[r.IntN(len(words))] }
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, `{"order":"order-%d","customer":"customer-%d","status":%q,"created":%d,"currency":"EUR","items":[`,
			i, r.IntN(50_000), pick(r, "created", "paid", "shipped"), 1_800_000_000_000+int64(i)*7)
		for range 2 {
			fmt.Fprintf(&b, `{"sku":"sku-%d","quantity":%d,"price":%d.99},`, r.IntN(2000), 1+r.IntN(4), r.IntN(200))
		}
		fmt.Fprintf(&b, `{}],"address":{"street":"%d %s Street","city":%q,"country":"DE"}}`+"\n",
			r.IntN(300), pick(r, "Main", "Station", "Market"), pick(r, "Berlin", "Hamburg", "Munich", "Cologne"))
	}
	return b.String()
}

// storedBytes returns the size of a topic's logs.
func (c *cluster) storedBytes(topic string) (total int64) {
	resp, err := kmsg.NewPtrDescribeLogDirsRequest().RequestWith(c.ctx, c.franz())
	c.must(err)
	for _, dir := range resp.Dirs {
		for _, t := range dir.Topics {
			for _, p := range t.Partitions {
				if t.Topic == topic {
					total += p.Size
				}
			}
		}
	}
	return total
}

func TestClientsReadWhatTheLeaderCompresses(t *testing.T) {
	require(t, "kcat", "java", "mvn")
	c, orders := startCluster(t, 1), jsonOrders(2000)
	c.teralog("", "topic create t -p 1")
	for _, codec := range leaderCodecs {
		c.teralog("", "topic alter t --yes -c compression.type="+codec)
		before := c.storedBytes("t")
		c.run(orders, "kcat", "-b", c.bootstrap, "-P", "-t", "t", "-X", "transactional.id=writer", "-X", "linger.ms=1000")
		if grown := c.storedBytes("t") - before; grown > int64(len(orders)/2) {
			t.Errorf("%s stores %d bytes in %d", codec, len(orders), grown)
		}
	}
	want := strings.Repeat(orders, len(leaderCodecs))
	c.equal("kcat", c.run("", "kcat", "-b", c.bootstrap, "-C", "-t", "t", "-e", "-X", "check.crcs=true"), want)
	c.equal("native", c.teralog("", "consume t -o raw --from start --until-end"), want)
	c.equal("Java", c.tool("consumer.ConsoleConsumer", fmt.Sprint("--topic t --partition 0 --offset 0 --max-messages ", 2000*len(leaderCodecs))), want)
}

// cpuTime returns what a process has used so far, from Linux's count for each of its threads.
func (c *cluster) cpuTime(pid int) (total time.Duration) {
	threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	c.must(err)
	for _, name := range threads {
		text, _ := os.ReadFile(name) // the thread may have ended
		first, _, _ := strings.Cut(string(text), " ")
		nanos, _ := strconv.ParseInt(first, 10, 64)
		total += time.Duration(nanos)
	}
	return total
}

// TestCompressionBesideKafka logs the disk and CPU that one broker of each kind takes for the
// same uncompressed batches, of Java's default size. Only the disk is checked.
//
//	TEST_LONG=1 go test -run CompressionBesideKafka -v
func TestCompressionBesideKafka(t *testing.T) {
	require(t, "java", "mvn")
	if os.Getenv("TEST_LONG") == "" {
		t.Skip("needs TEST_LONG=1")
	}
	t.Setenv("_JAVA_OPTIONS", "-XX:TieredStopAtLevel=4") // Kafka gets its optimizing compiler
	const warmUps, rounds = 120, 30
	orders := strings.Split(strings.TrimSpace(jsonOrders(20_000)), "\n")
	measure := func(c *cluster, pid int, topic string) (int64, time.Duration) {
		producer := c.franz(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.ProducerBatchMaxBytes(16<<10), kgo.ProducerLinger(20*time.Millisecond), kgo.MaxBufferedRecords(len(orders)))
		var began time.Duration
		for round := range warmUps + rounds {
			if round == warmUps {
				began = c.cpuTime(pid)
			}
			records := make([]*kgo.Record, len(orders))
			for i, order := range orders {
				records[i] = kgo.StringRecord(order)
			}
			c.must(producer.ProduceSync(c.ctx, records...).FirstErr())
		}
		cpu := c.cpuTime(pid) - began
		return c.storedBytes(topic) / (warmUps + rounds), cpu / rounds
	}
	k, c := startKafka(t, 1), startCluster(t, 1)
	k.ctx, c.ctx = t.Context(), t.Context() // the warm-ups outlast patience
	for _, codec := range append([]string{"producer"}, leaderCodecs...) {
		k.create(codec, 1, "compression.type="+codec)
		c.teralog("", "topic create "+codec+" -p 1 -c compression.type="+codec)
		kafkaBytes, kafkaCPU := measure(k.cluster, k.nodes[0].Process.Pid, codec)
		bytes, cpu := measure(c, c.brokers[0].PID, codec)
		t.Logf("%-8s for 20,000 orders: %d bytes, %.2f of Kafka's %d; %v of CPU, %.2f of Kafka's %v", codec,
			bytes, float64(bytes)/float64(kafkaBytes), kafkaBytes,
			cpu.Round(100*time.Microsecond), float64(cpu)/float64(kafkaCPU), kafkaCPU.Round(100*time.Microsecond))
		if bytes == 0 || bytes > kafkaBytes*11/10 {
			t.Errorf("%s takes more than 1.1 times Kafka's disk", codec)
		}
	}
}
