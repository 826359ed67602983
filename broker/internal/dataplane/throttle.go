package dataplane

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/ratelimit"
	"github.com/teralog/teralog/mem"
)

// A throttle limits consumers' reads from one disk while clients produce.
type throttle struct {
	bucket     ratelimit.Limiter
	produced   atomic.Int64 // the broker's batch count at the last read
	producedAt atomic.Int64 // monotonic time at which that count last changed
}

const (
	// producerIdle is how long after the last produce the throttle lifts.
	producerIdle = 100 * time.Millisecond
	// A disk serves no reads for tens of milliseconds while it flushes. The
	// burst lets readers make up for that.
	minBurstBytes   = 4 << 20
	burstsPerSecond = 16
)

func newThrottle(bytesPerSecond int64) *throttle {
	t := new(throttle)
	t.setRate(bytesPerSecond)
	t.producedAt.Store(-int64(producerIdle) - 1)
	return t
}

func (t *throttle) setRate(bytesPerSecond int64) {
	t.bucket.Set(bytesPerSecond, max(minBurstBytes, bytesPerSecond/burstsPerSecond))
}

// pause sleeps for wait, or until soon after the rate has changed.
func (t *throttle) pause(wait time.Duration, sleep func(time.Duration)) {
	for rate := t.bucket.Rate(); wait > 0 && rate == t.bucket.Rate(); wait -= time.Second {
		sleep(min(wait, time.Second))
	}
}

// SetCatchUpRate changes Config.CatchUpRate.
func (d *Plane) SetCatchUpRate(bytesPerSecond int64) {
	d.catchUpRate.Store(bytesPerSecond)
	for _, disk := range d.disks.Values() {
		disk.throttle.setRate(bytesPerSecond)
	}
}

// delay charges a read and returns how long it must wait. produced is the
// broker's total of produced batches.
func (t *throttle) delay(bytes, produced int64, now mem.Now) time.Duration {
	if t.allows(bytes, produced, now) == 0 {
		return 0
	}
	wait := t.bucket.Wait(now)
	t.bucket.Take(now, bytes)
	return wait
}

// allows returns the time that bytes take at the throttle's rate, or 0 if it has none or no client has just produced.
func (t *throttle) allows(bytes, produced int64, now mem.Now) time.Duration {
	if t.produced.Swap(produced) != produced {
		t.producedAt.Store(int64(now.Mono))
	}
	rate := t.bucket.Rate()
	if rate == 0 || now.Mono-time.Duration(t.producedAt.Load()) > producerIdle {
		return 0
	}
	return max(time.Duration(float64(bytes)/float64(rate)*float64(time.Second)), 1)
}
