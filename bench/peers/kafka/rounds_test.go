package main

import "testing"

func TestSteady(t *testing.T) {
	f := func(want bool, costs ...float64) {
		t.Helper()
		if steady(costs) != want {
			t.Errorf("steady(%v) = %v", costs, !want)
		}
	}

	f(false, 5, 5)
	f(false, 9, 5, 5)
	f(false, 9, 5, 6, 4) // a slow run in between is noise
	f(true, 9, 5, 4.9, 6)
}
