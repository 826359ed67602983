package liveness

import (
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestBlameMovesOnlyToABrokerThatIsProvenSlow(t *testing.T) {
	for _, c := range []struct {
		blamed             bool // node 2
		suspected, demoted bool // node 3
		want               wire.NodeID
	}{
		{want: 2},
		{suspected: true, want: 3},
		{blamed: true, suspected: true, want: 2},
		{blamed: true, suspected: true, demoted: true, want: 3},
	} {
		v, m := measured(t, 3).views[0], new(model)
		if c.blamed {
			m.demotions = map[wire.NodeID]coord.Demotion{2: {Peers: []wire.NodeID{3}}}
		}
		v.session(3).slow.suspected, v.session(3).slow.demoted = c.suspected, c.demoted
		if got := v.blame([]link{{3, 2}}, m); got[c.want] == nil {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// The whole network recovers at the moment of a trial, and its queues take a slot to drain.
func TestTrialDoesNotConvictByEarlierDelays(t *testing.T) {
	var delays series
	var now time.Duration
	pass := func(delay time.Duration) {
		now += HeartbeatInterval
		delays.add(delay)
		delays.advance(now)
	}
	for range delays.slots {
		pass(4 * minDelay)
	}
	var x trial
	x.end(9000, time.Second, 0, now)
	var evidence time.Duration
	for pass(4 * minDelay); steady(delays.summary) > minDelay; pass(time.Millisecond) {
		if x.result(now) > 0 {
			evidence += HeartbeatInterval
		}
	}
	if evidence >= elapsed(settleTicks) || x.result(now) != 9000 {
		t.Errorf("the evidence lasted %v, and the result is %d", evidence, x.result(now))
	}
}
