package kafkaclients

import (
	"crypto/rand"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var mirrorMB = flag.Int("mirror-mb", 0, "run TestMirrorRate with a backlog of that many MB")

// TestMirrorRate measures a mirror against a consumer of the same topic, and the broker's
// peak memory for two backlogs. It needs Linux, and 2.3 times the backlog on disk.
func TestMirrorRate(t *testing.T) {
	if *mirrorMB == 0 {
		t.Skip("needs -mirror-mb")
	}
	k := startKafka(t, 1)
	for _, mb := range []int{*mirrorMB / 4, *mirrorMB} {
		topic, records := fmt.Sprint("backlog", mb), mb*1000
		k.create(topic, 6)
		k.load(topic, records)
		syscall.Sync()
		k.timeConsumer(topic, records) // warms the broker up
		for range 3 {
			t.Run(topic, func(t *testing.T) {
				consumer := k.timeConsumer(topic, records)
				c := startCluster(t, 1)
				mirror := c.timeMirror(k, topic, records)
				status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", c.brokers[0].PID))
				c.must(err)
				t.Logf("%d MB: franz-go %.0f MB/s, mirror %.0f MB/s, ratio %.2f; peak memory %s", mb, float64(mb)/consumer.Seconds(), float64(mb)/mirror.Seconds(),
					consumer.Seconds()/mirror.Seconds(), regexp.MustCompile(`VmHWM:\s*(.*)`).FindSubmatch(status)[1])
			})
		}
		if mb == *mirrorMB {
			args := k.toolArgs("ConsumerPerformance", fmt.Sprintf("--topic %s --num-records %d", topic, records))
			t.Logf("kafka-consumer-perf-test, in MiB:\n%s", k.run("", "java", args[slices.Index(args, "-cp"):]...))
		}
	}
}

// load writes uncompressed records of 1 kB.
func (k *kafka) load(topic string, records int) {
	client, value := k.franz(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.UnknownTopicRetries(-1)), make([]byte, 1000)
	rand.Read(value)
	outcome := kgo.AbortingFirstErrPromise(client)
	for range records {
		client.Produce(k.ctx, &kgo.Record{Topic: topic, Value: value}, outcome.Promise())
	}
	k.must(outcome.Err())
}

func (k *kafka) timeConsumer(topic string, records int) time.Duration {
	start, client := time.Now(), k.franz(kgo.ConsumeTopics(topic))
	defer client.Close()
	for records > 0 {
		fetches := client.PollFetches(k.ctx)
		k.must(fetches.Err())
		records -= fetches.NumRecords()
	}
	return time.Since(start)
}

// timeMirror counts from the last status without records, which leaves out the topic's creation.
func (c *cluster) timeMirror(k *kafka, topic string, records int) time.Duration {
	start := time.Now()
	c.teralog("", "mirror create m --topics "+topic+" --source kafka://"+k.bootstrap)
	for ; ; time.Sleep(25 * time.Millisecond) {
		var status struct{ Partitions []struct{ End int } }
		asked, copied := time.Now(), 0
		c.must(json.Unmarshal([]byte(c.teralog("", "mirror status m -o json")), &status))
		for _, p := range status.Partitions {
			copied += p.End
		}
		if copied == 0 {
			start = asked
		} else if copied == records {
			return time.Since(start)
		}
	}
}
