// Package testcluster runs real brokers inside a test, on an in-memory network
// and in-memory disks. Use it in a testenv.Bubble, where timeouts cost no time.
package testcluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A Cluster is a set of brokers, numbered from 1. Its methods belong to the
// test's goroutine and fail the test on any error.
type Cluster struct {
	Net *wire.MemNet // what clients dial

	t       testing.TB
	adapt   []Option
	peers   []broker.PeerAddr
	nodes   []*node
	ids     atomic.Uint64
	running sync.WaitGroup
}

// An Option adjusts a broker before each of its starts.
type Option func(*broker.Config, *broker.Env)

type node struct {
	disk    *storage.MemFS
	process *process // nil while down
	boots   int
}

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
	c := &Cluster{Net: wire.NewMemNet(), t: t, adapt: adapt}
	for i := 1; i <= n; i++ {
		c.nodes = append(c.nodes, &node{disk: storage.NewMemFS(uint64(i))})
		if n > 1 && i <= 5 {
			c.peers = append(c.peers, broker.PeerAddr{Node: wire.NodeID(i), Addr: PeerAddr(i)})
		}
	}
	t.Cleanup(func() {
		for i, n := range c.nodes {
			if n.process != nil {
				c.Kill(i + 1)
			}
		}
		c.running.Wait()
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
func (c *Cluster) Addrs() (addrs []string) {
	for i := range c.nodes {
		addrs = append(addrs, Addr(i+1))
	}
	return addrs
}

// Broker returns broker n, or nil while it is down.
func (c *Cluster) Broker(n int) *broker.Broker {
	if p := c.nodes[n-1].process; p != nil {
		return p.broker
	}
	return nil
}

// Disk returns the current disk of broker n. Its data directory is "data".
func (c *Cluster) Disk(n int) *storage.MemFS { return c.nodes[n-1].disk }

// Join starts one more broker, which joins through broker 1, and returns its number.
func (c *Cluster) Join() int {
	c.t.Helper()
	c.nodes = append(c.nodes, &node{disk: storage.NewMemFS(uint64(len(c.nodes) + 1))})
	c.Restart(len(c.nodes))
	return len(c.nodes)
}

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
	started := map[int]<-chan error{}
	for i, n := range c.nodes {
		if n.process == nil && (len(numbers) == 0 || slices.Contains(numbers, i+1)) {
			started[i] = c.launch(i + 1)
		}
	}
	for i, outcome := range started {
		if e := <-outcome; e != nil {
			c.nodes[i].process, err = nil, errors.Join(err, fmt.Errorf("start node %d: %w", i+1, e))
		}
	}
	return err
}

func (c *Cluster) launch(n int) <-chan error {
	config := broker.DefaultConfig()
	config.Node, config.DataDirs, config.Reserve, config.ScrubRate = wire.NodeID(n), []string{"data"}, 64<<10, 0
	config.Listen, config.PeerListen = Addr(n), PeerAddr(n)
	if n <= len(c.peers) {
		config.Peers = c.peers
	} else if n > 1 {
		config.Join = PeerAddr(1)
	}
	ctx, stop := context.WithCancel(context.Background())
	p := &process{net: c.Net, stop: stop, ended: make(chan error, 1)}
	c.nodes[n-1].process = p
	clock := mem.NewClock()
	env := broker.Env{
		FS: c.Disk(n), Boot: fmt.Sprint("boot", c.nodes[n-1].boots), Now: clock.Now, Clock: clock, NewID: c.newID,
		Log: slog.New(slog.DiscardHandler), Listen: p.listen, Dial: p, Stop: ctx.Done(),
	}
	if os.Getenv("TERALOG_TEST_LOG") != "" {
		env.Log = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("self", n)
	}
	for _, f := range c.adapt {
		f(&config, &env)
	}
	started := make(chan error, 1)
	c.running.Go(func() {
		timeout := time.AfterFunc(time.Minute, stop)
		ln, err := p.listen(config.Listen)
		if err == nil {
			p.broker, err = broker.New(config, env)
		}
		timeout.Stop()
		if err != nil {
			p.disconnect()
		}
		if started <- err; err == nil {
			p.ended <- p.broker.Run(ctx, ln)
		}
	})
	return started
}

func (c *Cluster) newID() (id wire.UUID) {
	binary.LittleEndian.PutUint64(id[:], c.ids.Add(1)*0x9E3779B97F4A7C15)
	return id
}

// Stop shuts broker n down cleanly, as SIGTERM does.
func (c *Cluster) Stop(n int) {
	c.t.Helper()
	p := c.nodes[n-1].process
	c.nodes[n-1].process = nil
	p.stop()
	if err := <-p.ended; err != nil {
		c.t.Fatalf("stop node %d: %v", n, err)
	}
	p.disconnect()
}

// Kill ends broker n as SIGKILL does: its connections break at once, and nothing
// it does afterwards reaches its disk.
func (c *Cluster) Kill(n int) {
	node := c.nodes[n-1]
	node.process.disconnect()
	node.disk.StopAfter(0) // or it could commit metadata, and act on that in a shared object store
	node.disk = node.disk.Clone()
	node.process.stop()
	node.process = nil
}

// CutPower is Kill that also loses what the broker has not flushed.
func (c *Cluster) CutPower(n int) {
	node := c.nodes[n-1]
	disk := node.disk.Crash(storage.CrashNone)
	c.Kill(n)
	node.disk, node.boots = disk, node.boots+1
}

// Wipe gives broker n, which is down, an empty disk.
func (c *Cluster) Wipe(n int) { c.nodes[n-1].disk = storage.NewMemFS(c.ids.Add(1)) }

// Backup stops every broker, copies the disks and starts the brokers again. The
// function it returns restores those copies, as the manual describes for snapshots.
func (c *Cluster) Backup() (restore func()) {
	var copies []*storage.MemFS
	for i := range c.nodes {
		c.Stop(i + 1)
		copies = append(copies, c.nodes[i].disk.Clone())
	}
	c.Restart()
	return func() {
		for i := range c.nodes {
			c.Stop(i + 1)
			c.nodes[i].disk = copies[i].Clone()
			if err := storage.ReplaceFile(c.nodes[i].disk, "data/restored", nil); err != nil {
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
	conn, err := wire.Dial(c.t.Context(), c.Net, Addr(n), wire.DialOptions{})
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Do(c.t.Context(), req, resp)
}
