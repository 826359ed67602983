package bench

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

	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A target is the cluster under load.
type target struct {
	*Broker // the first
	servers []string
	local   *localCluster // nil with --server
	c       *client.Client
	tls     *tls.Config // nil: plaintext
	dir     string      // its files, if it is our own child
	keep    bool

	separate bool // this process is pinned to other cores than the broker
}

// dialTime is how long the broker that was named may take to be there.
const dialTime = 5 * time.Second

// open starts a broker, or takes the one named.
func (l *load) open(start Start) (*target, error) {
	t := &target{Broker: &Broker{Addr: l.server, HTTP: l.http, PID: l.pid}, servers: strings.Split(l.server, ",")}
	var err error
	if t.tls, err = l.tlsFiles.Config(); err != nil {
		return nil, usage{fmt.Errorf("TLS: %w", err)}
	}
	if l.server == "" {
		if err = t.startLocal(l, start); err != nil {
			return nil, err
		}
		t.Broker, t.servers, t.dir, t.keep = (*Broker)(t.local.Process(1)), t.local.Servers(), t.local.dir, l.keep
	} else if t.Addr, err = firstListening(t.servers); err != nil {
		return nil, fmt.Errorf("no broker listens at %s: %w", l.server, err) // the client would keep trying
	}
	c, err := client.New(client.Options{Servers: t.servers, TLS: t.tls, Credentials: l.login, Name: "teralog-bench"})
	if err != nil {
		return nil, errors.Join(usage{err}, t.close())
	}
	t.c = c
	return t, nil
}

func (t *target) startLocal(l *load, start Start) (err error) {
	launch := func() { t.local, err = startCluster(context.Background(), start, l.dir, max(l.nodes, 1), l.serve...) }
	if l.sharedCores || l.nodes > 1 {
		launch()
	} else if t.separate = host.Separate(launch); err != nil || t.local.Process(1).PID == os.Getpid() {
		t.separate = false
		host.Rejoin()
	}
	return err
}

// close stops a broker of our own and removes its files, unless they are to stay.
func (t *target) close() (err error) {
	if t.separate {
		host.Rejoin()
	}
	if t.c != nil {
		t.c.Close()
	}
	switch {
	case t.local == nil:
		return nil
	case t.keep:
		return t.local.Close()
	}
	return t.local.close()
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

// brokers returns the brokers whose CPU time, memory and metrics are summed.
func (t *target) brokers() []*Broker {
	all := []*Broker{t.Broker}
	for id := 2; t.local != nil && id <= len(t.servers); id++ {
		all = append(all, (*Broker)(t.local.Process(id)))
	}
	return all
}

// prepareTime is how long a topic may take to be made, which is long for one
// of ten thousand partitions.
const prepareTime = 5 * time.Minute

// prepare makes the topic, or sees that the one there is fits. Partitions and
// flush mode of the load are those of the topic from then on.
func (t *target) prepare(ctx context.Context, l *load) error {
	c, err := client.New(client.Options{Servers: []string{t.Addr}, TLS: t.tls, Credentials: l.login, Name: "teralog-bench", RequestTimeout: prepareTime})
	if err != nil {
		return err
	}
	defer c.Close()
	spec := client.TopicSpec{Name: l.topic, Partitions: int32(max(l.partitions, 1)), Replication: int16(l.replicas), Settings: l.settings.or("flush", cmp.Or(l.flush, flushWords[0]))}
	if l.batch > wire.DefaultMaxBatch {
		spec.Settings = settings(spec.Settings).or("max.batch.bytes", strconv.FormatInt(l.batch, 10))
	}
	_, err = c.CreateTopic(ctx, spec)
	exists := errors.Is(err, wire.CodeTopicExists)
	if err != nil && !exists {
		return err
	}
	ds, err := c.DescribeTopics(ctx, l.topic)
	if err != nil {
		return err
	}
	have := settings(ds[0].Settings)
	replicas := 1
	if len(ds[0].Replicas) > 0 {
		replicas = len(ds[0].Replicas[0].Replicas)
	}
	if l.replicas != 0 && l.replicas != replicas {
		return usage{fmt.Errorf("topic %q has %d replicas, not %d; name another --topic", l.topic, replicas, l.replicas)}
	}
	if l.replicas = replicas; exists {
		if n := len(ds[0].Partitions); l.partitions != 0 && n != l.partitions {
			return usage{fmt.Errorf("topic %q has %d partitions, not %d; name another --topic", l.topic, n, l.partitions)}
		}
		asked := l.settings
		if l.flush != "" {
			asked = asked.or("flush", l.flush)
		}
		for _, want := range asked {
			if v := have.get(want.Key); !same(v, want.Value) {
				return usage{fmt.Errorf("topic %q has %s=%s, not %s; name another --topic", l.topic, want.Key, v, want.Value)}
			}
		}
	}
	l.partitions, l.flush = len(ds[0].Partitions), cmp.Or(have.get("flush"), flushWords[0])
	if l.nodes > 1 {
		return t.local.AwaitHealthy(ctx)
	}
	return nil
}

// same reports whether two values of a setting mean the same.
func same(a, b string) bool {
	sizeA, errA := wire.ParseSize(a)
	sizeB, errB := wire.ParseSize(b)
	if errA == nil && errB == nil {
		return sizeA == sizeB
	}
	timeA, errA := wire.ParseDuration(a)
	timeB, errB := wire.ParseDuration(b)
	return a == b || errA == nil && errB == nil && timeA == timeB
}

// logFiles returns the segment files of the load's topic on our own broker,
// those of a partition oldest first.
func (t *target) logFiles(l *load) (byPartition [][]string, err error) {
	for i := range l.partitions * len(t.servers) {
		dir, p := t.local.Dir(1+i/l.partitions), i%l.partitions
		names, err := filepath.Glob(filepath.Join(dir, "data", "topics", l.topic, fmt.Sprintf("partition-%04d", p), "*.log"))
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

// withTopic calls f with a new cluster that has the load's topic.
func (l *load) withTopic(ctx context.Context, start Start, f func(*target) error) error {
	t, err := l.open(start)
	if err != nil {
		return err
	}
	if err = t.prepare(ctx, l); err == nil {
		err = f(t)
	}
	return errors.Join(err, t.close())
}
