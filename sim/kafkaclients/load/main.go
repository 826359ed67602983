package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const recordEvery = 200 * time.Millisecond

var (
	prefix  = flag.String("prefix", "", "of topics, groups and transactional ids")
	timeout = flag.Duration("timeout", 5*time.Second, "of a request")
)

func main() {
	flag.Parse()
	ctx, network := context.Background(), new(network)
	for n, broker := range flag.Args() {
		c := clients{n, broker, network}
		copier := fmt.Sprint(*prefix, "copier", n)
		go func() { log.Fatal("produce: ", c.produce(ctx)) }()
		go func() { log.Fatal("consume: ", c.read(ctx, "consume", "in", "")) }()
		go func() { log.Fatal("read copies: ", c.read(ctx, "transact", "out", copier)) }()
		go func() {
			for ; ; time.Sleep(recordEvery) { // as an application would, start again after a failed transaction
				log.Print(copier, ": ", c.copy(ctx, copier))
			}
		}()
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		network.blocked.Store(lines.Text(), true)
	}
}

// clients are those that start from one broker.
type clients struct {
	number  int
	broker  string
	network *network
}

// options splits the time-out, since franz-go adds an overhead to the time for which
// the broker may hold a request.
func (c clients) options(name string, more ...kgo.Opt) []kgo.Opt {
	half := *timeout / 2
	label := func() string { return fmt.Sprintf("%s %s %d ", time.Now().Format(time.StampMilli), name, c.number) }
	return append(more, kgo.WithLogger(kgo.BasicLogger(os.Stderr, kgo.LogLevelInfo, label)), kgo.SeedBrokers(c.broker), kgo.Dialer(c.network.dial),
		kgo.RequestTimeoutOverhead(half), kgo.ProduceRequestTimeout(half), kgo.FetchMaxWait(half), kgo.RebalanceTimeout(half),
		kgo.MetadataMinAge(time.Second), // the wait after asking a broker that knows no leader
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

func (c clients) produce(ctx context.Context) error {
	k, err := kgo.NewClient(c.options("produce")...)
	if err != nil {
		return err
	}
	for n := 0; ; n++ {
		if err := k.ProduceSync(ctx, &kgo.Record{Topic: *prefix + "in", Partition: int32(c.number), Value: fmt.Append(nil, n)}).FirstErr(); err != nil {
			return err
		}
		fmt.Println("produce", c.number, c.number)
		time.Sleep(recordEvery)
	}
}

// read expects the records with a key to count up from 0 in each partition.
func (c clients) read(ctx context.Context, workload, topic, key string) error {
	k, err := kgo.NewClient(c.options(workload, kgo.ConsumeTopics(*prefix+topic))...)
	if err != nil {
		return err
	}
	for next := map[int32]int{}; ; {
		for _, r := range k.PollFetches(ctx).Records() { // the client retries after errors
			if string(r.Key) != key {
				continue
			}
			if string(r.Value) != fmt.Sprint(next[r.Partition]) {
				return fmt.Errorf("%s/%d has record %s at offset %d, want %d", r.Topic, r.Partition, r.Value, r.Offset, next[r.Partition])
			}
			next[r.Partition]++
			fmt.Println(workload, c.number, r.Partition)
		}
	}
}

func (c clients) copy(ctx context.Context, name string) error {
	s, err := kgo.NewGroupTransactSession(c.options("copy", kgo.TransactionalID(name), kgo.ConsumerGroup(name), kgo.ConsumeTopics(*prefix+"in"))...)
	if err != nil {
		return err
	}
	defer s.Close()
	// This ends a predecessor's transaction, whose staged offsets would block the group.
	if _, _, err := s.Client().ProducerID(ctx); err != nil {
		return err
	}
	for ; ; time.Sleep(recordEvery) {
		var copies []*kgo.Record
		for _, r := range s.PollFetches(ctx).Records() {
			copies = append(copies, &kgo.Record{Topic: *prefix + "out", Partition: r.Partition, Key: []byte(name), Value: r.Value})
		}
		if err := s.Begin(); err != nil {
			return err
		}
		if _, err := s.End(ctx, s.ProduceSync(ctx, copies...).FirstErr() == nil); err != nil {
			return err
		}
	}
}
