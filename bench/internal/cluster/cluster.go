package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strconv"
	"time"

	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// MaxNodes bounds the size of a local cluster.
const MaxNodes = 7

// Config describes a cluster. Nodes are numbered from 1.
type Config struct {
	Start func(dir, listen string, flags ...string) (*Process, error)
	Dir   string
	Nodes int
	Port  int                     // preferred client port of node 1, which the others follow; 0: any
	Flags func(node int) []string // more flags of `teralog serve`; may be nil

	Unchecked bool // Start does not wait for the brokers to list each other, which the first release cannot
}

// A Cluster is a set of running brokers. Calls for different nodes may run
// concurrently.
type Cluster struct {
	servers []string
	nodes   []node
	relays  []*relay // see RelayPeers
	start   func(dir, listen string, flags ...string) (*Process, error)
}

type node struct {
	dir     string
	flags   []string
	process *Process // nil while it is down
}

// Start starts the brokers and returns once each lists all of them, or with logins once each is ready.
func Start(ctx context.Context, config Config) (*Cluster, error) {
	peers, err := peerList(config.Dir, config.Nodes)
	if err != nil {
		return nil, err
	}
	c := &Cluster{start: config.Start}
	for id := 1; id <= config.Nodes; id++ {
		n := node{dir: config.Dir}
		if config.Nodes > 1 {
			n = node{dir: filepath.Join(config.Dir, fmt.Sprint("node-", id)), flags: []string{"--node", strconv.Itoa(id), "--peers", peers}}
		}
		if config.Flags != nil {
			n.flags = append(n.flags, config.Flags(id)...)
		}
		c.nodes, c.servers = append(c.nodes, n), append(c.servers, launch.Address(config.Port, id))
	}
	if err = c.startAll(ctx); err == nil && config.Nodes > 1 && !config.Unchecked {
		if err = c.AwaitHealthy(ctx); errors.Is(err, wire.CodeUnauthenticated) {
			err = nil // it cannot log in, but each broker has reported that it is ready
		}
	}
	if err != nil {
		c.KillAll()
		return nil, err
	}
	return c, nil
}

// startAll starts the brokers together, since none is ready without a quorum.
// For the same reason it does not wait for the rest once one has failed.
func (c *Cluster) startAll(ctx context.Context) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	ready := make(chan func())
	for i, n := range c.nodes {
		go func() {
			p, err := c.start(n.dir, c.servers[i], n.flags...)
			if err != nil {
				fail(fmt.Errorf("start broker %d: %w", i+1, err))
				return
			}
			select {
			case ready <- func() { c.nodes[i].process, c.servers[i] = p, p.Addr }:
			case <-ctx.Done():
				p.Stop()
			}
		}()
	}
	for range c.nodes {
		select {
		case record := <-ready:
			record()
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// Servers returns the client addresses, which restarts do not change.
func (c *Cluster) Servers() []string { return c.servers }

// Process returns a node's process, or nil after Kill or Stop.
func (c *Cluster) Process(id int) *Process { return c.nodes[id-1].process }

// Dir returns the directory that holds a node's data and broker.log.
func (c *Cluster) Dir(id int) string { return c.nodes[id-1].dir }

// Args returns the arguments of teralog that start a node.
func (c *Cluster) Args(id int) []string {
	return serveArgs(c.Dir(id), c.servers[id-1], c.nodes[id-1].flags)
}

// Restart starts a node that is down.
func (c *Cluster) Restart(id int) (err error) {
	n := &c.nodes[id-1]
	n.process, err = c.start(n.dir, c.servers[id-1], n.flags...)
	return err
}

// Kill sends SIGKILL to a node and waits for it to exit.
func (c *Cluster) Kill(id int) error { return c.end(id, func(p *Process) error { return p.Kill() }) }

// Stop sends SIGTERM to a node and waits for it to exit.
func (c *Cluster) Stop(id int) error { return c.end(id, func(p *Process) error { return p.Stop() }) }

func (c *Cluster) end(id int, how func(*Process) error) error {
	p := c.Process(id)
	if c.nodes[id-1].process = nil; p == nil {
		return nil
	}
	return how(p)
}

// Close stops all nodes cleanly. Their files stay.
func (c *Cluster) Close() error {
	defer c.closeRelays()
	return c.each(c.Stop)
}

// KillAll is the quick way to end a cluster whose files will be removed.
func (c *Cluster) KillAll() error {
	defer c.closeRelays()
	return c.each(c.Kill)
}

func (c *Cluster) each(f func(id int) error) error {
	errs := task.Parallel(len(c.nodes), func(i int) error { return f(i + 1) })
	return errors.Join(errs...)
}

// Metadata returns one node's view of the cluster and all topics.
func (c *Cluster) Metadata(ctx context.Context, id int) (*wire.MetadataResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	conn, err := rpc.Dial(ctx, &net.Dialer{}, c.servers[id-1], rpc.DialOptions{Client: "teralog-local", Software: build.Version()})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	m := new(wire.MetadataResponse)
	return m, conn.Do(ctx, &wire.MetadataRequest{All: true}, m)
}

// AwaitHealthy waits until every broker reports all brokers as live and all
// replicas as in sync.
func (c *Cluster) AwaitHealthy(ctx context.Context) error {
	for deadline := time.Now().Add(2 * time.Minute); ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
		err := c.each(func(id int) error { return c.checkHealth(ctx, id) })
		if err == nil || errors.Is(err, wire.CodeUnauthenticated) || time.Now().After(deadline) {
			return err
		}
	}
	return ctx.Err()
}

func (c *Cluster) checkHealth(ctx context.Context, id int) error {
	m, err := c.Metadata(ctx, id)
	if err != nil {
		return err
	}
	if len(m.Nodes) < len(c.nodes) || m.Controller < 1 {
		return fmt.Errorf("broker %d lists %d of %d brokers, with controller %d", id, len(m.Nodes), len(c.nodes), m.Controller)
	}
	for _, t := range m.Topics {
		for p, r := range t.Replicas {
			if code := t.Partitions[p].Code; code != wire.CodeOK || len(r.ISR) < len(r.Replicas) {
				return fmt.Errorf("broker %d reports %s/%d as %v, with %v of %v in sync", id, t.Name, p, code, r.ISR, r.Replicas)
			}
		}
	}
	return nil
}
