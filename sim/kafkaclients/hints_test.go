package kafkaclients

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// followedHints counts the partitions that franz-go moves without asking for metadata.
type followedHints struct{ atomic.Int32 }

func (*followedHints) Level() kgo.LogLevel { return kgo.LogLevelInfo }

func (f *followedHints) Log(_ kgo.LogLevel, message string, _ ...any) {
	if strings.HasPrefix(message, "moving") && strings.Contains(message, "kip-951") {
		f.Add(1)
	}
}

func TestFranzFollowsLeaderHints(t *testing.T) {
	const transfers = 12
	c := startCluster(t, 3)
	c.teralog("", "topic create t -p 1")
	c.teralog("", "partition move t/0 --to 1,2,3 --wait")
	var byProducer, byConsumer followedHints
	producer := c.franz(kgo.WithLogger(&byProducer), kgo.DefaultProduceTopic("t"), kgo.ProducerLinger(0))
	consumer := c.franz(kgo.WithLogger(&byConsumer), kgo.ConsumeTopics("t"))
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	go func() {
		for n := 0; ctx.Err() == nil; n++ {
			producer.ProduceSync(ctx, kgo.StringRecord(fmt.Sprint(n)))
		}
	}()
	next, epoch := 0, int32(-1)
	readIntoNextEpoch := func() {
		for old := epoch; epoch == old; {
			fetches := consumer.PollFetches(ctx)
			c.must(fetches.Err())
			for _, r := range fetches.Records() {
				c.equal("record", string(r.Value), next)
				next, epoch = next+1, r.LeaderEpoch
			}
		}
	}
	readIntoNextEpoch()
	for n := range transfers {
		c.teralog("", fmt.Sprint("partition transfer-leader t/0 --to ", (n+1)%3+1))
		readIntoNextEpoch()
	}
	c.must(syscall.Kill(c.brokers[0].PID, syscall.SIGTERM))
	readIntoNextEpoch()
	t.Logf("of %d changes, the producer followed %d by a hint, and the consumer %d", transfers+1, byProducer.Load(), byConsumer.Load())
	if byProducer.Load() == 0 || byConsumer.Load() == 0 { // on a slow machine a transfer may outlast the wait
		t.Fail()
	}
}

func TestOthersFollowLeaderHints(t *testing.T) {
	const transfers = 6
	// A client logs this when it takes a leader from a Produce or Fetch response.
	followed := map[string]string{javaClient: "For t-0 updating leader information", librdkafka: "[0]: updated with leader"}
	withOtherLanguages(t, func(t *testing.T, client string) {
		c := startCluster(t, 3)
		c.teralog("", "topic create t -p 1")
		c.teralog("", "partition move t/0 --to 1,2,3 --wait")
		producer, consumer := c.startApplication(client, "t"), c.startApplication(client, "t")
		producer.do("new", "send 0 first")
		consumer.do("assign", "read first")
		for n := range transfers {
			c.teralog("", fmt.Sprint("partition transfer-leader t/0 --to ", (n+1)%3+1))
			producer.do(fmt.Sprint("send 0 ", n))
			consumer.do(fmt.Sprint("read ", n))
		}
		byProducer, byConsumer := strings.Count(producer.logged(), followed[client]), strings.Count(consumer.logged(), followed[client])
		t.Logf("of %d transfers, the producer followed %d by a hint, and the consumer %d", transfers, byProducer, byConsumer)
		if byProducer == 0 || byConsumer == 0 { // a refresh of the metadata may come first
			t.Fail()
		}
	})
}

func TestLeaderHintsNeedAccess(t *testing.T) {
	file := (&cluster{T: t}).file(password)
	t.Setenv("TERALOG_USER", "admin")
	t.Setenv("TERALOG_PASSWORD_FILE", file)
	c := startCluster(t, 3, "--auth", "scram", "--admin-password-file", file, "--allow-insecure-auth=true")
	c.teralog("", "user create app --password-file "+file)
	c.teralog("", "topic create t -p 1")
	c.teralog("", "acl allow --principal app --topic t --op describe")
	c.teralog("", "partition move t/0 --to 2,3,1 --wait")
	c.teralog("record\n", "produce t")

	var batch []byte
	f := func(user string, code *kerr.Error, leader int, addresses ...string) {
		t.Helper()
		client := c.franz(kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha256Mechanism()))
		metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(c.ctx, client)
		c.must(err)
		at, fetch := kmsg.NewFetchRequestTopicPartition(), kmsg.NewPtrFetchRequest()
		fetch.Topics = []kmsg.FetchRequestTopic{{TopicID: metadata.Topics[0].TopicID, Partitions: []kmsg.FetchRequestTopicPartition{at}}}
		if batch == nil {
			fromLeader, err := fetch.RequestWith(c.ctx, client.Broker(2))
			c.must(err)
			batch = fromLeader.Topics[0].Partitions[0].RecordBatches
		}
		fetched, err := fetch.RequestWith(c.ctx, client.Broker(1))
		c.must(err)
		produce := kmsg.NewPtrProduceRequest()
		produce.Topics = []kmsg.ProduceRequestTopic{{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
		produced, err := produce.RequestWith(c.ctx, client.Broker(1))
		c.must(err)

		read, written := fetched.Topics[0].Partitions[0], produced.Topics[0].Partitions[0]
		c.equal("fetch", fmt.Sprint(read.ErrorCode, read.CurrentLeader.LeaderID), fmt.Sprint(code.Code, leader))
		c.equal("produce", fmt.Sprint(written.ErrorCode, written.CurrentLeader.LeaderID), fmt.Sprint(code.Code, leader))
		var named []string
		for _, b := range fetched.Brokers {
			named = append(named, fmt.Sprintf("%s:%d", b.Host, b.Port))
		}
		for _, b := range produced.Brokers {
			named = append(named, fmt.Sprintf("%s:%d", b.Host, b.Port))
		}
		c.equal("endpoints", named, addresses)
	}

	f("admin", kerr.NotLeaderForPartition, 2, c.seeds[1], c.seeds[1])
	f("app", kerr.TopicAuthorizationFailed, -1)
}
