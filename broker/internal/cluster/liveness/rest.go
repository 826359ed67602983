package liveness

import (
	"slices"
	"time"

	"github.com/teralog/teralog/wire/peer"
)

const (
	// restTicks is how long a link must have been unused, and its broker without doubts, before it rests.
	restTicks = int(3 * time.Second / TickInterval)
	// turnTicks separates the single heartbeats that resting links get in turn.
	turnTicks = int(time.Second / TickInterval)
	// minVotersToRest can outvote a wrong clock, and tell a slow broker from a slow voter.
	minVotersToRest = 3
	// lateDisk is well below the stall for which a broker must know whether other disks share it.
	lateDisk = hungAfter / 2
)

// Calm reports whether this broker has lately had no reason to doubt its links, so that idle ones may rest.
func (d *Detector) Calm() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.view.calm >= restTicks
}

// ageRest follows each tick, and wakes the links that are needed or whose turn it is.
// Unless allowed, all are needed.
func (v *view) ageRest(r roles) {
	count(&v.calm, !v.doubts(r))
	self := v.session(v.self)
	needsAll := v.calm == 0 || len(v.voters) < minVotersToRest || self == nil || v.watched(self, r)
	for i, s := range v.sessions {
		count(&s.unneeded, !needsAll && s != self && !s.inUse && !v.watched(s, r))
		turn := v.ticks%turnTicks == 0 && (v.ticks/turnTicks+int(v.self))%len(v.sessions) == i
		if s.resting && (s.unneeded == 0 || turn) {
			// The first response is not held back, so that time counts as spent.
			s.resting, s.heartbeat.silence = false, int(HeartbeatInterval/TickInterval)
		}
	}
}

// watched reports whether a broker keeps all of its links awake.
func (v *view) watched(s *session, r roles) bool {
	return v.votes(s) || s.Node == v.controller || s.Fenced || r.Demotion(s.Node).Slow
}

// doubts reports whether a verdict may soon need evidence on every link of this broker: to
// blame the right end of a broken one, to compare disks, or to find the median of all clocks.
func (v *view) doubts(r roles) bool {
	if v.adrift > recentTicks || v.meters.diskWait >= lateDisk || len(v.silentLeaders) > 0 {
		return true
	}
	return slices.ContainsFunc(v.sessions, func(s *session) bool {
		late := max(s.heartbeat.silence, s.replicaPort.silence) > recentTicks
		accuses := s.deaf > 0 || s.recent() && slices.Contains(s.report.NoReplicaPort, v.self)
		return !s.Fenced && (late || accuses || len(r.Demotion(s.Node).Peers) > 0) || s.recent() && corrected(s.report.Clock)
	})
}

// corrected reports whether the other clocks overrule the one that was read.
func corrected(c peer.ClockReading) bool { return c.Settled && c.Time != c.Machine }

// maybeRest follows a heartbeat response, and reports whether that was the last one for now.
func (s *session) maybeRest() bool {
	s.resting = s.unneeded >= restTicks
	return s.resting
}

// portRests reports whether the replica port needs no probe. One that has failed is probed until it works.
func (s *session) portRests() bool { return s.resting && s.replicaPort.open && !s.replicaPort.busy }
