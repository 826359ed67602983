package clustertime

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
)

const (
	// majorityWait is how long a step waits while some clock still shows the cluster time.
	majorityWait = 10 * time.Minute
	// maxDoubt is how long relative delays wait for the other clocks to follow a step ahead.
	maxDoubt = 10 * time.Second
	// doubtInterval keeps a clock that steps again and again from stopping them for good.
	doubtInterval = time.Minute

	longestWaitMillis = int64((majorityWait + maxDoubt) / time.Millisecond)
)

// steps tracks the time between a step of a machine's clock and that of the cluster time.
type steps struct {
	started int64 // the cluster time at which this broker settled; 0 after a step back

	// steadySince is the cluster time from which this broker has seen no sign of a step, or 0.
	steadySince int64
	// lastRun is that span of its previous run, inclusive. Timestamps in it lack no step. The file shows
	// the run up to stored, and the logs may show it further.
	lastRun struct{ from, stored, to int64 }

	// The last step of any machine:
	origin    int64         // its new time at Mono 0
	waitUntil time.Duration // when a majority suffices for it

	waiting bool  // the median has left the cluster time
	unheard bool  // this machine's clock has left the cluster time, and no peer was heard since
	lead    int64 // ms by which the cluster time is expected to step ahead

	// The step ahead that the cluster time has not taken:
	since      int64 // the cluster time at which it may have begun, or 0
	doubtUntil time.Duration
	nextDoubt  time.Duration

	// Timestamps in [from, to) lack the last step that it has taken, of by ms.
	taken struct{ from, to, by int64 }
}

// note records that a machine's clock has stepped to machine at the cluster time wall.
func (s *steps) note(mono time.Duration, machine, wall int64) {
	s.origin, s.waitUntil = machine-mono.Milliseconds(), mono+majorityWait
	if machine-wall <= toleranceMillis || mono < s.nextDoubt {
		return
	}
	s.doubtUntil, s.nextDoubt = mono+maxDoubt, mono+doubtInterval
	if s.lead == 0 {
		s.since = wall - sampleLifetime.Milliseconds()
	}
}

// waits reports whether the cluster time stays at wall although the median has stepped away.
// Once a broker uses the median, the others follow, so that the cluster has one time.
func (s *steps) waits(mono time.Duration, t *tally, wall int64) bool {
	median := t.median()
	if !s.waiting && len(t.machines) > 1 && distance(median, wall) > minGapMillis {
		s.waiting, s.waitUntil = true, mono+majorityWait // missed heartbeats may have hidden the step
	}
	return mono < s.waitUntil && distance(median, wall) > minGapMillis && !t.inUse(median) &&
		slices.ContainsFunc(t.machines, func(at int64) bool { return distance(at, wall) <= minGapMillis/2 })
}

// update records that the cluster time has gone from before to wall.
func (s *steps) update(now mem.Now, t *tally, before, wall int64) {
	switch by := wall - before; {
	case by > toleranceMillis && s.since != 0:
		// Other brokers take the step a little later, so their old timestamps go beyond before.
		s.taken.from, s.taken.to, s.taken.by = s.since, before+by/2, by
		s.since = 0
		if s.origin+now.Mono.Milliseconds()-wall <= toleranceMillis {
			s.doubtUntil, s.nextDoubt = 0, 0
		} else { // a part of the step is still to come
			s.since = wall
		}
	case by < -toleranceMillis:
		s.taken.to, s.started = 0, 0 // those timestamps will be used again
		s.lastRun.from = 0
	}
	if len(t.machines) > 1 && distance(t.median(), wall) <= minGapMillis {
		s.waiting = false
	}
	s.lead = 0
	if lead := t.median() - wall; lead > toleranceMillis && (len(t.machines) > 1 || s.unheard) {
		s.lead = lead
		s.since = cmp.Or(s.since, wall-sampleLifetime.Milliseconds()) // missed heartbeats may have hidden the step
		if s.since < s.started+maxDoubt.Milliseconds() {              // it may have been waiting before the start
			s.since = min(s.since, s.started-longestWaitMillis)
		}
	}
	if s.lead == 0 && now.Mono >= s.nextDoubt {
		s.since = 0
	}
	if s.since != 0 || s.waiting || distance(wall, before) > toleranceMillis {
		s.steadySince = 0
	} else if s.steadySince == 0 {
		s.steadySince = wall
	}
}

// wasSteady reports whether this broker's previous run has seen that a timestamp lacks no step.
func (s *steps) wasSteady(accepted int64) bool {
	return s.lastRun.from != 0 && s.lastRun.from <= accepted && accepted <= s.lastRun.to
}

// skipGaps moves a timestamp past the gaps that it closely precedes, except for that of s.taken. Such a
// gap may be a step that was waiting then; after a restart it cannot be told from an outage.
func (s *steps) skipGaps(accepted int64, gaps []mem.Gap) int64 {
	for _, g := range gaps {
		by, seen := g.To-g.From, s.taken.from < g.To && g.From < s.taken.to
		if !seen && g.From-longestWaitMillis <= accepted && accepted < g.From+by/2 {
			accepted = min(accepted+by, g.To+sampleLifetime.Milliseconds())
		}
	}
	return accepted
}

// skipStart moves a timestamp that closely precedes this broker's start towards that, since a step
// in between that was too short for a gap has left no trace.
func (s *steps) skipStart(accepted int64) int64 {
	if s.started-longestWaitMillis <= accepted && accepted < s.started {
		return min(accepted+minGapMillis, s.started)
	}
	return accepted
}

// delayStart implements Clock.DelayStart.
func (s *steps) delayStart(mono time.Duration, accepted int64) (start int64, known bool) {
	if s.taken.from <= accepted && accepted < s.taken.to {
		accepted += s.taken.by
	}
	if s.since == 0 || accepted < s.since {
		return accepted, true
	}
	return accepted + s.lead, mono >= s.doubtUntil
}
