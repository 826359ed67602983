package loadgen

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// A Target is the cluster under load.
type Target struct {
	*cluster.Process // the first
	Servers          []string
	Local            *localCluster // nil with --server
	Client           *client.Client
	tls              *tls.Config // nil: plaintext
	Dir              string      // its files, if it is our own child
	keep             bool

	separate bool // this process is pinned to other cores than the broker
}

// dialTime is how long the broker that was named may take to be there.
const dialTime = 5 * time.Second

// Open starts a broker, or takes the one named.
func (l *Load) Open(start Start) (*Target, error) {
	t := &Target{Process: &cluster.Process{Addr: l.server, HTTP: l.http, PID: l.pid}, Servers: strings.Split(l.server, ",")}
	var err error
	if t.tls, err = l.tlsFiles.Config(); err != nil {
		return nil, cmdline.Usage(fmt.Errorf("TLS: %w", err))
	}
	if l.server == "" {
		if err = t.startLocal(l, start); err != nil {
			return nil, err
		}
		t.Process, t.Servers, t.Dir, t.keep = (*cluster.Process)(t.Local.Process(1)), t.Local.Servers(), t.Local.dir, l.keep
		if t.Local.tls != nil {
			first := *t.Process
			first.Addr = t.Local.tlsServers[0]
			t.Process, t.Servers, t.tls = &first, t.Local.tlsServers, t.Local.tls
		}
	} else if t.Addr, err = firstListening(t.Servers); err != nil {
		return nil, fmt.Errorf("no broker listens at %s: %w", l.server, err) // the client would keep trying
	}
	c, err := t.NewClient(l)
	if err != nil {
		return nil, errors.Join(cmdline.Usage(err), t.Close())
	}
	t.Client = c
	return t, nil
}

// NewClient returns a client with connections of its own, which the caller closes.
func (t *Target) NewClient(l *Load) (*client.Client, error) {
	return client.New(client.Options{Servers: t.Servers, TLS: t.tls, Credentials: l.Login, Name: "teralog-bench"})
}

func (t *Target) startLocal(l *Load, start Start) (err error) {
	launch := func() {
		t.Local, err = startCluster(context.Background(), start, l.Dir, max(l.Nodes, 1), l.tlsFiles.On, l.Serve)
	}
	if l.sharedCores || l.Nodes > 1 {
		launch()
	} else if t.separate = host.Separate(launch); err != nil || t.Local.Process(1).PID == os.Getpid() {
		t.separate = false
		host.Rejoin()
	}
	return err
}

// Close stops a broker of our own and removes its files, unless they are to stay.
func (t *Target) Close() (err error) {
	if t.separate {
		host.Rejoin()
	}
	if t.Client != nil {
		t.Client.Close()
	}
	switch {
	case t.Local == nil:
		return nil
	case t.keep:
		return t.Local.Close()
	}
	return t.Local.Remove()
}

func firstListening(servers []string) (addr string, err error) {
	for _, addr = range servers {
		var conn net.Conn
		if conn, err = net.DialTimeout("tcp", addr, dialTime); err == nil {
			return addr, conn.Close()
		}
	}
	return "", err
}

// Brokers returns the brokers whose CPU time, memory and metrics are summed.
func (t *Target) Brokers() []*cluster.Process {
	all := []*cluster.Process{t.Process}
	for id := 2; t.Local != nil && id <= len(t.Servers); id++ {
		all = append(all, (*cluster.Process)(t.Local.Process(id)))
	}
	return all
}

// prepareTime is how long a topic may take to be made, which is long for one
// of ten thousand partitions.
const prepareTime = 5 * time.Minute

// Prepare makes the topic, or sees that the one there is fits. Partitions and
// flush mode of the load are those of the topic from then on.
func (t *Target) Prepare(ctx context.Context, l *Load) error {
	c, err := client.New(client.Options{Servers: []string{t.Addr}, TLS: t.tls, Credentials: l.Login, Name: "teralog-bench", RequestTimeout: prepareTime})
	if err != nil {
		return err
	}
	defer c.Close()
	spec := client.TopicSpec{Name: l.Topic, Partitions: int32(max(l.Partitions, 1)), Replication: int16(l.Replicas), Settings: l.Settings}
	if l.flush != "" {
		spec.Settings = l.Settings.Or("flush", l.flush)
	}
	if l.Batch > wire.DefaultMaxBatch {
		spec.Settings = cmdline.Settings(spec.Settings).Or("max.batch.bytes", strconv.FormatInt(l.Batch, 10))
	}
	_, err = c.CreateTopic(ctx, spec)
	exists := errors.Is(err, wire.CodeTopicExists)
	if err != nil && !exists {
		return err
	}
	ds, err := c.DescribeTopics(ctx, l.Topic)
	if err != nil {
		return err
	}
	have := cmdline.Settings(ds[0].Settings)
	replicas := 1
	if len(ds[0].Replicas) > 0 {
		replicas = len(ds[0].Replicas[0].Replicas)
	}
	if l.Replicas != 0 && l.Replicas != replicas {
		return cmdline.Usage(fmt.Errorf("topic %q has %d replicas, not %d; name another --topic", l.Topic, replicas, l.Replicas))
	}
	if l.Replicas = replicas; exists {
		if n := len(ds[0].Partitions); l.Partitions != 0 && n != l.Partitions {
			return cmdline.Usage(fmt.Errorf("topic %q has %d partitions, not %d; name another --topic", l.Topic, n, l.Partitions))
		}
		asked := l.Settings
		if l.flush != "" {
			asked = asked.Or("flush", l.flush)
		}
		for _, want := range asked {
			if v := have.Get(want.Key); !same(v, want.Value) {
				return cmdline.Usage(fmt.Errorf("topic %q has %s=%s, not %s; name another --topic", l.Topic, want.Key, v, want.Value))
			}
		}
	}
	l.Partitions, l.flush = len(ds[0].Partitions), cmp.Or(have.Get("flush"), FlushWords[0])
	if l.Nodes > 1 {
		return t.Local.AwaitHealthy(ctx)
	}
	return nil
}

// same reports whether two values of a setting mean the same.
func same(a, b string) bool {
	sizeA, errA := units.ParseSize(a)
	sizeB, errB := units.ParseSize(b)
	if errA == nil && errB == nil {
		return sizeA == sizeB
	}
	timeA, errA := units.ParseDuration(a)
	timeB, errB := units.ParseDuration(b)
	return a == b || errA == nil && errB == nil && timeA == timeB
}

// logFiles returns the segment files of the load's topic on our own broker,
// those of a partition oldest first.
func (t *Target) logFiles(l *Load) (byPartition [][]string, err error) {
	for i := range l.Partitions * len(t.Servers) {
		dir, p := t.Local.Dir(1+i/l.Partitions), i%l.Partitions
		names, err := filepath.Glob(filepath.Join(dir, "data", "topics", l.Topic, fmt.Sprintf("partition-%04d", p), "*.log"))
		if err != nil {
			return nil, err
		}
		slices.Sort(names)
		if len(names) > 0 {
			byPartition = append(byPartition, names)
		}
	}
	return byPartition, nil
}

// WithTopic returns what f measures on a new cluster that has the load's topic.
func WithTopic[T any](ctx context.Context, l *Load, start Start, f func(*Target) (T, error)) (result T, _ error) {
	t, err := l.Open(start)
	if err != nil {
		return result, err
	}
	if err = t.Prepare(ctx, l); err == nil {
		result, err = f(t)
	}
	return result, errors.Join(err, t.Close())
}
