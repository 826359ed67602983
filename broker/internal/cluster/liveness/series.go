package liveness

import (
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/wire/peer"
)

const (
	// A series has three parts of 2 s. A delay counts for a part if it fills
	// delayedSlots of it, so that it is not steady unless it spans 3.5 s.
	parts, partSlots, delayedSlots = 3, 8, 3
	// sampleLife is how long a series describes the present without a new sample,
	// and seriesLife how long it may be continued.
	sampleLife, seriesLife = 3 * time.Second, 30 * time.Second
	// A demotion can end during a gap of over idleGap. A quick sample then starts the series
	// afresh, or the old ones would demote the broker again.
	idleGap = 5 * time.Second
)

// A series holds one kind of delay, with a slot for each HeartbeatInterval in which it was
// measured. Leaving out the others keeps the evidence on a broker that gets few writes, or
// keeps dropping out of the ISR.
type series struct {
	slots   [parts * partSlots]time.Duration // oldest first
	times   [parts * partSlots]time.Duration // when each was filled
	pending time.Duration                    // the longest sample for the next slot; 0: none
	filled  time.Duration                    // when the last slot was
	summary peer.Delay
}

// add notes a delay that lasted until now. 0 is no sample.
func (s *series) add(d time.Duration) { s.pending = max(s.pending, d) }

// advance ends a slot. A long delay also fills the slots in which it was not yet known,
// but at most one part: a single stall is not steady.
func (s *series) advance(now time.Duration) {
	gap := now - s.filled
	if s.pending == 0 {
		if gap > sampleLife {
			s.summary = peer.Delay{}
		}
		return
	}
	if gap > seriesLife || gap > idleGap && slowFactor*s.pending <= slices.Max(s.slots[len(s.slots)-partSlots:]) {
		clear(s.slots[:])
	}
	covered := min(gap+HeartbeatInterval/2, s.pending+HeartbeatInterval) / HeartbeatInterval
	covered = min(max(covered, 1), partSlots)
	copy(s.times[:], s.times[covered:])
	for i := copy(s.slots[:], s.slots[covered:]); i < len(s.slots); i++ {
		s.slots[i], s.times[i] = s.pending, now
	}
	s.pending, s.filled = 0, now
	s.forgetEnded(now)

	sorted := s.slots
	s.summary = peer.Delay{SteadyMicros: math.MaxUint32, PeakMicros: 1}
	for part := range slices.Chunk(sorted[:], partSlots) {
		slices.Sort(part)
		d := micros(part[partSlots-delayedSlots])
		s.summary = peer.Delay{SteadyMicros: min(s.summary.SteadyMicros, d), PeakMicros: max(s.summary.PeakMicros, d)}
	}
}

// forgetEnded lowers the old delays that are far longer than all recent ones, if there are several of those.
// A recovery then shows as soon with sparse samples as with a sample in every slot.
func (s *series) forgetEnded(now time.Duration) {
	old, _ := slices.BinarySearch(s.times[:], now-parts*partSlots*HeartbeatInterval)
	if s.times[old] == now {
		return
	}
	recent := slices.Max(s.slots[old:])
	for i, d := range s.slots[:old] {
		if d >= slowFactor*recent {
			s.slots[i] = recent
		}
	}
}

func micros(d time.Duration) uint32 { return uint32(min(max(d.Microseconds(), 0), math.MaxUint32)) }

func duration(micros uint32) time.Duration { return time.Duration(micros) * time.Microsecond }

func steady(d peer.Delay) time.Duration { return duration(d.SteadyMicros) }

// peak is 0 only for a delay that is not measured.
func peak(d peer.Delay) time.Duration { return duration(d.PeakMicros) }

const (
	// A route may become longer, but a standing queue raises every round trip too, and makes
	// them vary. So the distance may exceed the shortest remembered by maxDetour if the round
	// trips are nearly equal, by maxDrift if they vary a little, and otherwise not at all.
	maxDrift, maxDetour = 25 * time.Millisecond, 100 * time.Millisecond
	// maxJitter bounds what counts as nearly equal on a link that has just shown a queue, because
	// writers that refill a deep queue in lockstep can keep it within a few percent for seconds.
	maxJitter = 5 * time.Millisecond
	// maxDistance is about the longest round trip between two data centres.
	maxDistance = 300 * time.Millisecond
	// A round trip is remembered for one to two periods of this many samples. A rise
	// that outlasts them is taken for a new route.
	periodSamples = int(5 * time.Minute / HeartbeatInterval)
)

// A distance estimates the round trip of a link without loss or queues.
type distance struct {
	recent   [partSlots]time.Duration // oldest first
	samples  int
	shortest time.Duration // in this period and the last
	inPeriod time.Duration // the shortest in this one
	estimate time.Duration
	past     [parts * partSlots]time.Duration // the last estimates

	confirmed   time.Duration // the part of the estimate that has lasted for a whole series
	provisional int           // samples for which the estimate has included an unconfirmed detour
	wary        int           // samples for which the last sign of a queue still counts
}

func (d *distance) add(roundTrip time.Duration) {
	if d.samples == 0 {
		d.inPeriod, d.estimate = maxDistance, maxDistance
	}
	if d.samples%periodSamples == 0 {
		d.shortest, d.inPeriod = d.inPeriod, maxDistance
	}
	// A queue shows when part of it drains: the round trip falls sharply, but stays long.
	fell := d.recent[partSlots-1]-roundTrip > maxDrift
	d.wary = max(d.wary-1, 0)
	if fell && roundTrip > d.shortest+maxDrift {
		d.wary = len(d.past)
	}
	copy(d.recent[:], d.recent[1:])
	d.recent[partSlots-1] = roundTrip
	d.samples++
	d.shortest, d.inPeriod = min(d.shortest, roundTrip), min(d.inPeriod, roundTrip)

	sorted := d.recent
	slices.Sort(sorted[:])
	least, rise := sorted[0], time.Duration(0)
	spread := sorted[partSlots-delayedSlots] - least
	switch {
	case spread <= least/16 && (d.wary == 0 || spread <= maxJitter && !d.fluctuates()):
		rise = maxDetour
	case sorted[partSlots-1]-least <= least/3:
		rise = maxDrift
	}
	d.estimate = max(min(d.estimate, roundTrip), min(least, d.shortest+rise))
	d.confirmed = min(d.confirmed, roundTrip)
	// A fall may also be the end of a detour, which only the next sample shows.
	d.reviewDetour(d.wary > 0 && !fell && spread > 2*maxJitter && d.fluctuates())
	if d.samples > 1 { // the first includes a dial
		d.past[d.samples%len(d.past)] = d.estimate
	}
}

// reviewDetour withdraws a new detour if the round trips now look like a queue, which can be even
// for a few samples by chance. A detour that has lasted stays, since a real route has queues too.
func (d *distance) reviewDetour(queued bool) {
	limit := max(d.confirmed, d.shortest+maxDrift)
	switch {
	case d.estimate <= limit:
		d.provisional = 0
	case queued:
		d.estimate, d.provisional = limit, 0
		for i := range d.past {
			d.past[i] = min(d.past[i], limit)
		}
	case d.provisional < len(d.past):
		d.provisional++
	default:
		d.confirmed, d.provisional = d.estimate, 0
	}
}

// fluctuates reports whether the recent round trips jump more often than one change of route explains.
// That makes two jumps, because one heartbeat may leave on the old route and return on the new one.
func (d *distance) fluctuates() bool {
	jumps := 0
	for i, next := range d.recent[1:] {
		if (next - d.recent[i]).Abs() > maxJitter {
			jumps++
		}
	}
	return jumps > 2
}

// longest returns the distance that applies to a whole series, even if the route has just become shorter.
func (d *distance) longest() time.Duration { return slices.Max(d.past[:]) }
