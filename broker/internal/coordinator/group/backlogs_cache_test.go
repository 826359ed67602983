package group

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/dataplane/nodetest"
)

func TestCachedLagFollowsAGrowingLog(t *testing.T) {
	h := nodetest.New(t)
	p := h.Create("t")
	var c lagCache
	for _, step := range []struct {
		records int
		reads   bool
	}{{10, true}, {0, false}, {largeBacklog, true}, {7, false}} {
		for range step.records {
			h.Append(p, "k=v")
		}
		v := p.View()
		key := lagKey{p.ID(), v.Epoch, 3, 0, v.Log.Cleaned()}
		before, _ := c.get(key)
		got, err := c.backlog(p.ID(), v, 3, usualExactBatches, 0)
		h.Must(err)
		want, _ := v.Log.Backlog(3, v.End, usualExactBatches)
		after, _ := c.get(key)
		equal(t, "the backlog", got, want)
		equal(t, "whether it was measured", after != before, step.reads)
	}
}
