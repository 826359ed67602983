package teralogtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/fault"
	"github.com/teralog/teralog/wire"
)

// timeout bounds each call.
const timeout = time.Minute

// A Cluster is a set of running brokers.
//
// Its methods, and those of Fault, call Fatal of the test that started it if they fail or
// take more than a minute. Call them from that test's goroutine.
type Cluster struct {
	t      testing.TB
	nodes  []*node
	faults fault.Cluster
	client *client.Client

	ctx     context.Context // ends when a broker fails by itself
	fail    context.CancelCauseFunc
	running sync.WaitGroup
}

// Start starts a cluster and waits until it serves. It stops when the test ends, after
// the cleanup functions that the test registers later.
func Start(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	c.ctx, c.fail = context.WithCancelCause(context.Background())
	t.Cleanup(c.close)
	c.must("Start", func(ctx context.Context) error { return c.start(ctx, opts) })
	return c
}

func (c *Cluster) start(ctx context.Context, opts []Option) (err error) {
	o := options{brokers: 3, config: broker.DefaultConfig(), log: slog.New(slog.DiscardHandler)}
	o.config.DataDirs, o.config.Reserve, o.config.ScrubRate = []string{"data"}, 64<<10, 0
	// A busy machine must not cause failovers. A kill is still noticed at once, by its closed port.
	o.config.FailureTimeout, o.config.DrainTimeout = 5*time.Second, time.Second
	for _, apply := range opts {
		if err := apply(&o); err != nil {
			return err
		}
	}
	if err := c.startBrokers(&o); err != nil {
		return err
	}
	if _, err := c.faults.Ready(ctx, o.brokers); err != nil {
		return err
	}
	if c.client, err = client.New(client.Options{Servers: c.Servers(), Name: "teralogtest"}); err != nil {
		return err
	}
	for _, spec := range o.topics {
		if _, err := c.client.CreateTopic(ctx, spec); err != nil {
			return fmt.Errorf("topic %q: %w", spec.Name, err)
		}
	}
	_, err = c.faults.Ready(ctx, o.brokers) // every broker knows the topics
	return err
}

func (c *Cluster) startBrokers(o *options) error {
	var peers []broker.PeerAddr
	for id := range wire.NodeID(o.brokers) {
		n := newNode(c, id+1, o)
		c.nodes = append(c.nodes, n)
		if err := n.reservePorts(); err != nil {
			return err
		}
		peers = append(peers, broker.PeerAddr{Node: n.config.Node, Addr: n.config.PeerListen})
		c.faults.Servers = append(c.faults.Servers, n.config.Listen)
	}
	for _, n := range slices.Backward(c.nodes) { // broker 1 founds the cluster once it reaches the others
		n.config.Peers = peers
		if err := n.config.Check(); err != nil {
			return err
		}
		n.start()
	}
	return nil
}

func (c *Cluster) close() {
	if err := context.Cause(c.ctx); err != nil && !c.t.Failed() {
		c.t.Errorf("teralogtest: %v", err)
	}
	c.fail(errors.New("the cluster's test has ended"))
	if c.client != nil {
		c.client.Close()
	}
	for _, n := range c.nodes {
		n.Kill()
	}
	c.running.Wait()
	for _, n := range c.nodes {
		n.reserved.close()
	}
}

// must runs the work of an exported method.
func (c *Cluster) must(method string, f func(context.Context) error) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	if err := f(ctx); err != nil {
		c.t.Fatalf("teralogtest: %s: %v", method, errors.Join(context.Cause(c.ctx), err))
	}
}

// Servers returns the addresses for native clients, in the order of the brokers' ids,
// which count from 1. Restarts do not change them.
func (c *Cluster) Servers() []string { return slices.Clone(c.faults.Servers) }

// KafkaServers is Servers for Kafka clients.
func (c *Cluster) KafkaServers() []string {
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, n.config.KafkaListen)
	}
	return addrs
}

// Client returns a native client that is closed with the cluster. Faults affect it like any other.
func (c *Cluster) Client() *client.Client { return c.client }
