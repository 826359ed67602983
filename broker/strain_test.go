package broker

import (
	"os"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
)

// TestStrain has readers take pieces from two disks, each as soon as he may, on a machine
// that is stalled for a share of the time, and looks at how much of it they pause.
func TestStrain(t *testing.T) {
	const piece = time.Millisecond
	var (
		now     mem.Now
		stalled time.Duration
		b       *Broker
		lanes   [2]*lane
	)
	begin := func(rate int64, known bool) {
		now.Mono, stalled = time.Hour, time.Minute
		b = &Broker{env: Env{Now: func() mem.Now { return now }}}
		if known {
			b.env.Stalled = func() time.Duration { return stalled }
		}
		b.openLanes()
		lanes = [2]*lane{newLane(rate), newLane(rate)}
	}
	f := func(lasts time.Duration, share float64, producing bool, want float64) {
		t.Helper()
		var paused, next [2]time.Duration
		told := b.strain.seconds()
		for end := now.Mono + lasts; now.Mono < end; now.Mono, stalled = now.Mono+piece, stalled+time.Duration(share*float64(piece)) {
			if producing {
				b.count.batches.Add(1)
			}
			for i, l := range lanes {
				if now.Mono < next[i] {
					continue
				}
				wait := b.restBefore(l, 1)
				if wait < 0 || wait > strainLook {
					t.Fatalf("a pause of %v", wait)
				}
				paused[i], next[i] = paused[i]+wait, now.Mono+wait
			}
		}
		told = b.strain.seconds() - told
		for _, p := range append(paused[:], time.Duration(told*1e9)) {
			if got := float64(p) / float64(lasts); got < want-0.03 || got > want+0.03 {
				t.Errorf("%v stalled for %.2f of the time, producing %v: paused for %.2f, want %.2f", lasts, share, producing, got, want)
			}
		}
	}

	begin(1<<30, true)
	f(10*time.Second, 0.54, true, 0)
	f(2*time.Second, 0.56, true, 1)
	f(10*time.Second, 0.2, true, 0) // at once
	f(2500*time.Millisecond, 1, true, 1)
	f(time.Minute, 1, true, 0.25)
	f(10*time.Second, 0, true, 0)
	f(10*time.Second, 1, false, 0) // for whom?
	f(2*time.Second, 1, true, 1)   // and that has cost nothing
	begin(0, true)
	f(time.Second, 1, true, 0)
	begin(1<<30, false)
	f(time.Second, 1, true, 0)
}

// TestStrainOutOfOrder: who read the clock before another's look pauses no longer for that.
func TestStrainOutOfOrder(t *testing.T) {
	var stalled time.Duration
	s := newStrain(func() time.Duration { return stalled }, mem.Now{})
	stalled = time.Second
	for _, at := range []time.Duration{time.Second, 0} {
		if got := s.pause(mem.Now{Mono: at}); got != strainLook {
			t.Errorf("at %v a pause of %v", at, got)
		}
	}
}

func TestStalledOf(t *testing.T) {
	const full = "full avg10=0.00 avg60=0.00 avg300=0.00 total=7\n"
	for text, want := range map[string]time.Duration{
		"some avg10=0.05 avg60=3.40 avg300=9.47 total=2024858253\n" + full: 2024858253 * time.Microsecond,
		"some avg10=0.05 avg60=3.40 avg300=9.47 total=5\n":                 5 * time.Microsecond,
		"some avg10=0.05\n" + full:                                         0,
		full:                                                               0,
		"":                                                                 0,
	} {
		if got := stalledOf([]byte(text)); got != want {
			t.Errorf("%q: %v, want %v", text, got, want)
		}
	}
}

// TestProcessorStalls: a real broker is told what the kernel says, each time anew.
func TestProcessorStalls(t *testing.T) {
	kernel := func() time.Duration {
		text, err := os.ReadFile("/proc/pressure/cpu")
		if err != nil {
			t.Skip(err)
		}
		return stalledOf(text)
	}
	env, err := NewEnv(nil)
	if err != nil {
		t.Fatal(err)
	}
	for range 100 {
		before := kernel()
		if got, after := env.Stalled(), kernel(); got < before || got > after {
			t.Fatalf("%v, between %v and %v", got, before, after)
		}
	}
}
