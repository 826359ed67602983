// Package testcluster runs real brokers inside a test, on an in-memory network
// and in-memory disks. Use it in a synctest bubble, where timeouts cost no time.
package testcluster

import (
	"encoding/binary"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Cluster is a set of brokers, numbered from 1. Its methods belong to the
// test's goroutine and fail the test on any error.
type Cluster struct {
	Net *rpc.MemNet // what clients dial

	t       testing.TB
	adapt   []Option
	peers   []broker.PeerAddr
	brokers inproc.Cluster
	ids     atomic.Uint64
}

// An Option adjusts a broker before each of its starts.
type Option func(*broker.Config, *broker.Env)

// Start founds a cluster of n brokers and waits until all are serving. The first
// five are voters. The brokers stop when the test ends.
func Start(t testing.TB, n int, adapt ...Option) *Cluster {
	t.Helper()
	c := New(t, n, adapt...)
	c.Restart()
	return c
}

// New is like Start, but leaves the brokers down, so that the test can fill
// their disks first.
func New(t testing.TB, n int, adapt ...Option) *Cluster {
	c := &Cluster{Net: rpc.NewMemNet(), t: t, adapt: adapt}
	c.brokers.Net = c.Net
	for i := 1; i <= n; i++ {
		c.add()
		if n > 1 && i <= 5 {
			c.peers = append(c.peers, broker.PeerAddr{Node: wire.NodeID(i), Addr: PeerAddr(i)})
		}
	}
	t.Cleanup(func() {
		for _, n := range c.brokers.Nodes {
			n.Kill() // unlike Close, this leaves the disk usable
		}
		c.brokers.Close()
		// Pooled zstd coders hold channels of this bubble, which are fatal to use
		// outside it. Two collections empty every sync.Pool.
		runtime.GC()
		runtime.GC()
	})
	return c
}

// Addr returns the client address of broker n.
func Addr(n int) string { return fmt.Sprintf("node%d:7400", n) }

// PeerAddr returns the peer address of broker n.
func PeerAddr(n int) string { return fmt.Sprintf("node%d:7401", n) }

// Addrs returns the client addresses of all brokers.
func (c *Cluster) Addrs() (addrs []string) { return c.brokers.Servers() }

// Broker returns broker n, or nil while it is down.
func (c *Cluster) Broker(n int) *broker.Broker { return c.node(n).Broker() }

// Disk returns the current disk of broker n. Its data directory is "data".
func (c *Cluster) Disk(n int) *vfs.MemFS { return c.node(n).Disk }

// Join starts one more broker, which joins through broker 1, and returns its number.
func (c *Cluster) Join() int {
	c.t.Helper()
	n := c.add()
	c.Restart(n)
	return n
}

// TryJoin is like Join, but returns why the broker did not start.
func (c *Cluster) TryJoin() error { return c.TryRestart(c.add()) }

// Restart starts the given brokers, or all that are down, and waits until they
// are serving.
func (c *Cluster) Restart(numbers ...int) {
	c.t.Helper()
	if err := c.TryRestart(numbers...); err != nil {
		c.t.Fatal(err)
	}
}

// TryRestart is like Restart, but returns why a broker did not start.
func (c *Cluster) TryRestart(numbers ...int) (err error) {
	var nodes []*inproc.Node
	for i, n := range c.brokers.Nodes {
		if len(numbers) == 0 || slices.Contains(numbers, i+1) {
			nodes = append(nodes, n)
		}
	}
	c.brokers.Net = c.Net // which the test may have replaced
	return inproc.Restart(nodes...)
}

func (c *Cluster) node(n int) *inproc.Node { return c.brokers.Nodes[n-1] }

// add adds a broker that is down, and returns its number.
func (c *Cluster) add() int {
	node := c.brokers.Add()
	n := int(node.Config.Node)
	node.Config.Listen, node.Config.PeerListen, node.Config.ScrubRate = Addr(n), PeerAddr(n), 0
	if os.Getenv("TERALOG_TEST_LOG") != "" {
		node.Log = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("self", n)
	}
	node.Adapt = func(config *broker.Config, env *broker.Env) {
		if n <= len(c.peers) {
			config.Peers = c.peers
		} else if n > 1 {
			config.Join = PeerAddr(1)
		}
		env.NewID = c.newID
		for _, f := range c.adapt {
			f(config, env)
		}
	}
	return n
}

func (c *Cluster) newID() (id wire.UUID) {
	binary.LittleEndian.PutUint64(id[:], c.ids.Add(1)*0x9E3779B97F4A7C15)
	return id
}

// Stop shuts broker n down cleanly, as SIGTERM does.
func (c *Cluster) Stop(n int) {
	c.t.Helper()
	if err := c.node(n).Stop(); err != nil {
		c.t.Fatal(err)
	}
}

// Kill ends broker n as SIGKILL does: its connections break at once, and nothing
// it does afterwards reaches its disk.
func (c *Cluster) Kill(n int) { c.node(n).Kill() }

// Isolate cuts broker n off from the other brokers until it is killed. Clients
// still reach it.
func (c *Cluster) Isolate(n int) {
	c.node(n).StopDialing()
	c.Net.Refuse(PeerAddr(n), true)
	c.Net.Cut(PeerAddr(n))
}

// CutPower is Kill that also loses what the broker has not flushed.
func (c *Cluster) CutPower(n int) {
	node := c.node(n)
	disk := node.Disk.Crash(vfs.CrashNone)
	c.Kill(n)
	node.Disk, node.Boots = disk, node.Boots+1
}

// Reboot gives broker n, which is down, another disk and a new boot id.
func (c *Cluster) Reboot(n int, disk *vfs.MemFS) {
	c.node(n).Disk = disk
	c.node(n).Boots++
}

// Wipe gives broker n, which is down, an empty disk.
func (c *Cluster) Wipe(n int) { c.node(n).Disk = vfs.NewMemFS(c.ids.Add(1)) }

// Backup stops every broker, copies the disks and starts the brokers again. The
// function it returns restores those copies, as the manual describes for snapshots.
func (c *Cluster) Backup() (restore func()) {
	var copies []*vfs.MemFS
	for i, n := range c.brokers.Nodes {
		c.Stop(i + 1)
		copies = append(copies, n.Disk.Clone())
	}
	c.Restart()
	return func() {
		for i, n := range c.brokers.Nodes {
			c.Stop(i + 1)
			n.Disk = copies[i].Clone()
			if err := storage.ReplaceFile(n.Disk, "data/restored", nil); err != nil {
				c.t.Fatal(err)
			}
		}
		c.Restart()
	}
}

// Await waits until a condition holds, and fails the test after two minutes.
func (c *Cluster) Await(what string, holds func() bool) {
	c.t.Helper()
	for start := time.Now(); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > 2*time.Minute {
			c.t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// Call sends one request to the client listener of broker n. resp must not have
// byte slices that alias the response.
func (c *Cluster) Call(n int, req, resp wire.Message) error {
	conn, err := rpc.Dial(c.t.Context(), c.Net, Addr(n), rpc.DialOptions{})
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Do(c.t.Context(), req, resp)
}
