package dataplane

import (
	"math"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Writers suffer once their typical wait has risen by this factor.
	sufferingFactor = 1.3
	// The pause after a cold read grows in so many steps, until the reader has half its rate.
	backoffSteps    = 8
	backoffInterval = 100 * time.Millisecond // between two steps
	maxBackoffPause = time.Second
	// coldAfterglow is for how long after a cold read a write counts as disturbed.
	coldAfterglow = 50 * time.Millisecond
	// Readers that back off also rest now and then. That shows whether writers would be slow without them.
	restEvery, restTime = 10 * time.Second, 300 * time.Millisecond
)

// A backoff slows the cold reads of a broker while they delay its writes. It compares the waits
// of produce requests beside cold reads with the others. The zero value is ready, and it is safe for concurrent use.
type backoff struct {
	coldUntil       atomic.Int64 // monotonic time
	calm, disturbed typicalWait
	paused          atomic.Int64 // in total, ns

	mu        sync.Mutex
	step      int
	steppedAt time.Duration
	restUntil time.Duration // of the last rest, or when the readers last had no reason for one
}

// A typicalWait is a moving geometric mean, which single stalls hardly move. Concurrent samples may be lost.
type typicalWait struct{ bits atomic.Uint64 }

// load returns nanoseconds, or 0 before the first sample.
func (w *typicalWait) load() float64 { return math.Float64frombits(w.bits.Load()) }

func (w *typicalWait) add(d time.Duration) {
	mean := float64(max(d, time.Microsecond))
	if old := w.load(); old > 0 {
		mean = old * math.Pow(mean/old, 1.0/32)
	}
	w.bits.Store(math.Float64bits(mean))
}

// wrote notes a produce request that has ended now.
func (b *backoff) wrote(began, now time.Duration) {
	if int64(began) < b.coldUntil.Load() {
		b.disturbed.add(now - began)
	} else {
		b.calm.add(now - began)
	}
}

// charge returns what a read of so many bytes costs at the throttle: up to twice as much. The pauses
// alone would spread a reader's work evenly, but let several readers fill each other's gaps.
func (b *backoff) charge(bytes int64) int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return bytes + bytes*int64(b.step)/backoffSteps
}

// beginRead notes that a cold read begins.
func (b *backoff) beginRead(now time.Duration) { b.coldUntil.Store(int64(now + coldAfterglow)) }

// endRead returns the pause after a cold read. allowed is the time that its bytes take at
// the throttle's rate, or 0 if no throttle applies.
func (b *backoff) endRead(began, now, allowed time.Duration) (pause time.Duration) {
	b.coldUntil.Store(int64(now + coldAfterglow))
	b.mu.Lock()
	defer b.mu.Unlock()
	suffering := b.disturbed.load() > sufferingFactor*b.calm.load()
	switch {
	case allowed == 0 || now-b.steppedAt > restEvery:
		b.step, b.steppedAt = 0, now
	case now-b.steppedAt < backoffInterval:
	case suffering:
		b.step, b.steppedAt = min(b.step+1, backoffSteps), now
	default:
		b.step, b.steppedAt = max(b.step-1, 0), now
	}
	switch {
	case b.step == 0:
		b.restUntil = now
	case now-b.restUntil >= restEvery:
		b.restUntil = now + restTime
	}
	took := now - began
	halving := min(2*max(took, allowed)-took, maxBackoffPause)
	pause = max(halving*time.Duration(b.step)/backoffSteps, b.restUntil-now)
	b.paused.Add(int64(pause))
	return pause
}
