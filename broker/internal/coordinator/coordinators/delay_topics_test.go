package coordinators

import (
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestRoutesFollowOnlyTheirOwnTopics(t *testing.T) {
	r := newRig(t)
	r.use(wire.DelayCoordinator)
	r.Create("later", "delay.target=t")
	f := func(cmd coord.Command, want bool) {
		t.Helper()
		r.Advance(2 * time.Second)
		before := r.s.Delays.topics.routes.Load()
		r.Must(r.Submit(cmd))
		r.Settle()
		if got := r.s.Delays.topics.routes.Load() != before; got != want {
			t.Errorf("after %T the routes were listed again: %v", cmd, got)
		}
	}
	f(coord.CreateTopic{Name: "other", Partitions: 1}, false)
	f(coord.AddPartitions{ID: r.p.ID().Topic, Total: 2}, true)
}
