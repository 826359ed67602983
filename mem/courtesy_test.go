package mem

import (
	"testing"
	"time"
)

// TestCourtesy has a thread work for 100 µs at a time and give way, for a minute, to
// others who then keep the processor for so long.
func TestCourtesy(t *testing.T) {
	c, at := newCourtesy(), Now{}
	f := func(kept, least, most time.Duration) {
		t.Helper()
		var lost time.Duration
		for end := at.Mono + time.Minute; at.Mono < end; at.Mono += 100 * time.Microsecond {
			c.give(func() Now { return at }, func() { at.Mono, lost = at.Mono+kept, lost+kept })
		}
		if lost < least || lost > most {
			t.Fatalf("others keep it for %v: they had it for %v, want %v to %v", kept, lost, least, most)
		}
	}

	f(100*time.Microsecond, 30*time.Second, 30*time.Second) // each time
	f(4*time.Millisecond, 6*time.Second, 6400*time.Millisecond)
	f(100*time.Microsecond, 29*time.Second, 30*time.Second) // and again once they are gone
	f(time.Hour, time.Hour, time.Hour)
	f(100*time.Microsecond, 29*time.Second, 30*time.Second) // a stop is not held against them

	given := 0
	for i := range 100_000 {
		c.give(func() Now { return at }, func() {
			if given++; i%50 == 0 {
				at.Mono += 4 * time.Millisecond
			}
		})
	}
	if given != 100_000 {
		t.Fatalf("one yield in fifty is long: %d of 100,000 were made", given)
	}
}
