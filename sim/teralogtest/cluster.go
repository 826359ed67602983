package teralogtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/fault"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// timeout bounds each call.
const timeout = time.Minute

// A Cluster is a set of running brokers.
//
// Its methods, and those of Fault, call Fatal of the test that started it if they fail or
// take more than a minute. Call them from that test's goroutine.
type Cluster struct {
	t       testing.TB
	brokers inproc.Cluster
	faults  fault.Cluster
	client  *client.Client

	ctx  context.Context // ends when a broker fails by itself
	fail context.CancelCauseFunc
}

// Start starts a cluster and waits until it serves. It stops when the test ends, after
// the cleanup functions that the test registers later.
func Start(t testing.TB, opts ...Option) *Cluster {
	t.Helper()
	c := &Cluster{t: t}
	c.ctx, c.fail = context.WithCancelCause(context.Background())
	c.brokers.Failed = c.fail
	t.Cleanup(c.close)
	c.must("Start", func(ctx context.Context) error { return c.start(ctx, opts) })
	return c
}

func (c *Cluster) start(ctx context.Context, opts []Option) (err error) {
	o := options{brokers: 3, config: inproc.Config(), log: slog.New(slog.DiscardHandler)}
	o.config.KafkaListen, o.config.PeerListen, o.config.ScrubRate = inproc.AnyPort, inproc.AnyPort, 0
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
	err := c.brokers.Found(o.brokers, func(n *inproc.Node) {
		o.config.Node = n.Config.Node
		n.Config, n.Log = o.config, o.log.With("broker", o.config.Node)
		n.Adapt = func(_ *broker.Config, env *broker.Env) {
			env.TierFS = vfs.OS()
			fault.Enable(env, host{n, &c.brokers})
		}
	})
	if err != nil {
		return err
	}
	c.faults.Servers = c.brokers.Servers()
	for _, n := range slices.Backward(c.brokers.Nodes) { // broker 1 founds the cluster once it reaches the others
		n.Launch()
	}
	return nil
}

// A host is the fault.Host of one broker.
type host struct {
	*inproc.Node
	cluster *inproc.Cluster
}

func (h host) Restart(id wire.NodeID) error {
	if id < 1 || int(id) > len(h.cluster.Nodes) {
		return wire.Errorf(wire.CodeInvalidRequest, "there is no broker %d", id)
	}
	h.cluster.Nodes[id-1].Launch()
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
	c.brokers.Close()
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
	for _, n := range c.brokers.Nodes {
		addrs = append(addrs, n.Config.KafkaListen)
	}
	return addrs
}

// Client returns a native client that is closed with the cluster. Faults affect it like any other.
func (c *Cluster) Client() *client.Client { return c.client }
