package teralogtest

import (
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"sync"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/fault"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A node is the machine of one broker, and its fault.Host.
type node struct {
	cluster  *Cluster
	config   broker.Config
	log      *slog.Logger
	reserved sockets // see reservePort

	mu      sync.Mutex
	disk    *storage.MemFS
	sockets *sockets           // of the running broker; nil while it is down
	mute    context.CancelFunc // ends the running broker's log
}

func newNode(c *Cluster, id wire.NodeID, o *options) *node {
	n := &node{cluster: c, config: o.config, log: o.log.With("broker", id), disk: storage.NewMemFS(uint64(id))}
	n.config.Node = id
	return n
}

func (n *node) reservePorts() (err error) {
	for _, addr := range []*string{&n.config.Listen, &n.config.KafkaListen, &n.config.PeerListen} {
		if *addr, err = n.reserved.reservePort(); err != nil {
			return err
		}
	}
	return nil
}

// start runs the broker in the background, unless it runs or the cluster has ended.
func (n *node) start() {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.cluster
	if n.sockets != nil || c.ctx.Err() != nil {
		return
	}
	s, clock := new(sockets), mem.NewClock()
	alive, mute := context.WithCancel(c.ctx)
	n.sockets, n.mute = s, mute
	env := broker.Env{
		FS: n.disk, TierFS: storage.OS(), Boot: "teralogtest", NewID: randomID, Now: clock.Now, Clock: clock,
		Log: slog.New(logWhile{n.log.Handler(), alive}), Listen: s.listen, Dial: s, Stop: c.ctx.Done(),
	}
	fault.Enable(&env, n)
	c.running.Go(func() {
		err := serve(n.config, env)
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.sockets == s { // it was not killed
			c.fail(fmt.Errorf("broker %d stopped: %v", n.config.Node, err))
		}
	})
}

// serve runs a broker until its listener closes, which ends it without a hand-over.
func serve(config broker.Config, env broker.Env) error {
	ln, err := env.Listen(config.Listen)
	if err != nil {
		return err
	}
	b, err := broker.New(config, env)
	if err != nil {
		return err
	}
	return b.Run(context.Background(), ln)
}

// Kill implements fault.Host. Nothing that the broker does afterwards reaches the network, its disk or the log.
func (n *node) Kill() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.sockets == nil {
		return
	}
	n.mute()
	n.sockets.disconnect() // first, or clients would hear of a failed disk
	n.disk.StopAfter(0)
	if n.cluster.ctx.Err() == nil {
		n.disk = n.disk.Clone()
	}
	n.sockets.close()
	n.sockets = nil
}

// Restart implements fault.Host.
func (n *node) Restart(id wire.NodeID) error {
	if id < 1 || int(id) > len(n.cluster.nodes) {
		return wire.Errorf(wire.CodeInvalidRequest, "there is no broker %d", id)
	}
	n.cluster.nodes[id-1].start()
	return nil
}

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
