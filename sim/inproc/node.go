package inproc

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// startLimit bounds how long a starting broker waits for other nodes.
const startLimit = time.Minute

// A Node is the machine of one broker. Its fields take effect at the next start. Its methods
// may be called concurrently, but not while a field is used.
type Node struct {
	// Config.HTTP takes effect only on loopback. Such a broker runs through broker.ServeIn,
	// which opens the client listeners itself, so Kill does not break their connections at once.
	Config broker.Config
	Disk   *vfs.MemFS // nil: real files. Kill replaces it.
	Boots  int        // how often the machine has lost power
	Log    *slog.Logger
	Adapt  func(*broker.Config, *broker.Env) // if set, has the last word before each start
	// BeforeRun, if set, sees each opened broker without a console, and returns its client listener.
	BeforeRun func(*broker.Broker, net.Listener) net.Listener

	cluster *Cluster
	mu      sync.Mutex          // orders Launch and Kill
	current atomic.Pointer[run] // nil while the broker is down
}

// OnDisk is a setup that keeps a node's data in a real directory.
func OnDisk(dir string) func(*Node) {
	return func(n *Node) { n.Disk, n.Config.DataDirs = nil, []string{dir} }
}

// Settings is a setup that applies settings of `teralog serve`, each "name=value".
// It panics on an invalid one.
func Settings(settings ...string) func(*Node) {
	return func(n *Node) {
		for _, s := range settings {
			name, value, _ := strings.Cut(s, "=")
			if err := n.Config.Set(name, value); err != nil {
				panic(fmt.Sprintf("BUG: setting %s: %v", s, err))
			}
		}
	}
}

// Launch starts the broker in the background. It returns false if the broker is not down
// or the cluster is closed.
func (n *Node) Launch() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.cluster
	if n.current.Load() != nil || c.closed.Load() {
		return false
	}
	serving, shutDown := context.WithCancel(context.Background())
	starting, abort := context.WithCancel(serving)
	alive, mute := context.WithCancel(context.Background())
	r := &run{
		sockets: sockets{net: c.Net}, abort: abort, shutDown: shutDown, mute: mute, beforeRun: n.BeforeRun,
		started: make(chan error, 1), ended: make(chan error, 1),
	}
	machine, _ := broker.NewEnv(nil) // it never fails
	config, clock := n.Config, machine.Clock
	config.DataDirs = slices.Clone(config.DataDirs) // Adapt may change it
	env := broker.Env{
		FS: vfs.OS(), Boot: fmt.Sprint("boot", n.Boots), NewID: randomID, Now: clock.Now, Clock: clock,
		Log:    slog.New(logWhile{n.Log.Handler(), alive}),
		Listen: r.sockets.listen, Dial: &r.sockets, Stop: starting.Done(),
	}
	if n.Disk != nil {
		env.FS = n.Disk
	}
	if n.Adapt != nil {
		n.Adapt(&config, &env)
	}
	if c.Net == nil && config.HTTP != "" {
		r.console, r.abort = true, shutDown
	}
	n.current.Store(r)
	c.running.Go(func() {
		err := r.main(serving, config, env)
		if c.Failed != nil && n.current.Load() == r {
			c.Failed(fmt.Errorf("broker %d stopped: %v", config.Node, err))
		}
		r.ended <- err
	})
	return true
}

// AwaitStart waits until the broker serves. It may be called once after a Launch that returned
// true, before Stop or Kill. After an error the node is down again.
func (n *Node) AwaitStart() error {
	r := n.current.Load()
	if err := <-r.started; err != nil {
		n.current.CompareAndSwap(r, nil)
		return fmt.Errorf("start node %d: %w", n.Config.Node, err)
	}
	return nil
}

// Broker returns the broker, or nil if it is down, still starts, or has a console.
func (n *Node) Broker() *broker.Broker {
	if r := n.current.Load(); r != nil {
		return r.broker.Load()
	}
	return nil
}

// Stop shuts the broker down cleanly, as SIGTERM does, unless it is down.
func (n *Node) Stop() error {
	r := n.current.Swap(nil)
	if r == nil {
		return nil
	}
	defer r.sockets.close()
	r.shutDown()
	if err := <-r.ended; err != nil {
		return fmt.Errorf("stop node %d: %w", n.Config.Node, err)
	}
	return nil
}

// Interrupt begins a clean shutdown, or aborts a start, unless the broker is down.
func (n *Node) Interrupt() {
	if r := n.current.Load(); r != nil {
		r.shutDown()
	}
}

// Wait returns the error with which the broker ends, or nil if it is down. The node counts as down
// from the call on. Unlike Stop it cuts no connection, so clients can read the last responses.
func (n *Node) Wait() error {
	if r := n.current.Swap(nil); r != nil {
		return <-r.ended
	}
	return nil
}

// Kill ends the broker as SIGKILL does, unless it is down.
func (n *Node) Kill() {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := n.current.Swap(nil)
	if r == nil {
		return
	}
	r.mute()
	r.sockets.disconnect() // first, or clients would hear of a failed disk
	if n.Disk != nil {
		n.Disk.StopAfter(0) // or it could commit metadata, and act on that in a shared object store
		if !n.cluster.closed.Load() {
			n.Disk = n.Disk.Clone()
		}
	}
	r.sockets.close() // last, since the broker reacts by shutting down
	r.abort()
}

// StopDialing breaks the connections that a broker on an in-memory network has dialed, and
// those that it dials until its next start.
func (n *Node) StopDialing() { n.current.Load().sockets.closeConns() }

// logWhile drops the records that follow the end of ctx.
type logWhile struct {
	slog.Handler
	ctx context.Context
}

func (h logWhile) Enabled(ctx context.Context, level slog.Level) bool {
	return h.ctx.Err() == nil && h.Handler.Enabled(ctx, level)
}

func (h logWhile) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logWhile{h.Handler.WithAttrs(attrs), h.ctx}
}

func (h logWhile) WithGroup(name string) slog.Handler {
	return logWhile{h.Handler.WithGroup(name), h.ctx}
}

func randomID() (id wire.UUID) {
	rand.Read(id[:]) // it never fails
	return id
}
