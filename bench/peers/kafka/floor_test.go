package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestCheckSystems(t *testing.T) {
	f := func(systems, loads string, replicas int, want string) {
		t.Helper()
		o := options{replicas: replicas}
		var err error
		if loads != "" {
			o.loads, _ = parseLoads(loads)
		}
		if o.systems, err = parseSystems(systems); err == nil {
			err = o.checkSystems()
		}
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s under %q: got %v, want %q", systems, loads, err, want)
		}
	}

	f("teralog,floor", "quiet,steady,wide,fleet,fan-out,keyed", 3, "")
	f("teralog-async,Kafka-fsync", "keyed,exactly-once", 3, "")
	f("kafka,kafka-fsync", "restart", 3, "Kafka-fsync cannot serve the load restart")
	f("teralog,kafka", "", 1, "")
	f("teralog,floor", "steady", 1, "-replicas 3")
	f("teralog,floor", "steady,exactly-once", 3, "cannot serve the load exactly-once")
	f("kafka,teralog,floor", "", 3, "needs -loads")
	f("teralog,none", "steady", 3, "no system")
}

// TestFloor expects each record back at its offset, and in the files of all three brokers.
func TestFloor(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	c := &cluster{options: options{dir: t.TempDir(), replicas: 3}, name: floorName}
	if err := c.installFloor(ctx); err != nil {
		t.Fatal(err)
	}
	if err := c.withTopic(ctx, system{}.topic(5), func(topic string) error { return roundTrip(ctx, c, topic) }); err != nil {
		t.Fatal(err)
	}
}

func roundTrip(ctx context.Context, c *cluster, topic string) error {
	client, err := franz{c}.client(kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic), kgo.ProducerLinger(0),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.DisableClientMetrics())
	if err != nil {
		return err
	}
	defer client.Close()
	position := func(r *kgo.Record) [2]int64 { return [2]int64{int64(r.Partition), r.Offset} }
	events, unread := orderEvents(60), map[[2]int64]*kgo.Record{}
	for i := 0; i < len(events); i += 3 {
		for _, result := range client.ProduceSync(ctx, &events[i], &events[i+1], &events[i+2]) {
			if result.Err != nil {
				return result.Err
			}
			unread[position(result.Record)] = result.Record
		}
	}
	if len(unread) != len(events) {
		return fmt.Errorf("%d records got %d distinct offsets", len(events), len(unread))
	}
	for _, r := range unread {
		files := []string{fmt.Sprint(r.Partition), "journal"}
		for i := range c.replicas * len(files) {
			if name := filepath.Join(c.dataDir(i%c.replicas), files[i/c.replicas]); !startHas(name, r.Value) {
				return fmt.Errorf("%s lacks the acknowledged record at offset %d", name, r.Offset)
			}
		}
	}
	for len(unread) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		for r := range fetches.RecordsAll() {
			if want := unread[position(r)]; want == nil || !bytes.Equal(r.Value, want.Value) {
				return fmt.Errorf("unexpected record at partition and offset %v", position(r))
			}
			delete(unread, position(r))
		}
	}
	return nil
}

// startHas reports whether the first 512 KiB of a file contain value.
func startHas(name string, value []byte) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer f.Close()
	start := make([]byte, 512<<10)
	n, _ := f.Read(start)
	return bytes.Contains(start[:n], value)
}
