package scored

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const moveHelp = `Usage: teralog bench move [flags]

Fills a topic and evicts it from the page cache before each of three steps: a
consumer reads it, it moves to other brokers, and it moves under a throttle.

  teralog bench move --bytes 4GiB
`

// RunMove is the command `teralog bench move`.
func RunMove(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("move", moveHelp, 1)
	l.Nodes, l.Replicas = 2, 1
	f.Lookup("replicas").Usage = "replicas of each partition"
	size := f.String("bytes", "1GiB", "size of the topic")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		bytes, err := wire.ParseSize(*size)
		if err != nil || bytes < 1<<20 || l.Nodes < 2 || l.Replicas != 1 || l.Partitions != 1 {
			return nil, cmdline.Usage(errors.New("this benchmark moves one replica of one partition, of at least 1MiB, between at least 2 nodes"))
		}
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			mebibyte := slices.Repeat([]client.Record{{Topic: l.Topic, Value: make([]byte, 1<<10)}}, 1<<10)
			if err := produceChunks(ctx, t.Client, client.ProducerOptions{}, mebibyte, int(bytes>>20)); err != nil {
				return nil, err
			}
			return measureMoves(ctx, t, l)
		})
	})
}

func measureMoves(ctx context.Context, t *loadgen.Target, l *loadgen.Load) ([]Score, error) {
	move := func(p wire.PartitionStatus) error {
		err := t.Client.MovePartitions(ctx, []wire.PartitionMove{{ID: p.ID, Replicas: []wire.NodeID{p.Leader%2 + 1}}}, false)
		for moving := []wire.PartitionStatus{p}; err == nil && len(moving) > 0; {
			host.Pause(ctx, 10*time.Millisecond)
			moving, err = t.Client.ListPartitions(ctx, l.Topic, wire.MovingPartition)
		}
		return err
	}
	read, err := coldRate(ctx, t, l, func(wire.PartitionStatus) error { return readToEnd(ctx, t.Client, l.Topic) })
	if err != nil {
		return nil, err
	}
	free, err := coldRate(ctx, t, l, move)
	if err != nil {
		return nil, err
	}
	limit := free / 4
	if err := t.Client.SetMoveThrottle(ctx, int64(limit)); err != nil {
		return nil, err
	}
	throttled, err := coldRate(ctx, t, l, move)
	return []Score{
		AtLeast("unthrottled move against a cold read", free/read, 0.5, "times", fmt.Sprintf("%.0f MB/s against %.0f MB/s", free/1e6, read/1e6)),
		AtMost("deviation from the throttle", 100*math.Abs(throttled/limit-1), 10, "%", fmt.Sprintf("%.1f MB/s at a limit of %.1f MB/s", throttled/1e6, limit/1e6)),
	}, err
}

// coldRate evicts the topic's only partition from the page cache, and returns the
// bytes per second at which step gets through it.
func coldRate(ctx context.Context, t *loadgen.Target, l *loadgen.Load, step func(wire.PartitionStatus) error) (float64, error) {
	all, err := t.Client.ListPartitions(ctx, l.Topic, wire.AnyPartition)
	if err != nil {
		return 0, err
	}
	p := all[0]
	files, _ := filepath.Glob(filepath.Join(t.Local.Dir(int(p.Replicas[0].Node)), "data", "topics", l.Topic, "*", "*.log"))
	if len(files) == 0 || p.Replicas[0].Bytes <= 0 {
		return 0, errors.New("the partition's files were not found")
	}
	for _, name := range files {
		if _, err := host.EvictFile(name, 0); err != nil {
			return 0, err
		}
	}
	began := time.Now()
	err = step(p)
	return float64(p.Replicas[0].Bytes) / time.Since(began).Seconds(), err
}

func readToEnd(ctx context.Context, c *client.Client, topic string) error {
	discard := func([]client.Message) error { return nil }
	return loadgen.ReadTopic(ctx, c, client.ConsumerOptions{}, topic, client.Range{To: client.End()}, discard)
}

const drainHelp = `Usage: teralog bench drain [flags]

Drains a broker and reports the time until other brokers lead all its partitions.
`

// RunDrain is the command `teralog bench drain`.
func RunDrain(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("drain", drainHelp, 3000)
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		if l.Nodes < 2 || l.Replicas == 1 {
			return nil, cmdline.Usage(errors.New("a drain needs at least 2 nodes and 2 replicas"))
		}
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
			defer cancel()
			if err := errors.Join(awaitLeaders(ctx, t.Client, l.Topic, wire.NoNode), t.Local.AwaitHealthy(ctx)); err != nil {
				return nil, err
			}
			d, err := t.Client.DescribeCluster(ctx)
			if err != nil {
				return nil, err
			}
			node, began := d.Nodes[0], time.Now()
			if err = t.Client.DrainNode(ctx, node.ID); err == nil {
				err = awaitLeaders(ctx, t.Client, l.Topic, node.ID)
			}
			scores = []Score{AtMost("time to drain", time.Since(began).Seconds()*1e3, 1000, "ms", loadgen.Plural(int(node.Leaders), "leader"))}
			return scores, err
		})
	})
}

// awaitLeaders waits until each partition's leader, which is not except, serves it.
func awaitLeaders(ctx context.Context, c *client.Client, topic string, except wire.NodeID) error {
	for {
		topics, err := c.DescribeTopics(ctx, topic)
		if err != nil || !slices.ContainsFunc(topics[0].Partitions, func(p wire.PartitionDescription) bool { return p.Code != wire.CodeOK || p.Leader == except }) {
			return err
		}
		host.Pause(ctx, 10*time.Millisecond)
	}
}
