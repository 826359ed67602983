package broker

import (
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
)

// A lane does what may have to wait for the disk of one data directory: reads of
// what is not in memory, and look-ups. A disk that stalls holds up its own lane,
// and neither a connection nor what is in memory nor another disk.
type lane struct {
	jobs
	pace  *pace  // of the bytes read for readers far behind
	yield func() // mem.Yield: who has read and summed up a piece lets producers go first
}

const (
	// laneWorkers is how many jobs of a lane run at once: one waits for the disk
	// while another sums up what it has got.
	laneWorkers = 2
	// maxLane is how many wait at most, inclusive.
	maxLane = 1 << 10
)

func newLane(rate int64) *lane {
	return &lane{jobs: make(jobs, maxLane), pace: diskPace(rate), yield: mem.Yield}
}

// openLanes makes a lane for each data directory.
func (b *Broker) openLanes() {
	b.strain = newStrain(b.env.Stalled, b.time())
	b.lanes = make(map[*storage.Dir]*lane, len(b.dirs))
	for _, d := range b.dirs {
		b.lanes[d] = newLane(b.config.CatchUpRate)
	}
}

// rest waits until the lane may read n more bytes.
func (b *Broker) rest(l *lane, n int64) {
	if wait := b.restBefore(l, n); wait > 0 && !b.env.Manual {
		time.Sleep(wait)
	}
}

// restBefore returns how long that is.
func (b *Broker) restBefore(l *lane, n int64) time.Duration {
	produced, now := b.count.batches.Load(), b.time()
	if !l.pace.binds(produced, now) {
		return 0
	}
	return max(l.pace.rest(n, produced, now), b.strain.pause(now))
}

// nextJob returns what a manual broker's workers are to do next, false if nothing.
func (b *Broker) nextJob() (job, bool) {
	select {
	case j := <-b.work:
		return j, true
	default:
	}
	for _, d := range b.dirs {
		select {
		case j := <-b.lanes[d].jobs:
			return j, true
		default:
		}
	}
	return job{}, false
}

// busyWorkers reports whether nextJob has something.
func (b *Broker) busyWorkers() bool {
	busy := len(b.work) > 0
	for _, l := range b.lanes {
		busy = busy || len(l.jobs) > 0
	}
	return busy
}
