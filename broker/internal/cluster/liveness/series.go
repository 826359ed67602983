package liveness

import (
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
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
	summary wire.Delay
}

// add notes a delay that lasted until now. 0 is no sample.
func (s *series) add(d time.Duration) { s.pending = max(s.pending, d) }

// advance ends a slot. A long delay also fills the slots in which it was not yet known,
// but at most one part: a single stall is not steady.
func (s *series) advance(now time.Duration) {
	gap := now - s.filled
	if s.pending == 0 {
		if gap > sampleLife {
			s.summary = wire.Delay{}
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
	s.summary = wire.Delay{SteadyMicros: math.MaxUint32, PeakMicros: 1}
	for part := range slices.Chunk(sorted[:], partSlots) {
		slices.Sort(part)
		d := micros(part[partSlots-delayedSlots])
		s.summary = wire.Delay{SteadyMicros: min(s.summary.SteadyMicros, d), PeakMicros: max(s.summary.PeakMicros, d)}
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

func steady(d wire.Delay) time.Duration { return duration(d.SteadyMicros) }

// peak is 0 only for a delay that is not measured.
func peak(d wire.Delay) time.Duration { return duration(d.PeakMicros) }

const (
	// A route may become longer, but a standing queue raises every round trip too, and makes
	// them vary. So the distance may exceed the shortest remembered by maxDetour if the round
	// trips are nearly equal, by maxDrift if they vary a little, and otherwise not at all.
	maxDrift, maxDetour = 25 * time.Millisecond, 100 * time.Millisecond
	// maxDistance is about the longest round trip between two data centres.
	maxDistance = 300 * time.Millisecond
	// A round trip is remembered for one to two periods of this many samples. A rise
	// that outlasts them is taken for a new route.
	periodSamples = int(5 * time.Minute / HeartbeatInterval)
)

// A distance estimates the round trip of a link without loss or queues.
type distance struct {
	recent   [partSlots]time.Duration
	samples  int
	shortest time.Duration // in this period and the last
	inPeriod time.Duration // the shortest in this one
	estimate time.Duration
	past     [parts * partSlots]time.Duration // the last estimates
}

func (d *distance) add(roundTrip time.Duration) {
	if d.samples == 0 {
		d.inPeriod, d.estimate = maxDistance, maxDistance
	}
	if d.samples%periodSamples == 0 {
		d.shortest, d.inPeriod = d.inPeriod, maxDistance
	}
	d.recent[d.samples%len(d.recent)] = roundTrip
	d.samples++
	d.shortest, d.inPeriod = min(d.shortest, roundTrip), min(d.inPeriod, roundTrip)

	sorted := d.recent
	slices.Sort(sorted[:])
	least, rise := sorted[0], time.Duration(0)
	switch {
	case sorted[partSlots-delayedSlots]-least <= least/16:
		rise = maxDetour
	case sorted[partSlots-1]-least <= least/3:
		rise = maxDrift
	}
	d.estimate = max(min(d.estimate, roundTrip), min(least, d.shortest+rise))
	if d.samples > 1 { // the first includes a dial
		d.past[d.samples%len(d.past)] = d.estimate
	}
}

// longest returns the distance that applies to a whole series, even if the route has just become shorter.
func (d *distance) longest() time.Duration { return slices.Max(d.past[:]) }
