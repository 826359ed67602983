package client

import "testing"

func TestSessionDropsNoFirstReferral(t *testing.T) {
	f := func(rack string, answered, wantDropped bool) {
		t.Helper()
		dropped := false
		poll := &fetching{node: 1, long: true, cancel: func(error) { dropped = true },
			asked: []asked{{cursor: &cursor{answered: true}}, {cursor: &cursor{answered: answered}}}}
		x := &Consumer{c: new(Client), o: ConsumerOptions{Rack: rack}, flying: []*fetching{poll}}
		x.absorbLongPoll(1, new(fetchSession))
		if dropped != wantDropped {
			t.Errorf("rack %q, answered %t: dropped %t", rack, answered, dropped)
		}
	}
	f("a", false, false)
	f("a", true, true)
	f("", false, true)
}
