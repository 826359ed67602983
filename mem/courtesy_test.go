package mem

import (
	"testing"
	"time"
)

// TestCourtesy has a thread work for 100 µs at a time and give way, for a minute; one
// time in so many another then keeps the processor for 3 ms.
func TestCourtesy(t *testing.T) {
	var c courtesy
	var now time.Duration
	run := func(every int) (made float64, lost time.Duration) {
		asked, given := 0, 0
		for end := now + time.Minute; now < end; now += 100 * time.Microsecond {
			asked++
			c.give(func() time.Duration { return now }, func() {
				if given++; given%every == 0 {
					now, lost = now+3*time.Millisecond, lost+3*time.Millisecond
				}
			})
		}
		return float64(given) / float64(asked), lost
	}

	for _, every := range []int{1, 4, 8} {
		if _, lost := run(every); lost > 6*time.Second {
			t.Errorf("one in %d is long: %v were lost", every, lost)
		}
		if made, _ := run(50); made < 0.98 {
			t.Errorf("one in 50 is long, after one in %d was: %.2f of the yields were made", every, made)
		}
	}
}
