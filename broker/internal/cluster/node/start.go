package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"log/slog"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/broker/internal/cluster/migrate"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/cluster/reconcile"
	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const measureDirsEvery = 2 * time.Second

// Open opens the directories, founds or joins the cluster, recovers the replicas and
// registers. It waits for the other nodes that this needs. After an error the
// directories are released without a clean marker, and Close must not be called.
func (n *Node) Open() (err error) {
	defer func() {
		if err != nil {
			n.abandon()
		}
	}()
	dials := n.startControl()
	dial := n.refusingOldPeers(n.env.dialer(dials, &n.config))
	for _, l := range n.config.Listeners {
		n.Advertise(l.Name, l.Addr)
	}
	if err := n.openDirs(dial); err != nil {
		return err
	}
	if err := n.openPeers(dial); err != nil {
		return err
	}
	if err := n.openMetadata(); err != nil {
		return err
	}
	n.set = n.newReplicaSet()
	n.reconciler = n.newReconciler()
	n.startLoops(n.env.prober(dials, &n.config))
	if err := n.catchUp(dial); err != nil {
		return err
	}
	raise := func(done func(error)) { migrate.RaiseCluster(n.coord, n.config.UpgradeData, n.env.Log, done) }
	if err := n.Retry("the upgrade of the data", raise); err != nil {
		return err
	}
	if err := migrate.MarkSyncReplicas(n.Image(), n.dirs.Open()); err != nil {
		return err
	}
	if admit := n.config.Admit; admit != nil {
		if err := admit(n.Image()); err != nil {
			return err
		}
	}
	if err := n.dirs.checkNotAbandoned(n.Image().Broker(n.config.ID)); err != nil {
		return err
	}
	return n.openReplicas()
}

// startControl returns a context that ends with the control jobs.
func (n *Node) startControl() context.Context {
	dials, cancelDials := context.WithCancel(context.Background())
	n.stopControl = cancelDials
	if !n.env.Manual {
		n.stopControl = background(func(ctx context.Context) {
			defer cancelDials()
			n.control.work.Run(ctx)
		})
	}
	return dials
}

func (n *Node) openDirs(dial peernet.Dialer) error {
	cluster, err := n.findCluster(dial)
	if err != nil {
		return err
	}
	if err := n.dirs.openAll(cluster); err != nil {
		return err
	}
	if err := migrate.RaiseDirs(n.dirs.Open(), n.dirs.takeOffline); err != nil {
		return err
	}
	if !n.env.Manual {
		n.stopEvents = n.env.Events.Start(n.env.FS, n.dirs.Metadata().Path(), n.env.Log)
	}
	n.dirs.measure()
	n.loadClock()
	return nil
}

func (n *Node) openMetadata() (err error) {
	if err := n.dirs.checkMetadataPresent(); err != nil {
		return err
	}
	random := func() uint64 {
		id := n.env.NewID()
		return binary.LittleEndian.Uint64(id[:])
	}
	c := &n.config
	o := coord.Options{
		Node: c.ID, Dirs: n.dirs.Spaces, Clock: n.env.Clock, Log: n.env.Log,
		SnapshotEvery: c.SnapshotEvery, Level: c.Level, Authorize: c.AuthorizeCommand, Random: random,
		ClockSettled: n.env.Time.Settled, EvacuationDelay: EvacuationDelay,
		IgnoresCase: slices.ContainsFunc(n.dirs.Open(), (*storage.Dir).IgnoresCase),
		NewTopicID:  func() wire.TopicID { return wire.TopicID(random()) }, // coord rejects unusable ids
		OnImage: func(_, _ *coord.Image) {
			if n.reconciler != nil {
				n.reconciler.Wake()
			}
		},
	}
	if c.clustered() {
		f := &founder{config: c, control: n.control, net: n.net, log: n.env.Log, disk: n.dirs.Metadata().ID()}
		first := func() (raft.Members, error) {
			if n.guard.Watch(recovery.NoMetadata{}); n.guard.Index > 0 {
				return raft.Members{}, nil // the cluster exists
			}
			return f.firstVoters()
		}
		calls := transport{n.net}
		o.Cluster = &coord.Cluster{Transport: peernet.NewRaftTransport(n.net), First: first, Forward: calls.forward, Pull: calls.pull, Seeds: n.addrs.seeds()}
	}
	if n.coord, err = coord.Open(n.dirs.Metadata(), o, n.env.Now()); err != nil {
		return err
	}
	if err := n.guard.CheckComplete(n.coord.Status().Last); err != nil {
		return err
	}
	n.guard.Watch(n.coord)
	n.entriesAtStart = wire.Offset(n.coord.Status().Last)
	return nil
}

// startLoops starts the metadata loop and, in a cluster, the failure detector.
func (n *Node) startLoops(prober peernet.Prober) {
	jobs := n.control.work
	n.barriers = reconcile.NewBarriers(n.coord, jobs.Wheel(), n.env.Now, n.config.clustered())
	options := liveness.Options{Timeout: n.config.FailureTimeout, KeepSlow: n.config.KeepSlowBrokers}
	n.detector = liveness.New(n.config.ID, options, n.coord, n.net, prober, n.env.Time)
	n.tickClock()
	n.route(nil)
	if !n.env.Manual {
		n.stopCoord = background(n.runMetadata)
	}
	if !n.config.clustered() {
		return
	}
	n.RunReplicas()
	controller := wire.NoNode
	jobs.Every(jobs.NewQueue("the failure detector", 1, 1), liveness.TickInterval, func() {
		if n.env.Manual {
			n.coord.Tick()
		}
		n.detector.Tick()
		n.tickClock()
		if current := n.coord.Controller(); current != controller && current != wire.NoNode {
			n.net.Reset(controller, peernet.Command) // it may hang, with commands that can now be retried
			n.env.Events.Record(events.ControllerChanged, slog.Int("node", int(current)))
			controller = current
		}
	})
	jobs.Every(jobs.NewDetachedQueue("a check of free space", 1, 1), measureDirsEvery, n.dirs.measure)
}

func (n *Node) runMetadata(ctx context.Context) {
	if c := &n.config; n.env.QuickElections && len(c.Founders) > 1 {
		defer background(func(running context.Context) {
			if c.Founders[0].Node == c.ID && n.coord.Status().Term == 1 {
				n.hurry(running, func() bool { return n.coord.Controller() == wire.NoNode })
			}
			select {
			case <-ctx.Done():
				n.hurry(running, func() bool { return true })
			case <-running.Done():
			}
		})()
	}
	n.control.fail(n.coord.Run(ctx))
}

// hurry gives Raft extra ticks while they are needed, for one election timeout at most.
func (n *Node) hurry(ctx context.Context, needed func() bool) {
	for ticks := 0; ticks < 20 && ctx.Err() == nil && needed(); ticks++ {
		n.coord.Tick()
		time.Sleep(2 * time.Millisecond)
	}
}

// RunReplicas starts the replicas' timers and checkpointers, unless they run. Close
// stops them; stop is for a caller that gives up waiting for Close.
func (n *Node) RunReplicas() (stop func()) {
	if !n.env.Manual && n.stopReplicas == nil {
		ctx, cancel := context.WithCancel(context.Background())
		n.stopReplicas = cancel
		go n.set.Run(ctx)
	}
	return n.stopReplicas
}

// catchUp waits for current metadata, and makes sure that no other process runs as this node.
func (n *Node) catchUp(dial peernet.Dialer) error {
	self := n.config.ID
	// The clone of a voter never gets metadata, which goes to its original.
	n.refuseTwin(dial, cmp.Or(n.config.founderAddr(self), n.addrs.book.Address(self)), func(error) {})
	if n.dirs.Metadata().Restored() && len(n.coord.Voters()) > 1 {
		n.env.Log.Warn("the metadata is a copy; this node helps to elect a controller only once it has heard the other voters",
			"fix", "start them; if they are lost, run `teralog cluster recover`")
	}
	if err := n.Retry("a majority of the nodes that keep the metadata", n.Barrier); err != nil {
		return err
	}
	if len(n.Image().Brokers()) < 2 {
		return nil // the copy of a lone broker disturbs no other
	}
	registered := n.Image().Broker(self).Addr(coord.ListenerPeer)
	return n.control.await(func(done func(error)) { n.refuseTwin(dial, registered, done) })
}

// openReplicas recovers the logs and registers.
func (n *Node) openReplicas() error {
	if err := n.settleClock(); err != nil {
		return err
	}
	n.keepClockSaved()
	before := n.Image()
	if err := n.noteRecovery(before); err != nil {
		return err
	}
	if err := n.addrs.save(n.Image()); err != nil {
		return err
	}
	n.countPeers(n.Image())
	err := n.control.await(func(done func(error)) {
		if err := n.reconciler.Start(func() { done(nil) }); err != nil {
			done(err)
		}
	})
	switch failed := n.dirs.Metadata().Failed(); {
	case failed != nil:
		return metadataLost(failed)
	case err != nil:
		return err
	case n.dirs.noneLeft():
		return exitcode.With(exitcode.IO, errNoneLeft)
	}
	n.noteLastAppend()
	for c := range n.Image().Changes(before) {
		reporter{n.env.Events}.possibleLoss(c)
	}
	return nil
}

// Retry runs a startup operation and waits for it. It repeats it for as long as other
// nodes may be the cause of its failure, and logs what it is waiting for.
func (n *Node) Retry(what string, op func(done func(error))) error { return n.control.retry(what, op) }

// A Subscriber follows the metadata. Its functions are called one at a time, from the
// reconciler's task, and must not block.
type Subscriber struct {
	TopicDeleted func(wire.TopicID)
	// Changed receives the current image and then newer ones, once the replicas reflect them.
	Changed func(*coord.Image)
}

// Attach connects the broker's services. Their handlers get peer requests only after
// s has seen the current metadata.
func (n *Node) Attach(s Subscriber, handlers Handlers) error {
	saveAddresses := n.control.work.NewQueue("the address book", 1, 1).NewTask(func() {
		if err := n.addrs.save(n.Image()); err != nil {
			n.env.Log.Warn("cannot save the addresses of the other brokers", "err", err)
		}
	})
	n.reconciler.Subscribe(func(old, image *coord.Image) {
		n.imageApplied(old, image, s)
		saveAddresses.Wake()
	})
	defer n.route(handlers)
	return n.control.await(func(done func(error)) { n.reconciler.Await(0, 0, done) })
}
