package node

import (
	"errors"
	"log/slog"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	// clockPatience is how long a start waits for more clocks while those it has heard decide nothing.
	clockPatience = time.Second
	clockPoll     = 5 * time.Millisecond
)

// DelayStart returns the time from which a relative delay counts; see clustertime.Clock.DelayStart.
func (n *Node) DelayStart(accepted int64) (start int64, known bool) {
	return n.env.Time.DelayStart(accepted)
}

// LatestTime returns the latest time that may be the true one; see clustertime.Clock.Latest.
func (n *Node) LatestTime() int64 { return n.env.Time.Latest() }

func (n *Node) loadClock() {
	if err := n.env.Time.Load(n.dirs.Open()); err != nil {
		n.env.Log.Warn("cannot read the stored time; unless another broker has it, records age from now on", "err", err)
	}
}

// noteLastAppend tells the clock up to when the recovered logs show that the last run has lasted.
func (n *Node) noteLastAppend() {
	var latest int64
	for _, p := range n.set.Partitions() {
		if v := p.View(); v.Err == nil {
			latest = max(latest, v.Log.LastAppendTime())
		}
	}
	n.env.Time.RanUntil(latest)
}

func (n *Node) tickClock() {
	image := n.Image()
	peers := len(image.Brokers())
	if image.Broker(n.config.ID) != nil {
		peers--
	}
	n.env.Time.Tick(peers)
}

// settleClock waits until heartbeats have brought the other brokers' clocks. The metadata
// must be current.
func (n *Node) settleClock() error {
	deadline, minPeers := n.Now().Mono+clockPatience, 1
	if slices.Equal(n.coord.Voters(), []wire.NodeID{n.config.ID}) {
		minPeers = 0 // the only voter must be able to start alone
	}
	alone := !n.config.clustered() || minPeers == 0 && len(n.LiveNodes(n.Image())) == 1
	var try func(done func(error))
	try = func(done func(error)) {
		n.tickClock()
		switch {
		case n.env.Time.TrySettle(math.MaxInt):
			done(nil)
		case !alone && n.Now().Mono < deadline:
			n.After(clockPoll, func() { try(done) })
		case n.env.Time.TrySettle(minPeers):
			done(nil)
		default:
			done(wire.Errorf(wire.CodeTimeout, "no other broker responds to heartbeats"))
		}
	}
	return n.Retry("the clock of another broker", try)
}

// keepClockSaved stores the time now, and again whenever the file is out of date.
func (n *Node) keepClockSaved() {
	failing := false
	save := func() {
		err := n.env.Time.Save(n.dirs.Metadata())
		switch {
		case errors.Is(err, storage.ErrSync) && !errors.Is(err, syscall.ENOSPC):
			n.dirs.Metadata().Fail(err)
			n.control.fail(metadataLost(err))
		case err != nil && !failing:
			n.env.Log.Warn("cannot store the time; after a restart, retention would be late", "err", err)
		}
		failing = err != nil
		if step := n.env.Time.TakeStep(); step != 0 {
			n.env.Events.Record(events.ClockJumped, slog.Duration("by", step))
		}
	}
	save()
	jobs := n.control.work
	jobs.Every(jobs.NewQueue("the stored time", 1, 1), time.Second, save)
}
