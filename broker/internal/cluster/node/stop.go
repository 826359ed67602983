package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/reconcile"
)

const (
	// handOverTimeout bounds a handover while no controller responds.
	handOverTimeout = 2 * time.Second
	// handOverLinger lets clients learn of the new leaders before their
	// connections close, so that no request is cut off.
	handOverLinger = 150 * time.Millisecond
)

// Fatal delivers, once, an error after which the process must end.
func (n *Node) Fatal() <-chan error { return n.control.fatal }

// Fail ends the process with err, which Fatal delivers.
func (n *Node) Fail(err error) { n.control.fail(err) }

// Hung is closed when a disk stops responding. Close may then never return.
func (n *Node) Hung() <-chan struct{} { return n.hung }

// HandOver moves this node's leaderships to others and takes it out of every ISR, as
// far as a controller responds in time. Only Close may follow done.
func (n *Node) HandOver(done func()) {
	if len(n.Image().Brokers()) < 2 {
		done()
		return
	}
	n.leaving.Store(true)
	done = sync.OnceFunc(done)
	n.limitHandOver(reconcile.MaxDrain, done)
	n.reconciler.HandOver(func() {
		n.coord.Resign()
		n.After(handOverLinger, done)
	})
}

// Leaving reports whether HandOver has begun.
func (n *Node) Leaving() bool { return n.leaving.Load() }

// limitHandOver calls giveUp after handOverTimeout, which it extends by up to extra while
// a controller responds: the followers may still be copying acknowledged records.
func (n *Node) limitHandOver(extra time.Duration, giveUp func()) {
	n.After(handOverTimeout, func() {
		if extra <= 0 || n.Leaderless() || n.detector.Stale() {
			giveUp()
			return
		}
		n.limitHandOver(extra-handOverTimeout, giveUp)
	})
}

// Close flushes and closes every log, and writes the clean markers last.
func (n *Node) Close() error {
	n.dirs.seal()
	n.disconnect()
	defer stopLoop(n.stopReplicas) // last, since it detects a hung disk
	ends, first := n.set.Close(), n.dirs.Metadata()
	end, err := n.coord.Close()
	if err != nil {
		delete(ends, first)
	} else if list, ok := ends[first]; ok {
		ends[first] = append(list, end)
	}
	stopLoop(n.stopEvents)
	return errors.Join(err, n.dirs.close(ends))
}

// abandon undoes a failed Open, without clean markers.
func (n *Node) abandon() {
	n.disconnect()
	defer stopLoop(n.stopReplicas)
	stopLoop(n.stopEvents)
	for _, d := range n.dirs.Open() {
		d.Abandon()
	}
}

// disconnect stops the metadata loop first, since it may need the network to
// hand over its leadership.
func (n *Node) disconnect() {
	stopLoop(n.stopCoord)
	if n.listener != nil {
		expired, cancel := context.WithCancel(context.Background())
		cancel()
		n.listener.Shutdown(expired) // peers retry what is in flight
	}
	if n.net != nil {
		n.net.Close()
	}
	stopLoop(n.stopControl)
}

func stopLoop(stop func()) {
	if stop != nil {
		stop()
	}
}
