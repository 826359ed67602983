package dataplane

import (
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
)

// TestThrottle: readers far behind are throttled while others produce, and only then.
func TestThrottle(t *testing.T) {
	const rate = 100 << 20
	l := newThrottle(rate)
	at := func(ms int64) mem.Now { return mem.Now{Mono: time.Duration(ms) * time.Millisecond} }
	f := func(ms, n, produced int64, want time.Duration) {
		t.Helper()
		if got := l.delay(n, produced, at(ms)); got < want-time.Millisecond || got > want+time.Millisecond {
			t.Errorf("at %d ms, %d batches produced: waits %v before %d bytes, want %v", ms, produced, got, n, want)
		}
	}

	f(0, 1<<30, 0, 0) // nobody produces
	f(1000, 1<<30, 0, 0)
	f(1001, rate/burstsPerSecond, 5, 0) // somebody does
	f(1001, 10<<20, 6, 0)               // the last one on credit
	f(1001, 10<<20, 7, 100*time.Millisecond)
	f(1101, 10<<20, 7, 100*time.Millisecond)
	f(1202, 1<<30, 7, 0) // nobody any more
	l = newThrottle(0)
	f(0, 1<<40, 5, 0)
	f(1, 1<<40, 6, 0)
}

// TestThrottleMakesUp: a reader gets exactly its rate from a disk that stalls for 40 ms
// in each 100.
func TestThrottleMakesUp(t *testing.T) {
	for _, rate := range []int64{32 << 20, 512 << 20, 2 << 30} {
		const piece, seconds, period, away = 1 << 20, 10, 100 * time.Millisecond, 40 * time.Millisecond
		l, read := newThrottle(rate), int64(0)
		for now := (mem.Now{}); now.Mono < seconds*time.Second; read += piece {
			now.Mono += l.delay(piece, read+1, now)
			now.Mono += max(away-now.Mono%period, 0)
		}
		if got := read / seconds; got < rate*98/100 || got > rate*102/100 {
			t.Errorf("%d bytes a second, want %d", got, rate)
		}
	}
}

func TestNewRateEndsAPause(t *testing.T) {
	l, slept := newThrottle(1), time.Duration(0)
	l.pause(time.Hour, func(d time.Duration) {
		if slept += d; slept == time.Minute {
			l.setRate(0)
		}
	})
	if slept != time.Minute {
		t.Errorf("slept %v", slept)
	}
}

func TestBackoffFollowsWriters(t *testing.T) {
	const read = 2 * time.Millisecond
	var b backoff
	now := time.Hour
	// run returns the share of d in which a reader reads. A write takes calm, or beside a read disturbed.
	run := func(d, calm, disturbed, allowed time.Duration) float64 {
		var reading time.Duration
		for until := now + d; now < until; reading += read {
			b.beginRead(now)
			b.wrote(now, now+disturbed)
			now += read
			for end := now + b.endRead(now-read, now, allowed); now < end; now = min(now+time.Millisecond, end) {
				if end-now > read {
					b.wrote(now, now+calm)
				}
			}
		}
		return float64(reading) / float64(d)
	}
	f := func(name string, calm, disturbed, allowed time.Duration, least, most float64) {
		t.Helper()
		run(2*restEvery, calm, disturbed, allowed)
		if got := run(restEvery, calm, disturbed, allowed); got < least || got > most {
			t.Errorf("%s: the reader has %.2f of its rate, want %.2f to %.2f", name, got, least, most)
		}
	}
	f("the replay began before any write", time.Millisecond, time.Millisecond, read/2, 0.99, 1.01)
	f("it delays writes", time.Millisecond, 3*time.Millisecond, read/2, 0.48, 0.5)
	if got := b.charge(100); got != 200 {
		t.Errorf("100 bytes cost %d at the throttle", got)
	}
	f("writers have left", time.Millisecond, 3*time.Millisecond, 0, 0.99, 1.01)
	f("writes are slow for another reason", 9*time.Millisecond, 9*time.Millisecond, read/2, 0.99, 1.01)
	f("it delays them again", 9*time.Millisecond, 20*time.Millisecond, read/2, 0.48, 0.5)
	f("it no longer does", 9*time.Millisecond, 9*time.Millisecond, read/2, 0.99, 1.01)
}
