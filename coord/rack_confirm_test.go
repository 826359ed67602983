package coord

import (
	"slices"
	"testing"
	"time"
)

func TestConfirmerNeedsFreshHeartbeats(t *testing.T) {
	s := inRacks(t, "abc")
	s.fence(3)
	f := func(beats nodes, now time.Duration, released int, unheard nodes) {
		t.Helper()
		c, q := newCoord(nil, Options{}.filled()), new(queue)
		c.ReportHeartbeat(2)
		c.remote.confirmer.hold(task{}, 0)
		for _, n := range beats {
			c.ReportHeartbeat(n)
		}
		c.remote.confirmer.release(q, s.Image, now)
		if len(q.tasks) != released || released > 0 && !slices.Equal(q.tasks[0].unheard, unheard) {
			t.Errorf("after heartbeats of %v and %v: released %+v, want %d with %v unheard", beats, now, q.tasks, released, unheard)
		}
	}
	f(nodes{1, 1, 2, 2}, 0, 1, nil)
	f(nodes{1, 1, 2}, 0, 0, nil)
	f(nodes{1, 1, 2}, confirmTimeout, 1, nodes{2})
}
