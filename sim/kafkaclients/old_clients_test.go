package kafkaclients

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/IBM/sarama"
	"github.com/twmb/franz-go/pkg/kgo"
)

// An oldClient writes the record "end" to the first of some topics, and then reads all of them in a group,
// up to such a record. It prints a line for each record, with its topic, offset and value. It has its
// defaults, except that it starts at the oldest record and, if it can, skips aborted ones.
type oldClient struct {
	name         string
	command      []string // which is given the servers and the topics; nil for sarama
	codecs       []string // that it can decode
	readsAborted bool
	needsKafka3  bool // Kafka 4 has dropped a version that it uses
}

// installOldClients sets the environment of c's commands. It returns the arguments of java before a source file.
func (c *cluster) installOldClients() (java []string, _ []oldClient) {
	if err := exec.Command("python3.9", "-V").Run(); err != nil { // the last one with a build of librdkafka 1.6
		c.Skip("python3.9: ", err)
	}
	dir := c.TempDir()
	c.run("", "python3.9", "-m", "pip", "install", "-q", "--no-compile", "--target", dir, "-r", "testdata/old/requirements.txt")
	c.run("", "npm", "install", "--prefix", dir, "--ignore-scripts", "--no-audit", "--no-fund", "kafkajs@2.2.4", "kafkajs-snappy@1.1.0")
	c.run("", "mvn", "-B", "-q", "-f", "testdata/old/pom.xml", "dependency:copy-dependencies", "-DoutputDirectory="+dir)
	c.env = append(os.Environ(), "TERALOG_SERVERS="+c.native, "PYTHONPATH="+dir, "NODE_PATH="+filepath.Join(dir, "node_modules"))
	java = []string{"-XX:TieredStopAtLevel=1", "-cp", dir + "/*"}
	python := func(library string) []string { return []string{"python3.9", "testdata/old/read.py", library} }
	return java, []oldClient{
		{name: "kafkajs", command: []string{"node", "testdata/old/read.js"}, codecs: []string{"none", "gzip", "snappy"}},
		{name: "kafka-python", command: python("kafka-python"), codecs: codecs, readsAborted: true},
		{name: "aiokafka", command: python("aiokafka"), codecs: codecs},
		{name: "librdkafka", command: python("librdkafka"), codecs: codecs, needsKafka3: true},
		{name: "java", command: slices.Concat([]string{"java"}, java, []string{"testdata/old/Read.java"}), codecs: codecs},
		{name: "sarama", codecs: codecs},
	}
}

// A saramaPrinter is the group member of an oldClient.
type saramaPrinter struct {
	saramaMember
	mu   sync.Mutex
	done func()
}

func (p *saramaPrinter) ConsumeClaim(_ sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		p.mu.Lock()
		fmt.Fprintf(&p.got, "%s %d %s\n", m.Topic, m.Offset, m.Value)
		if string(m.Value) == "end" {
			if p.left--; p.left == 0 {
				p.done()
			}
		}
		p.mu.Unlock()
	}
	return nil
}

func (c *cluster) runOldSarama(topics []string) string {
	config := sarama.NewConfig()
	config.Version, config.Producer.Return.Successes = sarama.V2_0_0_0, true
	config.Consumer.Offsets.Initial, config.Consumer.IsolationLevel = sarama.OffsetOldest, sarama.ReadCommitted
	p, err := sarama.NewSyncProducer(c.seeds, config)
	c.must(err)
	defer p.Close()
	_, _, err = p.SendMessage(&sarama.ProducerMessage{Topic: topics[0], Value: sarama.StringEncoder("end")})
	c.must(err)
	g, err := sarama.NewConsumerGroup(c.seeds, topics[0], config)
	c.must(err)
	defer g.Close()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	printer := &saramaPrinter{saramaMember: saramaMember{left: len(topics)}, done: cancel}
	c.must(g.Consume(ctx, topics, printer))
	return printer.got.String()
}

// inEachCodec returns the topics for some states of a log. Their producer uses the codec in their names.
func inEachCodec(states ...string) (topics []string) {
	for _, state := range states {
		for _, codec := range codecs {
			topics = append(topics, state+"-"+codec)
		}
	}
	return topics
}

// oldTopic returns the lines that an oldClient must print for a topic, and the codec of its batches.
func oldTopic(topic string) (printed, codec string) {
	parts := strings.Split(topic, "-")
	state, codec := parts[0], parts[len(parts)-1]
	if state == "aborted" {
		return fmt.Sprintf("%s committed\n%[1]s end\n", topic), codec
	}
	var b strings.Builder
	for n := range 600 {
		if state == "compacted" && n%2 == 0 && n != 598 || state == "purged" && n < purgedBefore {
			continue
		}
		fmt.Fprintf(&b, "%s %d %d%s\n", topic, n, n, strings.Repeat("x", 400))
	}
	return fmt.Sprint(&b, topic, " 600 end\n"), codec
}

const purgedBefore = 250 // inside a batch

// linesOf returns the lines about a topic. The offsets of transactions differ from Kafka's, and are left out.
func linesOf(topic, printed string) string {
	var b strings.Builder
	for line := range strings.Lines(printed) {
		switch words := strings.Fields(line); {
		case words[0] != topic:
		case strings.HasPrefix(topic, "aborted"):
			fmt.Fprintln(&b, topic, words[2])
		default:
			b.WriteString(line)
		}
	}
	return b.String()
}

// prepareOldTopics leaves topics in each state that the broker's own work can give a log.
func (c *cluster) prepareOldTopics(java []string) (topics []string) {
	source := startCluster(c.T, 1)
	source.env = append(slices.Clone(c.env), "TERALOG_SERVERS="+source.native)
	fill := func(c *cluster, topics []string, settings func(topic string) string) {
		for _, topic := range topics {
			c.teralog("", "topic create -p 1 "+topic+" "+settings(topic))
		}
		c.run("", "java", slices.Concat(java, []string{"testdata/old/Fill.java", c.bootstrap}, topics)...)
	}
	topics = inEachCodec("fresh", "compacted", "purged", "tiered", "aborted")
	// The last word is the topic's compression.type.
	topics = append(topics, "converted-lz4-none", "converted-lz4-gzip", "converted-zstd-snappy", "converted-snappy-lz4", "converted-gzip-zstd")
	c.teralog("", "topic create -p 1 elsewhere")
	fill(c, topics, func(topic string) string {
		switch parts := strings.Split(topic, "-"); parts[0] {
		case "compacted":
			return "-c cleanup.policy=compact"
		case "tiered":
			return "-c tier=on -c local.retention.age=1s -c segment.age=1s"
		case "converted":
			return "-c compression.type=" + strings.Replace(parts[2], "none", "uncompressed", 1)
		}
		return ""
	})
	fill(source, inEachCodec("restored", "mirrored"), func(string) string { return "" })

	backups := "file://" + c.TempDir()
	source.teralog("", "backup create --to "+backups)
	c.teralog("", "backup restore --yes --from "+backups+" --topics "+strings.Join(inEachCodec("restored"), ","))
	c.teralog("", "mirror create dr --topics mirrored-* --source "+source.native)
	for _, codec := range codecs {
		c.teralog("", "topic compact --yes compacted-"+codec)
		c.teralog("", fmt.Sprint("topic trim --purge --yes purged-", codec, " --before ", purgedBefore))
	}
	for _, topic := range inEachCodec("tiered") {
		c.eventually("the upload of "+topic, func() bool {
			var described struct {
				Partitions []struct {
					LocalBytes int `json:"local_bytes"`
					RemoteEnd  int `json:"remote_end"`
				}
			}
			c.must(json.Unmarshal([]byte(c.teralog("", "topic describe -o json "+topic)), &described))
			return described.Partitions[0].LocalBytes == 0 && described.Partitions[0].RemoteEnd > 600
		})
	}
	return append(topics, inEachCodec("restored", "mirrored")...)
}

// expectCodecs waits for the records of each topic, and checks how they are compressed.
func (c *cluster) expectCodecs(topics []string) {
	reader := c.franz(kgo.ConsumeTopics(topics...), kgo.MetadataMinAge(100*time.Millisecond))
	wrong := map[string]string{}
	for left := len(topics); left > 0; {
		fetches := reader.PollFetches(c.ctx)
		c.must(c.ctx.Err())
		for r := range fetches.RecordsAll() {
			if string(r.Value) == "end" {
				left--
			}
			if got := codecs[r.Attrs.CompressionType()]; !strings.HasSuffix(r.Topic, got) {
				wrong[r.Topic] = got
			}
		}
	}
	if len(wrong) > 0 {
		c.Errorf("topics have batches in another codec: %v", wrong)
	}
}

// With -against-kafka the clients read fresh topics from Kafka, which checks the test itself.
func TestOldClients(t *testing.T) {
	require(t, "java", "mvn", "node", "npm")
	var c *cluster
	var k *kafka
	if *againstKafka {
		k = startKafka(t, 1)
		c = k.cluster
	} else {
		c = startCluster(t, 1, "--tier-url", "file://"+t.TempDir())
	}
	java, clients := c.installOldClients()
	topics, create := inEachCodec("fresh", "aborted"), func(topic string) { c.teralog("", "topic create -p 1 "+topic) }
	if k == nil {
		topics = c.prepareOldTopics(java)
	} else {
		create = func(topic string) { k.create(topic, 1) }
		for _, topic := range append(topics, "elsewhere") {
			create(topic)
		}
		c.run("", "java", slices.Concat(java, []string{"testdata/old/Fill.java", c.bootstrap}, topics)...)
	}
	c.expectCodecs(topics)

	for _, client := range clients {
		create(client.name)
	}
	for _, client := range clients {
		t.Run(client.name, func(t *testing.T) {
			if k != nil && client.needsKafka3 {
				t.Skip("it cannot find the start of a log on Kafka 4")
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience/2)
			defer cancel()
			c := *c
			c.T, c.ctx = t, ctx
			own := append([]string{client.name}, slices.DeleteFunc(slices.Clone(topics), func(topic string) bool {
				_, codec := oldTopic(topic)
				return !slices.Contains(client.codecs, codec) || client.readsAborted && strings.HasPrefix(topic, "aborted")
			})...)
			var printed string
			if client.command == nil {
				printed = c.runOldSarama(own)
			} else {
				stdout, stderr, err := c.try("", client.command[0], slices.Concat(client.command[1:], []string{c.bootstrap}, own)...)
				if printed = stdout; err != nil {
					t.Errorf("%v: %s", err, tail(stderr))
				}
			}
			c.equal("its own record", linesOf(client.name, printed), client.name+" 0 end\n")
			for _, topic := range own[1:] {
				want, _ := oldTopic(topic)
				if got := linesOf(topic, printed); got != want {
					t.Errorf("%s: got %d records, want %d:\n%.200s", topic, strings.Count(got, "\n"), strings.Count(want, "\n"), got)
				}
			}
		})
	}
}
