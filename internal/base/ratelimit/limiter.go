// Package ratelimit has a token bucket whose rate can change while it is in use.
package ratelimit

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
)

// A Limiter is a replaceable mem.Bucket. The zero value is unlimited. It is safe for
// concurrent use.
type Limiter struct{ current atomic.Pointer[bucket] }

type bucket struct {
	*mem.Bucket
	rate int64
}

// Set changes the units per second; 0 means unlimited. A new rate forgives the debt.
func (l *Limiter) Set(rate, burst int64) {
	switch {
	case rate <= 0:
		l.current.Store(nil)
	case rate != l.Rate():
		l.current.Store(&bucket{mem.NewBucket(rate, burst), rate})
	}
}

// Rate returns the units per second, or 0.
func (l *Limiter) Rate() int64 {
	if b := l.current.Load(); b != nil {
		return b.rate
	}
	return 0
}

// Wait returns how long the debt lasts at the current rate.
func (l *Limiter) Wait(now mem.Now) time.Duration {
	if b := l.current.Load(); b != nil {
		return b.Wait(now)
	}
	return 0
}

// Pause is Wait, but at most a second. A caller that asks again afterwards notices a new rate.
func (l *Limiter) Pause(now mem.Now) time.Duration { return min(l.Wait(now), time.Second) }

// Take uses up n units.
func (l *Limiter) Take(now mem.Now, n int64) {
	if b := l.current.Load(); b != nil {
		b.Take(now, n)
	}
}
