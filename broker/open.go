package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/broker/internal/reconcile"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// startRetry is the pause between attempts while a start waits for other nodes.
const startRetry = 50 * time.Millisecond

var errStopped = errors.New("stopped before the broker had joined its cluster")

// open starts the broker: data directories, metadata, then every replica.
func (b *Broker) open() error {
	b.control, b.incarnation = work.NewSet(b.env.Now, b.log), b.env.NewID()
	dials, cancelDials := context.WithCancel(context.Background())
	b.stopControl = cancelDials
	if !b.env.Manual {
		b.stopControl = background(func(ctx context.Context) {
			defer cancelDials()
			b.control.Run(ctx)
		})
	}
	id, err := b.findCluster(b.dialer(dials))
	if err != nil {
		return err
	}
	if err := b.openDirs(id); err != nil {
		return err
	}
	if !b.env.Manual {
		b.endEvents = b.events.Start(b.env.FS, b.dirs[0].Path(), b.log)
	}
	b.measureDirs()
	b.advertiseConfigured()
	b.prober = clientPortProber(dials, &b.config, &b.env)
	if err := b.openPeers(b.dialer(dials)); err != nil {
		return err
	}
	if err := b.openCoord(); err != nil {
		return err
	}
	b.set = repl.NewSet(repl.SetConfig{
		Dirs: b.dirs, Self: b.config.Node, Clock: b.env.Clock, Manual: b.env.Manual,
		Flushers: b.config.Flushers, SlowAfter: b.config.FlushSlow, FailAfter: b.config.FlushLost, RefuseAfter: b.config.DiskSlow,
		TidyEvery: b.env.TidyEvery, MaxHosted: b.maxHosted(), Log: b.log, OnEvent: b.hear,
		DirtyLimit: b.config.DirtyLimit, ScrubRate: b.config.ScrubRate, ScrubEvery: b.config.ScrubEvery,
		Call: b.callReplica, ProposeISR: b.proposeISR, Eligible: b.mayJoinISR, Archived: b.archived,
	})
	b.replicas = b.newReconciler()
	b.startCluster()
	return b.openReplicas()
}

func (b *Broker) openCoord() (err error) {
	if err := b.refuseLost(); err != nil {
		return err
	}
	o := coord.Options{
		Random: func() uint64 { return uint64(b.newTopicID()) },
		Node:   b.config.Node, NewTopicID: b.newTopicID, Dirs: b.spaces, MaxHosted: b.maxHosted(), Clock: b.env.Clock, Log: b.log,
		SnapshotEvery: b.env.SnapshotEvery, Level: b.foundingLevel(), Authorize: security.Recheck,
		OnImage: func(_, _ *coord.Image) {
			if b.replicas != nil {
				b.replicas.Wake()
			}
		},
	}
	if b.config.clustered() {
		o.Cluster = &coord.Cluster{Transport: peer.NewRaftTransport(b.net), First: b.firstVoters, Forward: b.forward, Pull: b.pull, Seeds: b.seeds()}
	}
	b.coord, err = coord.Open(b.dirs[0], o, b.time())
	return err
}

// openReplicas catches up with the metadata, recovers the logs and registers.
func (b *Broker) openReplicas() error {
	if err := b.insist("a majority of the nodes that keep the metadata", b.barrier); err != nil {
		return err
	}
	before := b.Image()
	if before.Level() == coord.Level1 {
		if err := b.bumpEpochs(); err != nil {
			return err
		}
	}
	if err := b.saveAddresses(); err != nil {
		return err
	}
	err := b.await(func(done func(error)) {
		if err := b.replicas.Start(func() { done(nil) }); err != nil {
			done(err)
		}
	})
	switch failed := b.dirs[0].Failed(); {
	case failed != nil:
		return lost(failed)
	case err != nil:
		return err
	case b.noneLeft():
		return &exitError{exitIO, errNoneLeft}
	}
	for c := range b.Image().Changes(before) {
		b.reportLoss(c)
	}
	return nil
}

// connectServices passes the metadata, the leaderships and peer requests to the
// services from now on.
func (b *Broker) connectServices() error {
	addresses := b.control.NewQueue("the address book", 1, 1).NewTask(func() {
		if err := b.saveAddresses(); err != nil {
			b.log.Warn("cannot save the addresses of the other brokers", "err", err)
		}
	})
	b.replicas.Subscribe(reconcile.Hooks{Leadership: b.leadershipChanged, Metadata: func(old, image *coord.Image) {
		b.imageApplied(old, image)
		addresses.Wake()
	}})
	defer b.routePeerCalls()
	return b.await(func(done func(error)) { b.replicas.Await(0, 0, done) })
}

// bumpEpochs stands in for registration at feature level 1. It gives each
// directory's partitions a new leader epoch, so that a consumer that saw lost
// records is told. A clean stop counts too, since a restored backup looks like one.
func (b *Broker) bumpEpochs() error {
	if !slices.Contains(b.coord.Voters(), b.config.Node) {
		return &exitError{exitConfig, b.requireLevel2("a new or wiped node")}
	}
	for _, d := range b.dirs {
		if b.Image().Hosted(d.ID()) == 0 {
			continue
		}
		err := b.insist("new leader epochs", func(done func(error)) {
			b.coord.Submit(coord.BumpEpochs{Dir: d.ID()}, func(_ coord.Result, err error) {
				if d.Start().Clean && errors.Is(err, wire.CodeDiskFull) {
					err = nil // the broker must start so that space can be freed
				}
				done(err)
			})
		})
		if errors.Is(err, wire.CodeDiskFull) {
			err = fmt.Errorf("%w: %w", err, syscall.ENOSPC)
		}
		if err != nil && b.Image().Level() == coord.Level1 {
			return fmt.Errorf("new leader epochs: %w", err)
		}
	}
	return nil
}

// insist repeats an operation of the start for as long as other nodes may be
// the cause of its failure.
func (b *Broker) insist(what string, op func(done func(error))) error {
	for nextLog := b.time().Mono; ; {
		err := b.await(op)
		if !b.config.clustered() || !wire.CodeOf(err).Retriable() {
			return err
		}
		if now := b.time().Mono; now >= nextLog {
			b.log.Info("waiting for "+what, "err", err)
			nextLog = now + 5*time.Second
		}
		if err := b.await(func(done func(error)) { b.after(startRetry, func() { done(nil) }) }); err != nil {
			return err
		}
	}
}

// await runs one operation of the start and returns its outcome.
func (b *Broker) await(op func(done func(error))) error {
	outcome := make(chan error, 1)
	op(func(err error) { outcome <- err })
	for b.env.Manual && len(outcome) == 0 && len(b.fatal) == 0 {
		if b.env.Yield != nil {
			if !b.env.Yield(b) {
				return errStopped
			}
		} else if !b.Turn() {
			return fmt.Errorf("the metadata log is waiting for disk space: %w", syscall.ENOSPC)
		}
	}
	if err := b.Fatal(); err != nil {
		return err
	}
	var stop <-chan struct{}
	if b.config.clustered() { // a standalone broker finishes its start, to stop cleanly
		stop = b.env.Stop
	}
	select {
	case err := <-outcome:
		return cmp.Or(b.Fatal(), err)
	case err := <-b.fatal:
		return err
	case <-stop:
		return errStopped
	}
}

// lost is why the process has to end: the metadata's own directory failed.
func lost(err error) error {
	return &exitError{exitIO, fmt.Errorf("the data directory with the metadata failed: %w", err)}
}
