package mem

import (
	"testing"
	"time"
)

func TestAgeSkipsGaps(t *testing.T) {
	now := Now{Wall: 100, Gaps: &[]Gap{{10, 30}, {50, 90}, {98, 120}, {130, 140}}}
	for timestamp, want := range map[int64]int64{110: -10, 99: 0, 95: 3, 70: 8, 40: 18, 0: 38} {
		if got := now.Age(timestamp); got != want {
			t.Errorf("Age(%d) = %d, want %d", timestamp, got, want)
		}
	}
	for age := range int64(60) {
		cutoff := now.Cutoff(time.Duration(age) * time.Millisecond)
		if now.Age(cutoff) < age || now.Age(cutoff+1) >= age {
			t.Errorf("Cutoff(%d ms) = %d, whose age is %d, and the next one's %d", age, cutoff, now.Age(cutoff), now.Age(cutoff+1))
		}
	}
}
