package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A phase is a stage in the broker's membership:
//
//	idle → recovering → registering → unfencing → serving → stopping
type phase uint8

const (
	idle       phase = iota
	recovering       // the logs found on disk are being opened
	registering
	unfencing
	serving
	stopping
)

const (
	// drainTimeout bounds how long a move between directories waits for writes in flight.
	drainTimeout = 500 * time.Millisecond
	// MaxDrain bounds how long a stop or a command waits for followers to copy a leader's log.
	MaxDrain = 10 * time.Second
)

// assigns reports whether the roles in the image are meant for this process.
// Before registration they belong to the previous one.
func (r *Reconciler) assigns() bool { return r.phase >= unfencing }

func (r *Reconciler) enter(p phase) {
	r.phase = p
	r.Wake()
}

func (r *Reconciler) advancePhase() {
	self, s := r.image.Broker(r.self), &r.senders.lifecycle
	settled := r.rolesSettled() && !slices.ContainsFunc(r.disks.Values(), func(d *disk) bool { return d.running })
	switch r.phase {
	case recovering:
		if settled {
			r.enter(registering)
		}
	case registering:
		if self != nil && self.Incarnation == r.Registration.Incarnation {
			r.registered(self.Epoch)
		} else if r.free(s) && !r.contested(self) && !r.addressTaken(self) {
			r.register(self)
		}
	case unfencing:
		if !self.Fenced {
			r.enter(serving) // from now on the failure detector unfences
		} else if r.free(s) {
			r.send(s, coord.UnfenceBroker{Node: r.self, Epoch: r.Epoch()}, nil)
		}
	case serving:
		moved := slices.ContainsFunc(r.Registration.Listeners, func(l coord.Listener) bool { return self.Addr(l.Name) != l.Addr })
		if r.free(s) && (moved || len(self.Dirs) < len(r.Registration.Dirs)+len(r.added)) {
			cmd := coord.RegisterBroker{Registration: r.Registration, Previous: self.Epoch}
			cmd.Dirs = slices.Concat(cmd.Dirs, r.added)
			r.send(s, cmd, nil)
		}
	case stopping:
		if r.stopped != nil {
			r.finishHandOver(self)
		}
	}
	if r.ready != nil && settled && r.phase == serving && !r.senders.replicas.busy {
		r.ready()
		r.ready = nil
	}
}

// contestTimeout is well above the time it takes to fence a dead broker.
const contestTimeout = 15 * time.Second

// contested reports whether a live broker at another address has this node id.
// Registering would evict it, even from a clone of its disk.
func (r *Reconciler) contested(other *coord.Broker) bool {
	self := coord.Broker{Registration: r.Registration}
	if other == nil || other.Fenced || other.Epoch == 0 || r.Coord.Controller() == r.self ||
		other.Addr(coord.ListenerPeer) == self.Addr(coord.ListenerPeer) {
		return false
	}
	now := r.Now().Mono
	if r.contestEnds = cmp.Or(r.contestEnds, now+contestTimeout); now >= r.contestEnds {
		r.fail(fmt.Errorf("node %d is already running at %s; choose another number with --node", r.self, other.Addr(coord.ListenerPeer)))
	}
	return true
}

func (r *Reconciler) register(previous *coord.Broker) {
	cmd := coord.RegisterBroker{Registration: r.Registration}
	if previous != nil {
		cmd.Previous = previous.Epoch
	}
	for _, id := range sorted(r.replicas) {
		if p := r.replicas[id].p; p == nil && !r.neverCreated(id) || p != nil && (!p.Trusted() || r.rewindsTransactions(id)) {
			cmd.Untrusted = append(cmd.Untrusted, id)
		}
	}
	for _, d := range r.Dirs {
		// The data of a lone broker goes back in time as a whole.
		if isCopy(d, previous) && len(r.image.Brokers()) > 1 {
			cmd.UntrustedDirs = append(cmd.UntrustedDirs, d.ID())
			r.copied = true
		}
		cmd.Unclean = cmd.Unclean || !d.Start().Clean
	}
	r.send(&r.senders.lifecycle, cmd, func(err error) {
		if code := wire.CodeOf(err); code == wire.CodeDiskFull && r.Coord.Controller() == r.self {
			r.fail(fmt.Errorf("register node %d: %w: %w", r.self, err, syscall.ENOSPC))
		} else if err != nil && !code.Retriable() && code != wire.CodeConflict {
			r.fail(fmt.Errorf("register node %d: %w", r.self, err))
		}
	})
}

// neverCreated reports whether a replica has no log only because the previous process
// ended before it had made one. Such a replica has lost nothing.
func (r *Reconciler) neverCreated(id wire.PartitionID) bool {
	state := r.image.Partition(id)
	if state == nil || r.replicas[id].err != nil {
		return false
	}
	dir, _ := state.Dir(r.self)
	d := r.disk(dir)
	return d != nil && d.dir.NeverUsed(id)
}

// rewindsTransactions reports whether a replica is a transaction coordinator's log from
// a backup. If all replicas of that log are, its next election reports a possible
// loss, and the coordinator fences its producers.
func (r *Reconciler) rewindsTransactions(id wire.PartitionID) bool {
	return id.Topic == coord.TransactionsTopic && slices.ContainsFunc(r.Dirs, (*storage.Dir).Restored)
}

// registered clears the distrust that the controller now knows of. It waits for
// the disks, which is harmless while the broker has no roles.
func (r *Reconciler) registered(epoch int64) {
	r.epoch.Store(epoch)
	r.registeredAt = r.Now().Mono
	if !r.eachDir(func(d *storage.Dir) error { return d.RaiseLevel(int(r.image.Level())) }) {
		return
	}
	if err := r.Set.Registered(epoch); err != nil {
		r.Log.Warn("some replicas will be untrusted again after a restart", "err", err)
	}
	if !r.eachDir((*storage.Dir).SaveInventory) || !r.eachDir((*storage.Dir).SaveOrigin) || !r.eachDir((*storage.Dir).Recovered) {
		return
	}
	for id := range r.replicas {
		r.dirty[id] = true
	}
	r.enter(unfencing)
}

// eachDir calls f for each healthy directory. It returns false if the broker
// cannot continue.
func (r *Reconciler) eachDir(f func(*storage.Dir) error) bool {
	for _, d := range r.Dirs {
		if d.Failed() != nil {
			continue
		}
		if err := f(d); err != nil && !r.DirError(d, err) {
			r.fail(err)
			return false
		}
	}
	return true
}

// checkIncarnation ends a process whose node id is no longer its own.
func (r *Reconciler) checkIncarnation() {
	if !r.assigns() {
		return
	}
	if self := r.image.Broker(r.self); self == nil {
		r.fail(fmt.Errorf("node %d: %w", r.self, ErrRemoved))
	} else if self.Incarnation != r.Registration.Incarnation {
		r.fail(fmt.Errorf("another process has registered as node %d", r.self))
	}
}

// ErrRemoved says that the cluster has decommissioned this broker.
var ErrRemoved = errors.New("removed from the cluster")

func (r *Reconciler) fail(err error) {
	r.phase = idle
	r.Fatal(err)
}

// Advertise registers the address of a listener.
func (r *Reconciler) Advertise(name, addr string) {
	r.post(func() {
		others := slices.DeleteFunc(slices.Clone(r.Registration.Listeners), func(l coord.Listener) bool { return l.Name == name })
		r.Registration.Listeners = append(others, coord.Listener{Name: name, Addr: addr})
	})
}

// HandOver lets the writes in flight commit, then has the controller move this
// broker's leaderships and remove it from every ISR. done is not called while
// there is no controller, so the caller needs a timeout.
func (r *Reconciler) HandOver(done func()) {
	r.post(func() {
		if !r.assigns() {
			done()
			return
		}
		r.phase = stopping
		var left atomic.Int64
		drained := func() {
			if left.Add(-1) == 0 {
				r.post(func() { r.stopped = done })
			}
		}
		left.Store(1)
		for _, id := range sorted(r.replicas) {
			if rep := r.replicas[id]; rep.leads && len(rep.assigned.ISR) > 1 {
				left.Add(1)
				rep.p.Drain(MaxDrain, drained)
			}
		}
		drained()
	})
}

// finishHandOver runs in each pass after the leaders have drained.
func (r *Reconciler) finishHandOver(self *coord.Broker) {
	if s := &r.senders.lifecycle; self.Stopping || self.Fenced {
		r.stopped()
		r.stopped = nil
	} else if r.free(s) {
		r.send(s, coord.StopBroker{Node: r.self, Epoch: r.Epoch()}, nil)
	}
}
