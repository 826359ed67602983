package liveness

import (
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// MaxPadding bounds the padding of a heartbeat response, in bytes.
	MaxPadding = 4 << 20
	minPadding = 1 << 10

	trialLife                    = 5 * time.Second
	minTrialPause, maxTrialPause = trialLag, 30 * time.Second
	// trialLag is how long a higher result is withheld. When the whole network has just recovered, the
	// suspect's delays still count as steady for about that long and the time that a verdict takes.
	trialLag = 5 * HeartbeatInterval
	// rampRoundTrips is what an idle connection takes to reach its speed.
	rampRoundTrips = 8
)

// A trial measures the bandwidth between two healthy brokers with padded heartbeats. When the
// busiest broker is slow, nothing else tells a narrow link from a load that no broker could carry.
type trial struct {
	busy      bool
	endedAt   time.Duration
	pause     time.Duration // from then until the next one
	bandwidth int64         // bytes per second
	previous  int64         // the result before it
	early     bool          // the last one began before the delays were steady
}

// result returns the bandwidth to report. An early trial may precede a congestion, so it only vouches for the next.
func (t *trial) result(now time.Duration) int64 {
	if t.early {
		return 0
	}
	return t.aged(now)
}

func (t *trial) aged(now time.Duration) int64 {
	if now-t.endedAt > trialLife {
		return 0
	}
	if now-t.endedAt < trialLag {
		return min(t.previous, t.bandwidth)
	}
	return t.bandwidth
}

// wantedFor reports whether a verdict needs a trial. One trial may precede steady delays, so that
// the next need not wait for trialLag. Bursts alone thus cause one per maxTrialPause at most.
func (t *trial) wantedFor(w *slowness, now time.Duration) bool {
	return w.unproven || w.loaded && (t.endedAt == 0 || now > t.endedAt+maxTrialPause)
}

// begin reports whether a trial is due, and counts it as running.
func (t *trial) begin(now time.Duration) bool {
	if t.busy || now < t.endedAt+t.pause {
		return false
	}
	if now > t.endedAt+t.pause+trialLife {
		t.pause = 0 // the suspicion is a new one
	}
	t.busy, t.pause = true, task.Backoff(t.pause, minTrialPause, maxTrialPause)
	return true
}

func (t *trial) end(bytes int, took, distance, now time.Duration) {
	t.previous = t.aged(now)
	t.busy, t.endedAt, t.bandwidth = false, now, bandwidthOf(bytes, took, distance)
}

// bandwidthOf returns the bytes per second of a transfer, once it had reached its speed.
func bandwidthOf(bytes int, took, distance time.Duration) int64 {
	took = max(took-rampRoundTrips*distance, took/rampRoundTrips, time.Microsecond)
	return int64(bytes) * int64(time.Second) / int64(took)
}

// appendTrial adds a trial if the verdict on another broker depends on one. It transfers what that
// broker replicates in half a second.
func (d *Detector) appendTrial(actions []func()) []func() {
	v := &d.view
	for _, suspect := range v.sessions {
		if !v.trial.wantedFor(&suspect.slow, v.meters.now) || suspect.Node == v.self {
			continue
		}
		for _, from := range v.peersOf(suspect) {
			if from.Node != v.self && v.trial.begin(v.meters.now) {
				node, load := from.Node, max(suspect.report.Delays.Sent, suspect.report.Delays.Received)
				early := !suspect.slow.unproven
				return append(actions, func() { d.runTrial(from, node, load, early) })
			}
		}
	}
	return actions
}

// runTrial repeats a transfer that was fast enough for load, at once and with more bytes. A rate
// limiter lets a burst pass at full speed, so the first alone would overrate an idle link.
func (d *Detector) runTrial(from *session, node wire.NodeID, load int64, early bool) {
	end := func(bytes int, took, distance time.Duration) {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.view.trial.end(bytes, took, distance, d.clock.Now().Mono)
		d.view.trial.early = early
	}
	d.fetchPadding(from, node, load/2, func(bytes int, took, distance time.Duration) {
		if bandwidthOf(bytes, took, distance) <= slowFactor*load {
			end(bytes, took, distance)
			return
		}
		d.fetchPadding(from, node, slowFactor*load/2, end)
	})
}

func (d *Detector) fetchPadding(from *session, node wire.NodeID, bytes int64, done func(bytes int, took, distance time.Duration)) {
	req := &peer.BrokerHeartbeatRequest{Padding: uint32(min(max(bytes, minPadding), MaxPadding))}
	began, resp := d.clock.Now().Mono, new(peer.BrokerHeartbeatResponse)
	d.peers.Call(node, peernet.CatchUp, req, resp, func(error) {
		took := d.clock.Now().Mono - began - duration(resp.HeldMicros)
		d.mu.Lock()
		distance := from.distance.estimate
		d.mu.Unlock()
		done(len(resp.Padding), took, distance)
	})
}
