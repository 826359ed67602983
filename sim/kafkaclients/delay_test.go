package kafkaclients

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"
)

const delayPartitions = 3

func startWithDelayTopic(t *testing.T) *cluster {
	c := startCluster(t, 3)
	c.teralog("", fmt.Sprint("topic create timeouts -p ", delayPartitions))
	c.teralog("", fmt.Sprint("topic create later --config delay.target=timeouts -p ", delayPartitions))
	return c
}

// pendingKeys first sends a record through each partition of the delay topic, so that all before it has been taken.
func (c *cluster) pendingKeys() (keys []string) {
	for p := range delayPartitions {
		c.teralog("last\n", fmt.Sprint("produce later -H delay=0s -p ", p))
	}
	c.teralog("", fmt.Sprint("consume timeouts --from start -n ", delayPartitions))
	var records []struct{ Key string }
	c.must(json.Unmarshal([]byte(c.teralog("", "delay ls timeouts -o json")), &records))
	for _, r := range records {
		keys = append(keys, r.Key)
	}
	slices.Sort(keys)
	return keys
}

func TestCancelByKeyWithJava(t *testing.T) {
	require(t, "java", "mvn")
	c := startWithDelayTopic(t)
	c.teralog("", "topic create paid -p 1")
	c.run("", "java", c.java("testdata/Timeouts.java", c.bootstrap)...)
	c.equal("pending", c.pendingKeys(), "[aborted unpaid]")
	c.equal("paid", c.teralog("", "consume paid --from start -n 1 -o raw --read-committed"), "committed\n")
}

func TestCancelByKeyWithLibrdkafka(t *testing.T) {
	require(t, "kcat")
	c := startWithDelayTopic(t)
	produce := func(lines string, flags ...string) {
		c.run(lines, "kcat", append([]string{"-b", c.bootstrap, "-P", "-t", "later", "-K", ":"}, flags...)...)
	}
	produce("paid:1\npaid:2\nrenewed:1\nunpaid:1\n", "-H", "delay=1h")
	produce("paid:\nrenewed:\nunknown:\n", "-Z")
	produce("renewed:2\n", "-H", "delay=1h")
	c.equal("pending", c.pendingKeys(), "[renewed unpaid]")
}
