package clustersim

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/wire"
)

// skews are the magnitudes by which a wall clock can be wrong.
var skews = []time.Duration{0, 10 * time.Minute, 2 * 24 * time.Hour, 16 * 24 * time.Hour, 20 * 365 * 24 * time.Hour}

// jumpClock sets a wall clock, which stays so even after the faults have ended. It always
// takes the same machine, since two wrong clocks of three are a majority.
func (inj *injector) jumpClock(n *node) bool {
	c := inj.c
	inj.wrongClock = cmp.Or(inj.wrongClock, n)
	most := skews[c.Rand("clock jump").IntN(len(skews))].Milliseconds()
	skew := most - c.Rand("clock jump").Int64N(most/2+1)
	if c.OneIn("clock jump", 2) {
		skew = -skew
	}
	if c.standalone() { // further behind, it rightly refuses the clients' due times
		skew = max(skew, -wire.MaxDelay.Milliseconds()/2)
	}
	inj.wrongClock.skew, inj.greatestSkew = skew, max(inj.greatestSkew, skew, -skew)
	c.Note("clock set", int64(inj.wrongClock.id), skew)
	return true
}
