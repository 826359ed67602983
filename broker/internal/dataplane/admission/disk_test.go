package admission

import "testing"

func TestWatermarks(t *testing.T) {
	m := Watermarks{85, 92, 97}
	is := Normal
	f := func(used float64, want Level) {
		t.Helper()
		if is = m.next(is, used); is != want {
			t.Fatalf("at %v %%: %v, want %v", used, is, want)
		}
	}
	f(84.9, Normal)
	f(85, Warn)
	f(84.1, Warn) // a point below
	f(83.9, Normal)
	f(92, Refuse)
	f(91.5, Refuse)
	f(97, Protect)
	f(96, Protect)
	f(95.9, Refuse)
	f(91.1, Refuse)
	f(90.9, Warn)
	f(100, Protect)
	f(10, Normal)
	f(98, Protect) // several at once

	m = Watermarks{Warn: 100, Refuse: 100, Protect: 100}
	f(100, Normal) // never
	m = Watermarks{50, 50, 100}
	f(50, Refuse)
	f(49.5, Refuse)
	f(48, Normal)
}
