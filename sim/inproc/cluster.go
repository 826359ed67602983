package inproc

import (
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// AnyPort is an address that Found replaces with a reserved loopback port.
const AnyPort = "127.0.0.1:0"

// A Cluster is a set of nodes. The zero value is an empty cluster on loopback.
type Cluster struct {
	Net    *rpc.MemNet // nil: loopback
	Nodes  []*Node     // in the order of their ids, which count from 1
	Failed func(error) // if set, is called when a broker ends without Stop or Kill

	reserved sockets // see reservePort
	closed   atomic.Bool
	running  sync.WaitGroup
}

// Config returns the settings that a node begins with.
func Config() broker.Config {
	c := broker.DefaultConfig()
	c.Listen, c.DataDirs, c.Reserve = AnyPort, []string{"data"}, 64<<10
	c.HTTPRecords = "local" // as in teralog dev
	return c
}

// Start founds a cluster on loopback and waits until it serves. When the test ends, its
// brokers must shut down cleanly.
func Start(t testing.TB, size int, setup ...func(*Node)) *Cluster {
	t.Helper()
	c := new(Cluster)
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	if err := c.Start(size, setup...); err != nil {
		t.Fatal(err)
	}
	return c
}

// Start founds the cluster and waits until it serves. After an error it is closed.
func (c *Cluster) Start(size int, setup ...func(*Node)) error {
	err := c.Found(size, setup...)
	if err == nil {
		err = Restart(c.Nodes...)
	}
	if err != nil {
		c.Close()
	}
	return err
}

// Found adds the voters of a new cluster, and leaves them down. A single node has no peer
// listener unless setup gives it one.
func (c *Cluster) Found(size int, setup ...func(*Node)) error {
	var peers []broker.PeerAddr
	for range size {
		n := c.Add()
		if size > 1 {
			n.Config.PeerListen = AnyPort
		}
		for _, f := range setup {
			f(n)
		}
		if err := c.reservePorts(&n.Config); err != nil {
			return err
		}
		if n.Config.PeerListen != "" {
			peers = append(peers, broker.PeerAddr{Node: n.Config.Node, Addr: n.Config.PeerListen})
		}
	}
	for _, n := range c.Nodes {
		n.Config.Peers = peers
		if err := n.Config.Check(); err != nil {
			return err
		}
	}
	return nil
}

func (c *Cluster) reservePorts(config *broker.Config) (err error) {
	addrs := []*string{&config.Listen, &config.TLSListen, &config.KafkaListen, &config.HTTP, &config.PeerListen}
	for _, addr := range addrs {
		if *addr == AnyPort && err == nil {
			*addr, err = c.reserved.reservePort()
		}
	}
	return err
}

// Add adds a node with the next id and an empty disk in memory, and leaves it down.
func (c *Cluster) Add() *Node {
	id := len(c.Nodes) + 1
	n := &Node{cluster: c, Config: Config(), Disk: vfs.NewMemFS(uint64(id)), Log: slog.New(slog.DiscardHandler)}
	n.Config.Node = wire.NodeID(id)
	if c.Net != nil {
		n.Config.Auth = "none" // its addresses are not those of loopback
	}
	c.Nodes = append(c.Nodes, n)
	return n
}

// Servers returns the plaintext client address of each node.
func (c *Cluster) Servers() (addrs []string) {
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Config.Listen)
	}
	return addrs
}

// Restart starts those of the nodes that are down, all at once since none is ready without
// a quorum, and waits until they serve. A node that fails to start is down again.
func Restart(nodes ...*Node) (err error) {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return !n.Launch() })
	for _, n := range nodes {
		err = errors.Join(err, n.AwaitStart())
	}
	return err
}

// Stop shuts all brokers down cleanly and closes the cluster.
func (c *Cluster) Stop() error {
	defer c.Close()
	errs := task.Parallel(len(c.Nodes), func(i int) error { return c.Nodes[i].Stop() })
	return errors.Join(errs...)
}

// Close kills the brokers that run, whose disks are then unusable, and waits until all have ended.
func (c *Cluster) Close() {
	c.closed.Store(true)
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.running.Wait()
	c.reserved.close()
}
