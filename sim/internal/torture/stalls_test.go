package torture

import (
	"strings"
	"testing"
	"time"
)

func TestStallOfOnePartitionShows(t *testing.T) {
	var second int64
	m := newStallMeter([]*stream{
		{workload: "produce", part: "busy", limit: stallLimit, progress: func() int64 { return second }},
		{workload: "produce", part: "stuck", limit: stallLimit, progress: func() int64 { return min(second, 2) }},
	})
	for second = 1; second <= 17; second++ {
		if since, err := m.sample(time.Duration(second) * time.Second); err != nil || since > 2*time.Second {
			t.Fatalf("after %d s: all served since %v, %v", second, since, err)
		}
	}
	if _, err := m.sample(18 * time.Second); err == nil || !strings.HasPrefix(err.Error(), "produce (stuck)") || m.longest["produce"] != 16*time.Second {
		t.Fatalf("%v, longest %v", err, m.longest)
	}
}
