package clustertime

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	// toleranceMillis is how far a machine's clock may be from the cluster time.
	toleranceMillis = 1000
	// jitterMillis is the least change of a correction, so that network delay does not move it.
	jitterMillis = 100
	// minGapMillis exceeds SaveInterval, so that a quick restart makes no gap.
	minGapMillis = 2 * 60 * 1000
	// longestDowntimeMillis is assumed where no clock has measured it.
	longestDowntimeMillis = 365 * 24 * 60 * 60 * 1000
	// sampleLifetime is how long a peer's reading counts, and the longest it may have travelled.
	sampleLifetime = 2 * time.Second
)

// A sample is a peer's last reading.
type sample struct {
	peer.ClockReading
	received time.Duration // on the monotonic clock
	delay    time.Duration // the longest it can have travelled
}

// An agreement chooses one broker's time. It does no I/O. Times are Unix milliseconds,
// and each mem.Now that it gets is a reading of the machine's clocks.
type agreement struct {
	peers   int // other brokers in the metadata
	samples map[wire.NodeID]sample

	settled bool      // the broker has begun to use the time
	stored  int64     // the time that its file holds, at most; 0 on a new disk
	noFile  bool      // it started without a current one, so stored was its last append time
	setBack int64     // an earlier time that it takes once the file holds it, or 0
	gaps    []mem.Gap // ascending and disjoint; replaced as a whole

	origin     int64 // the machine's time at Mono 0, as of the last update
	correction int64 // cluster time less machine time
	steps      steps

	peakOrigin    int64 // the highest cluster time at Mono 0, counting the stored time
	startedBehind bool  // at the start, the machine's clock was behind a time that had passed
}

// A tally is the readings of this broker and its peers at one moment.
type tally struct {
	machines []int64 // the machines' clocks, ascending
	running  []int64 // the cluster times of settled brokers
	stored   []int64 // the stored times of the others
	gaps     []mem.Gap
}

func originOf(now mem.Now) int64 { return now.Wall - now.Mono.Milliseconds() }

func distance(a, b int64) int64 { return max(a-b, b-a) }

// continued returns the cluster time without any step that the machine's clock has
// made since the last update.
func (a *agreement) continued(now mem.Now) int64 {
	if distance(originOf(now), a.origin) > toleranceMillis {
		return a.origin + now.Mono.Milliseconds() + a.correction
	}
	return now.Wall + a.correction
}

// observe replaces a peer's sample.
func (a *agreement) observe(now mem.Now, other wire.NodeID, s sample) {
	last := a.samples[other]
	a.samples[other], a.steps.unheard = s, false
	if !a.settled || last.Machine == 0 {
		return
	}
	expected := last.Machine + (s.received - last.received).Milliseconds()
	if distance(s.Machine, expected) > toleranceMillis+max(s.delay, last.delay).Milliseconds() {
		a.steps.note(now.Mono, s.Machine, a.continued(now))
	}
}

func (a *agreement) tally(now mem.Now) tally {
	maps.DeleteFunc(a.samples, func(_ wire.NodeID, s sample) bool { return now.Mono-s.received > sampleLifetime })
	t := tally{machines: []int64{now.Wall}, gaps: slices.Clone(a.gaps)}
	if a.settled {
		t.running = append(t.running, a.continued(now))
	} else {
		t.stored = append(t.stored, a.stored)
	}
	for _, s := range a.samples {
		elapsed := (now.Mono - s.received).Milliseconds()
		machine := s.Machine + elapsed
		if behind := now.Wall - machine; 0 < behind && behind <= s.delay.Milliseconds() {
			machine = now.Wall // a slow link explains the difference
		}
		t.machines = append(t.machines, machine)
		t.gaps = append(t.gaps, s.Gaps...)
		if s.Settled {
			t.running = append(t.running, s.Time+elapsed)
		} else {
			t.stored = append(t.stored, s.Time)
		}
	}
	slices.Sort(t.machines)
	return t
}

// middle returns the two middle clocks, which are the same one of an odd number.
func (t *tally) middle() (early, late int64) {
	return t.machines[(len(t.machines)-1)/2], t.machines[len(t.machines)/2]
}

// split reports whether half of the clocks contradict the other half.
func (t *tally) split() bool {
	early, late := t.middle()
	return late-early > toleranceMillis
}

// median breaks a tie by what all brokers know, so that they choose alike.
func (t *tally) median() int64 {
	early, late := t.middle()
	if len(t.running) == 0 {
		return plausible(early, late, slices.Max(t.stored))
	}
	if current := slices.Min(t.running); distance(late, current) < distance(early, current) {
		return late
	}
	return early
}

// plausible returns the earlier of two clocks, which expires nothing too soon, unless it
// is behind a time that has already passed.
func plausible(early, late, passed int64) int64 {
	if early < passed-toleranceMillis {
		return late
	}
	return early
}

// witnessed returns the latest time, up to about wall, that a broker has seen pass, or 0.
func (t *tally) witnessed(wall int64) (latest int64) {
	times := t.running
	if len(times) == 0 {
		times = t.stored
	}
	for _, at := range times {
		if at <= wall+minGapMillis {
			latest = max(latest, at)
		}
	}
	return latest
}

// inUse reports whether a settled broker already has about this time.
func (t *tally) inUse(wall int64) bool {
	return slices.ContainsFunc(t.running, func(at int64) bool { return distance(at, wall) <= minGapMillis })
}

// trusted returns up to when records may age as this broker's time goes from before to wall, or 0.
func (a *agreement) trusted(t *tally, before, wall int64) int64 {
	witnessed := t.witnessed(wall)
	switch early, _ := t.middle(); {
	case a.settled:
		return min(witnessed, before) // it has stamped records, whatever its peers have seen
	case a.noFile && len(t.running) == 0:
		return min(witnessed, early) // the stored times may be append times from the later clock
	}
	return witnessed
}

// target returns what the cluster time should be.
func (a *agreement) target(now mem.Now, t *tally) int64 {
	switch {
	case mem.Mutant("own clock trusted"):
		return now.Wall
	case a.settled && a.steps.waits(now.Mono, t, a.continued(now)):
		return a.continued(now)
	case len(t.machines) > 1:
		return t.median()
	case a.peers == 0:
		return now.Wall
	case a.settled:
		return a.continued(now)
	}
	return max(now.Wall, a.stored)
}

// update chooses the correction and returns the gaps. Until the broker has settled
// both are provisional, so that its own clock leaves no trace once peers overrule it.
func (a *agreement) update(now mem.Now) []mem.Gap {
	t := a.tally(now)
	before := a.continued(now)
	if a.settled && a.peers > 0 && distance(originOf(now), a.origin) > toleranceMillis {
		a.steps.note(now.Mono, now.Wall, before)
		a.steps.unheard = a.steps.unheard || a.correction == 0
	}
	if a.settled {
		a.peakOrigin = max(a.peakOrigin, before-now.Mono.Milliseconds())
	} else {
		a.notePassed(now, a.stored)
	}
	target, wall := a.target(now, &t), before
	a.setBack = 0
	if a.settled && target < a.stored-minGapMillis {
		// Otherwise a crash and a corrected clock would leave old timestamps without a gap after them.
		a.setBack = max(target, 1)
		if !t.inUse(target) {
			target = wall
		}
	}
	switch offset := distance(now.Wall, target); {
	case offset <= toleranceMillis/2, offset <= toleranceMillis && a.correction == 0:
		wall = now.Wall
	case distance(wall, target) > jitterMillis:
		wall = target
	}
	a.origin, a.correction = originOf(now), wall-now.Wall
	a.steps.update(now, &t, before, wall)

	if from := a.trusted(&t, before, wall); from > 0 && wall-from > minGapMillis && !mem.Mutant("clock step ages records") {
		t.gaps = append(t.gaps, mem.Gap{From: from, To: wall})
	}
	gaps := mergeGaps(t.gaps, wall)
	if a.settled {
		a.gaps = gaps
	}
	return gaps
}

// maybeSettle makes the time final if more peers would not change it. Otherwise it does so
// only if at least minPeers have responded. It returns whether it did.
func (a *agreement) maybeSettle(now mem.Now, minPeers int) bool {
	t := a.tally(now)
	decided := len(t.machines) > 1 && !t.split()
	if !decided && len(a.samples) < min(minPeers, a.peers) {
		return false
	}
	a.gaps = a.update(now)
	a.settled, a.steps.started = true, a.continued(now)
	if a.steps.steadySince != 0 { // until now, the time was provisional
		a.steps.steadySince = a.steps.started
	}
	return true
}

// notePassed takes a time that had passed when the broker started.
func (a *agreement) notePassed(now mem.Now, passed int64) {
	a.peakOrigin = max(a.peakOrigin, passed-now.Mono.Milliseconds())
	a.startedBehind = a.startedBehind || passed-now.Wall > minGapMillis
}

// latest implements Clock.Latest.
func (a *agreement) latest(now mem.Now) int64 {
	t := a.tally(now)
	_, late := t.middle()
	peak := a.peakOrigin + now.Mono.Milliseconds()
	if a.startedBehind && len(t.machines) == 1 { // no clock tells for how long the broker was down
		peak += longestDowntimeMillis
	}
	return max(late, a.continued(now), peak)
}

// reading returns what this broker tells its peers.
func (a *agreement) reading(now mem.Now) peer.ClockReading {
	r := peer.ClockReading{Machine: max(now.Wall, 1), Time: a.stored, Settled: a.settled, Gaps: a.gaps}
	if a.settled {
		r.Time = a.continued(now)
	}
	return r
}
