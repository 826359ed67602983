package dataplane

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
)

// A throttle limits consumers' reads from one disk while clients produce. The
// nil throttle is unlimited.
type throttle struct {
	bucket     *mem.Bucket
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
	if bytesPerSecond == 0 {
		return nil
	}
	t := &throttle{bucket: mem.NewBucket(bytesPerSecond, max(minBurstBytes, bytesPerSecond/burstsPerSecond))}
	t.producedAt.Store(-int64(producerIdle) - 1)
	return t
}

// delay charges a read and returns how long it must wait. produced is the
// broker's total of produced batches.
func (t *throttle) delay(bytes, produced int64, now mem.Now) time.Duration {
	if t == nil {
		return 0
	}
	if t.produced.Swap(produced) != produced {
		t.producedAt.Store(int64(now.Mono))
	}
	if now.Mono-time.Duration(t.producedAt.Load()) > producerIdle {
		return 0
	}
	wait := t.bucket.Wait(now)
	t.bucket.Take(now, bytes)
	return wait
}
