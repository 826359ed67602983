package demo

import (
	"context"
	"fmt"
	"io"
	"io/fs"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// scenarios run in order. Each starts on a healthy cluster, and restarts any
// broker that it kills.
var scenarios = []struct {
	name string
	run  func(*demo, context.Context) error
}{
	{"flights", (*demo).flights},
	{"order centre", (*demo).orders},
	{"services", (*demo).services},
	{"overload", (*demo).overload},
	{"cut-off broker", (*demo).cutOff},
}

// Start starts a broker outside the cluster.
type Start func(dir, listen string, flags ...string) (*cluster.Process, error)

type demo struct {
	start    Start
	cluster  *cluster.Cluster
	c        *client.Client
	data     fs.FS
	progress io.Writer
	steps    []step
}

// Run runs all scenarios and prints their checks to out, as a table or json.
// data holds the flights. progress is a terminal or io.Discard.
func Run(ctx context.Context, brokers *cluster.Cluster, start Start, data fs.FS, format string, out, progress io.Writer) error {
	c, err := client.New(client.Options{Servers: brokers.Servers(), Name: "teralog-demo"})
	if err != nil {
		return err
	}
	defer c.Close()
	d := &demo{start: start, cluster: brokers, c: c, data: data, progress: progress}
	for _, s := range scenarios {
		if err = brokers.AwaitHealthy(ctx); err == nil {
			err = s.run(d, ctx)
		}
		if err != nil {
			d.say("")
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return d.report(out, format)
}

// leader returns the broker that leads the first partition of a topic.
func (d *demo) leader(ctx context.Context, topic string) (int, error) {
	ts, err := d.c.DescribeTopics(ctx, topic)
	if err != nil {
		return 0, err
	}
	if ts[0].Code != wire.CodeOK || ts[0].Partitions[0].Leader == wire.NoNode {
		return 0, fmt.Errorf("%s/0 has no leader", topic)
	}
	return int(ts[0].Partitions[0].Leader), nil
}

// rejoin restarts a killed broker and checks that it catches up on a topic.
func (d *demo) rejoin(ctx context.Context, name, topic string, node int) error {
	d.say("%s: restarting broker %d", name, node)
	if err := d.cluster.Restart(node); err != nil {
		return err
	}
	return d.checkInSync(ctx, fmt.Sprintf("%s: broker %d restarted", name, node), topic)
}

// checkInSync checks that all replicas of a topic come back in sync.
func (d *demo) checkInSync(ctx context.Context, name, topic string) error {
	if err := d.cluster.AwaitHealthy(ctx); err != nil {
		return err
	}
	ts, err := d.c.DescribeTopics(ctx, topic)
	if err != nil {
		return err
	}
	inSync := 0
	for _, r := range ts[0].Replicas {
		inSync += len(r.ISR)
	}
	const text = "%d replicas in sync"
	d.add(step{Name: name}, fmt.Sprintf(text, len(ts[0].Partitions)*len(d.cluster.Servers())), fmt.Sprintf(text, inSync))
	return nil
}

// topic makes an empty topic, in place of one that an earlier run left.
func (d *demo) topic(ctx context.Context, name string, partitions int32, settings ...wire.Setting) error {
	old, err := d.c.DescribeTopics(ctx, name)
	if err != nil {
		return err
	}
	if len(old) == 1 && old[0].Code == wire.CodeOK {
		if err := d.c.DeleteTopic(ctx, old[0].ID); err != nil {
			return err
		}
	}
	_, err = d.c.CreateTopic(ctx, client.TopicSpec{Name: name, Partitions: partitions, Settings: settings})
	return err
}

// say replaces the progress line.
func (d *demo) say(format string, args ...any) {
	fmt.Fprintf(d.progress, "\r\x1b[K%s", fmt.Sprintf(format, args...))
}
