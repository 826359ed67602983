package broker

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
)

// A pace bounds what readers take of something that producers need, too: a
// disk, the processors. Only producers are yielded to, so it binds only while somebody
// produces. Any goroutine; nil binds nobody.
type pace struct {
	bucket   *mem.Bucket
	produced atomic.Int64 // batches the broker had taken when it was looked last,
	at       atomic.Int64 // and when that had last changed, on the monotonic clock
}

// paceQuiet is how long nobody must have produced for nobody to be spared.
const paceQuiet = 100 * time.Millisecond

// newPace returns a pace of rate units a second, and burst at once.
func newPace(rate, burst int64) *pace {
	p := &pace{bucket: mem.NewBucket(rate, burst)}
	p.at.Store(-int64(paceQuiet) - 1)
	return p
}

// rest takes n units and returns how long to wait for those that were taken before, when
// so many batches had been produced.
func (p *pace) rest(n, produced int64, now mem.Now) time.Duration {
	if !p.binds(produced, now) {
		return 0
	}
	wait := p.bucket.Wait(now)
	p.bucket.Take(now, n)
	return wait
}

// binds reports whether somebody produces, when so many batches had been.
func (p *pace) binds(produced int64, now mem.Now) bool {
	if p == nil {
		return false
	}
	if p.produced.Swap(produced) != produced {
		p.at.Store(int64(now.Mono))
	}
	return now.Mono-time.Duration(p.at.Load()) <= paceQuiet
}

// diskBurst is how many bytes are read without a pause, or a diskParts'th of a second's
// if that is more: a disk serves no reader for tens of milliseconds while it flushes, and
// who may not make up for that gets two thirds of his rate.
const (
	diskBurst = 4 << 20
	diskParts = 16
)

// diskPace returns the pace of a disk from which rate bytes a second are read; 0: any number.
func diskPace(rate int64) *pace {
	if rate == 0 {
		return nil
	}
	return newPace(rate, max(diskBurst, rate/diskParts))
}

const (
	// nearCost is what a piece costs a machine whose own reader takes it in, sums it up
	// and decodes it, in times of sending it.
	nearCost = 5
	// nearLongest is the most that sending a piece counts: more is no work, but a wait.
	nearLongest = time.Millisecond
	// backlogAge is from when on records are a backlog. Who is closer to the end of a log
	// waits only as one of a crowd.
	backlogAge = time.Second
)

// processorPace returns the pace, in nanoseconds of their time, that leaves one of so many
// processors to all others. Where every processor is busy, a write waits for one each of the
// three times that somebody has to wake up for it.
func processorPace(processors int) *pace {
	others := int64(max(processors-1, 1))
	return newPace(others*int64(time.Second), others*int64(time.Millisecond)) // what a sleep is late
}

// nearRest returns the wire.FileRange.Rest of backlogs, on a machine of so many processors:
// it paces sending them to readers on this machine, and what those do with them.
func (b *Broker) nearRest(processors int) func(took time.Duration) time.Duration {
	p := processorPace(processors)
	return func(took time.Duration) time.Duration {
		return p.rest(int64(nearCost*min(took, nearLongest)), b.count.batches.Load(), b.time())
	}
}
