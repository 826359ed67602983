package group

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/wire"
)

func TestStoppedGroupsRest(t *testing.T) {
	r := newRig(t, 1)
	r.c.config.Retention = time.Hour
	queriesInAMinute := func() int {
		r.lagQueries = 0
		r.Advance(time.Minute)
		return r.lagQueries
	}
	for _, name := range []string{"g", "h", "i"} {
		r.commit(wire.GroupMember{Group: name}, at(0, 40)).ok()
	}
	equal(t, "queries for three new groups", queriesInAMinute(), restAfter)
	equal(t, "queries while nothing changes", queriesInAMinute(), 0)

	d := call(r, func(done func(*wire.GroupDescription, error)) { r.c.Describe("g", done) }).ok()
	equal(t, "samples in two minutes", len(d.History), 24)
	equal(t, "the last one", d.History[23].Lag, wire.Lag{Records: 60, Millis: 110_000})
	var out strings.Builder
	w := metrics.NewWriter(&out)
	r.c.WriteMetrics(w)
	w.Flush()
	equal(t, "an aged metric", strings.Contains(out.String(), `teralog_group_lag_seconds{group="g",topic="orders"} 11`), true)

	r.changed = []wire.TopicID{ordersID + 1}
	equal(t, "queries after a change of another topic", queriesInAMinute(), 0)
	r.changed = []wire.TopicID{ordersID}
	equal(t, "queries after a change of theirs", queriesInAMinute(), restAfter)
	r.commit(nobody, at(0, 50)).ok()
	equal(t, "queries after a commit", queriesInAMinute(), restAfter)

	r.Advance(54 * time.Minute)
	equal(t, "groups expired early", len(r.expired), 0)
	r.Advance(4 * time.Minute)
	equal(t, "groups expired while they rest", len(r.expired), 2)
}
