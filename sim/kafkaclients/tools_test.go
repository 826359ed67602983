package kafkaclients

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestKcat(t *testing.T) {
	require(t, "kcat")
	onClusters(t, func(c *cluster) {
		c.teralog("", "topic create t -p 1")
		var want string
		for _, codec := range codecs {
			c.run(lines(codec, 1000), "kcat", "-b", c.bootstrap, "-P", "-t", "t", "-z", codec)
			want += lines(codec, 1000)
		}
		c.equal("kcat", c.run("", "kcat", "-b", c.bootstrap, "-X", "check.crcs=true", "-X", "auto.offset.reset=earliest", "-e", "-G", "g", "t"), want)
		c.equal("native", c.teralog("", "consume t -o raw --from start --until-end"), want)
	})
}

// The steps are those of "Added partitions" in queues.md: no Kafka producer runs during the growth.
func TestKcatAndAGrowingStrictQueue(t *testing.T) {
	require(t, "kcat")
	c := startCluster(t, 1)
	c.teralog("", "topic create orders -p 2")
	c.teralog("", "group alter shipping -c share.order=strict")
	produce := func(event string) {
		var text string
		for n := range 20 {
			text += fmt.Sprintf("order-%d:%s\n", n, event)
		}
		c.run(text, "kcat", "-b", c.bootstrap, "-P", "-t", "orders", "-K", ":", "-X", "partitioner=murmur2_random", "-X", "enable.idempotence=true")
	}
	produce("paid")
	c.teralog("", "topic add-partitions orders -p 4 --yes")
	produce("shipped")

	seen := filepath.Join(c.TempDir(), "seen")
	worker := c.file("#!/bin/sh", "cat >>"+seen, "exit 3")
	c.must(os.Chmod(worker, 0o700))
	_, _, err := c.try("", binary, strings.Fields("consume orders -g shipping --until-end --permanent-exit 3 --exec "+worker)...)
	c.equal("the end of a run with dead letters", fmt.Sprint(err), "exit status 8")
	text := string(c.readFile(seen))
	c.equal("rejected payments, and shipments", fmt.Sprint(strings.Count(text, "paid"), strings.Count(text, "shipped")), "20 0")
}

var fetchJars = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("mvn", "-B", "-q", "-f", "testdata/pom.xml", "dependency:copy-dependencies", "-DoutputDirectory="+workDir).CombinedOutput()
})

// jars returns the class path of Kafka's jars.
func (c *cluster) jars() string {
	jars := os.Getenv("KAFKA_JARS")
	if jars == "" {
		if out, err := fetchJars(); err != nil {
			c.Fatalf("%v: %s", err, out)
		}
		jars = workDir
	}
	return jars + "/*"
}

// java returns the arguments that run a class or source file with Kafka's jars.
func (c *cluster) java(main string, args ...string) []string {
	return javaWith(c.jars(), main, args...)
}

func javaWith(classPath, main string, args ...string) []string {
	return append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", classPath, main}, args...)
}

func (c *cluster) toolArgs(class, args string) []string {
	return c.java("org.apache.kafka.tools."+class, strings.Fields(args+" --bootstrap-server "+c.bootstrap)...)
}

func (c *cluster) tool(class, args string) string {
	c.Helper()
	return c.run("", "java", c.toolArgs(class, args)...)
}

func (c *cluster) file(lines ...string) string {
	name := filepath.Join(c.TempDir(), "file")
	c.must(os.WriteFile(name, []byte(strings.Join(lines, "\n")), 0o600))
	return name
}

func TestJavaTools(t *testing.T) {
	require(t, "java", "mvn")
	const groups = "consumer.group.ConsumerGroupCommand"
	onClusters(t, func(c *cluster) {
		c.tool("TopicCommand", "--create --topic t --partitions 1 --config retention.ms=3600000")
		for _, codec := range []string{"snappy", "lz4", "zstd"} {
			c.contains(c.tool("ProducerPerformance", "--topic t --num-records 5000 --record-size 100 --throughput -1 --command-property compression.type="+codec), "5000 records sent")
		}
		c.equal("bytes read natively", len(c.teralog("", "consume t -o raw --from start --until-end")), 15000*101)
		c.contains(c.tool("ConsumerPerformance", "--topic t --num-records 15000 --group g --timeout 100000"), ", 15000,")
		c.tool(groups, "--group g --topic t --reset-offsets --to-offset 14000 --execute")
		c.contains(c.tool(groups, "--group g --describe"), "g t 0 14000 15000 1000")
		c.tool("TopicCommand", "--alter --topic t --partitions 2")
		described := c.tool("TopicCommand", "--describe --topic t")
		c.contains(described, "PartitionCount: 2")
		c.contains(described, "retention.ms=3600000")
	})
}

func TestConnect(t *testing.T) {
	require(t, "java", "mvn")
	onClusters(t, func(c *cluster) {
		const connect = "org.apache.kafka.connect."
		want, sink := lines("line", 1000), c.file()
		c.teralog("", "topic create t -p 1")
		c.background(exec.Command("java", c.java(connect+"cli.ConnectStandalone",
			c.file("bootstrap.servers="+c.bootstrap, "listeners=http://127.0.0.1:0", "plugin.discovery=service_load", "offset.storage.file.filename="+c.TempDir()+"/offsets",
				"key.converter="+connect+"storage.StringConverter", "value.converter="+connect+"storage.StringConverter"),
			c.file("name=source", "connector.class=FileStreamSource", "topic=t", "file="+c.file(want)),
			c.file("name=sink", "connector.class=FileStreamSink", "topics=t", "file="+sink))...))
		c.eventually("the sink's file", func() bool {
			got, _ := os.ReadFile(sink)
			return string(got) == want
		})
	})
}

// TestStreamsExactlyOnce kills a broker under a word count. The application has
// no cache, so a word's committed counts must be 1, 2, 3 and so on to its total.
func TestStreamsExactlyOnce(t *testing.T) {
	require(t, "java", "mvn")
	onClusters(t, func(c *cluster) {
		c.teralog("", "topic create text -p 3")
		c.teralog("", "topic create counts -p 3")
		c.background(exec.Command("java", c.java("testdata/WordCount.java", c.bootstrap, c.TempDir())...))
		reader := c.franz(kgo.ConsumeTopics("counts"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		want, got := map[string]int{}, map[string]int{}
		read := func() {
			fetches := reader.PollFetches(c.ctx)
			c.must(fetches.Err())
			for r := range fetches.RecordsAll() {
				got[string(r.Key)]++
				c.equal("count of "+string(r.Key), string(r.Value), got[string(r.Key)])
			}
		}
		for round := range 6 {
			var text strings.Builder
			for i := range 3000 {
				word := fmt.Sprint("w", i%17)
				fmt.Fprintf(&text, "%d:the %s\n", i, word)
				want["the"], want[word] = want["the"]+1, want[word]+1
			}
			c.teralog(text.String(), "produce text -K :")
			if round == 2 && len(c.brokers) > 1 {
				c.must(syscall.Kill(c.brokers[0].PID, syscall.SIGKILL))
			}
			read()
		}
		for !maps.Equal(got, want) {
			read()
		}
	})
}
