package kafkaclients

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// transact writes lines to "t" in a transaction, which it leaves open, with event time at.
func (c *cluster) transact(text string, at int64) *kgo.Client {
	client := c.franz(kgo.TransactionalID(strings.Fields(text)[0]), kgo.TransactionTimeout(patience), kgo.ProducerBatchMaxBytes(2000), kgo.ProducerBatchCompression(kgo.NoCompression()))
	c.must(client.BeginTransaction())
	var records []*kgo.Record
	for v := range strings.FieldsSeq(text) {
		records = append(records, &kgo.Record{Topic: "t", Value: []byte(v), Timestamp: time.UnixMilli(at)})
	}
	c.must(client.ProduceSync(c.ctx, records...).FirstErr())
	return client
}

// expectEverywhere reads "t" from its start with each client.
func (c *cluster) expectEverywhere(all, committed string) {
	n := strings.Count(committed, "\n")
	c.equal("franz-go", c.poll(c.franz(kgo.ConsumeTopics("t"), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxPartitionBytes(1)), n), committed)
	c.equal("sarama", c.readWithSarama("t", "sarama", strings.Count(all, "\n")), all)
	require(c.T, "kcat")
	c.equal("kcat", c.run("", "kcat", "-b", c.bootstrap, "-C", "-e", "-t", "t", "-X", "check.crcs=true", "-X", "isolation.level=read_committed"), committed)
	require(c.T, "java", "mvn")
	c.equal("Java", c.tool("consumer.ConsoleConsumer", fmt.Sprint("--topic t --partition 0 --offset earliest --isolation-level read_committed --max-messages ", n)), committed)
}

func TestTieredTopic(t *testing.T) {
	c := startCluster(t, 1, "--tier-url", "file://"+t.TempDir())
	c.teralog("", "topic create t -p 1 -c tier=on -c local.retention.bytes=1 -c segment.bytes=4KiB -c max.batch.bytes=4KiB")
	first, aborted, last, now := lines("first", 500), lines("aborted", 500), lines("last", 500), time.Now().UnixMilli()
	for i, text := range []string{first, aborted, last} {
		c.must(c.transact(text, now+int64(i)).EndTransaction(c.ctx, text != aborted))
	}
	c.eventually("the uploads", func() bool {
		var topic struct{ Partitions []struct{ Bytes int } }
		c.must(json.Unmarshal([]byte(c.teralog("", "topic describe t -o json")), &topic))
		return 0 < topic.Partitions[0].Bytes && topic.Partitions[0].Bytes <= 4096
	})
	from := func(at kgo.Offset, n int) string {
		return c.poll(c.franz(kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(at)), n)
	}
	c.equal("by offset", from(kgo.NewOffset().At(250), 1), strings.Fields(first)[250]+"\n")
	c.equal("by time", from(kgo.NewOffset().AfterMilli(now+1), 1000), aborted+last)
	c.expectEverywhere(first+aborted+last, first+last)
}

// A promotion leaves abort markers and a control batch of a type that Kafka lacks.
func TestPromotedMirror(t *testing.T) {
	source, c := startCluster(t, 1), startCluster(t, 1)
	source.teralog("", "topic create t -p 1")
	before, open, after := lines("before", 10), lines("open", 10), lines("after", 10)
	source.teralog(before, "produce t")
	source.transact(open, time.Now().UnixMilli())
	c.teralog("", "mirror create dr --topics t --source "+source.native)
	c.eventually("the topic", func() bool { _, _, err := c.try("", binary, "topic", "describe", "t"); return err == nil })
	c.equal("the copy", c.poll(c.franz(kgo.ConsumeTopics("t")), 20), before+open)
	c.teralog("", "mirror promote dr --yes --force")
	c.must(c.transact(after, time.Now().UnixMilli()).EndTransaction(c.ctx, kgo.TryCommit))
	c.expectEverywhere(before+open+after, before+after)
}
