package broker

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/liveness"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/broker/internal/reconcile"
	"github.com/teralog/teralog/broker/internal/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// cluster is the part of a Broker that makes it a member of a cluster, even of
// a cluster of one. It runs from New to Close, so it outlasts the services.
type cluster struct {
	control     *work.Set // apart from the services' jobs and timers, which must not delay it
	net         *peer.Network
	book        *peer.Book
	prober      peer.Prober // nil: client ports are not checked
	seed        PeerAddr    // the node that --join reached
	replicas    *reconcile.Reconciler
	detector    *liveness.Detector
	barriers    *reconcile.Barriers
	incarnation wire.UUID
	absentDirs  []wire.UUID // directories of this node that are not open, but may return

	peerServer   *wire.Server // nil on a standalone broker
	peerHandlers atomic.Pointer[map[wire.API]func(*wire.Call)]
	advertised   sync.Map     // listener name → address
	topicChanges atomic.Int32 // in progress
	dirReports   atomic.Pointer[[]wire.DirReport]

	// Each stops a loop and waits for it; nil if the loop does not run.
	stopControl, stopCoord, stopSet func()
}

const (
	// handOverTimeout bounds a handover while no controller responds.
	handOverTimeout = 2 * time.Second
	// handOverLinger lets clients learn of the new leaders before their
	// connections close, so that no request is cut off.
	handOverLinger = 150 * time.Millisecond

	measureDirsEvery = 2 * time.Second
)

// clustered reports whether the broker can have peers.
func (c *Config) clustered() bool { return len(c.Peers) > 0 || c.PeerListen != "" }

// background runs f on a goroutine until stop is called.
func background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

// startCluster starts the metadata loop and, given peers, the failure detector.
func (b *Broker) startCluster() {
	b.barriers = reconcile.NewBarriers(b.coord, b.control.Wheel(), b.env.Now, b.config.clustered())
	b.detector = liveness.New(b.config.Node, b.coord, b.net, b.prober)
	b.routePeerCalls()
	if !b.env.Manual {
		b.stopCoord = background(func(ctx context.Context) { b.report(b.coord.Run(ctx)) })
	}
	if !b.config.clustered() {
		return
	}
	b.runSet()
	controller := wire.NoNode
	b.control.Every(b.control.NewQueue("the failure detector", 1, 1), liveness.TickInterval, func() {
		if b.env.Manual {
			b.coord.Tick()
		}
		b.detector.Tick()
		if current := b.coord.Controller(); current != controller && current != wire.NoNode {
			b.net.Reset(controller, peer.Command) // it may hang, with commands that can now be retried
			b.event(EventControllerChanged, slog.Int("node", int(current)))
			controller = current
		}
	})
	b.control.Every(b.control.NewDetachedQueue("a check of free space", 1, 1), measureDirsEvery, b.measureDirs)
}

// runSet starts the timers and janitors of the replicas, unless they run.
func (b *Broker) runSet() {
	if !b.env.Manual && b.stopSet == nil {
		ctx, cancel := context.WithCancel(context.Background())
		b.stopSet = cancel
		go b.set.Run(ctx)
	}
}

// stopCluster stops the metadata loop first, since it may need the network to
// hand over its leadership.
func (b *Broker) stopCluster() {
	if b.stopCoord != nil {
		b.stopCoord()
	}
	if b.peerServer != nil {
		cut, cancel := context.WithCancel(context.Background())
		cancel()
		b.peerServer.Shutdown(cut) // peers retry what is in flight
	}
	if b.net != nil {
		b.net.Close()
	}
	if b.stopControl != nil {
		b.stopControl()
	}
}

// HandOver moves this broker's leaderships to others and takes it out of every
// ISR, as far as a controller responds in time. Only Close may follow done. Run
// does this by itself.
func (b *Broker) HandOver(done func()) {
	if len(b.Image().Brokers()) < 2 {
		done()
		return
	}
	done = sync.OnceFunc(done)
	b.after(handOverTimeout, done)
	b.replicas.HandOver(func() {
		b.coord.Resign()
		b.after(handOverLinger, done)
	})
}

// after calls f, which must not block, once d has passed.
func (b *Broker) after(d time.Duration, f func()) (cancel func()) {
	return b.control.Wheel().At(b.time().Mono+d, f)
}

// barrier calls done once Image holds everything that was committed before the
// call. Errors are retriable.
func (b *Broker) barrier(done func(error)) { b.barriers.Wait(done) }

// submit has a command decided, and calls done once this broker's replicas
// reflect the outcome.
func (b *Broker) submit(cmd coord.Command, done func(coord.Result, error)) {
	b.coord.Submit(cmd, func(r coord.Result, err error) {
		if err != nil {
			done(r, err)
			return
		}
		b.replicas.Await(r.Offset, r.Topic, func(err error) { done(r, err) })
	})
}

// requireLevel2 returns UNSUPPORTED for a feature until the cluster is upgraded.
func (b *Broker) requireLevel2(feature string) error { return b.Image().Require(coord.Level2, feature) }

// checkUpgrade checks that every broker supports a feature level. It asks the
// voters, which do not register at level 1.
func (b *Broker) checkUpgrade(level coord.Level, done func(error)) {
	for _, other := range b.Image().Brokers() {
		if other.Epoch != 0 && other.MaxLevel < level {
			done(olderBinary(other.Node, other.MaxLevel))
			return
		}
	}
	var ask func(voters []wire.NodeID)
	ask = func(voters []wire.NodeID) {
		if len(voters) == 0 {
			done(nil)
			return
		}
		b.askLevel(voters[0], func(supported coord.Level, err error) {
			switch {
			case err != nil:
				done(wire.Errorf(wire.CodeConflict, "every voter must be running for an upgrade: %v", err))
			case supported < level:
				done(olderBinary(voters[0], supported))
			default:
				ask(voters[1:])
			}
		})
	}
	ask(b.coord.Voters())
}

func olderBinary(node wire.NodeID, supported coord.Level) error {
	return wire.Errorf(wire.CodeUnsupported, "node %d supports feature level %d at most; upgrade its binary first", node, supported)
}

// askLevel finds the highest feature level that a node supports.
func (b *Broker) askLevel(node wire.NodeID, done func(coord.Level, error)) {
	resp := new(wire.BrokerHeartbeatResponse)
	b.net.Call(node, peer.Heartbeat, &wire.BrokerHeartbeatRequest{}, resp, func(err error) {
		if errors.Is(err, wire.CodeUnsupportedVersion) { // heartbeats came with level 2
			done(coord.Level1, nil)
			return
		}
		done(coord.Level(resp.MaxLevel), err)
	})
}
