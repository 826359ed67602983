package share

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
)

const (
	// maxCountedGroups bounds the groups that have series of their own.
	maxCountedGroups = 1000
	// keepCounts lets a group's counters outlast its machine, so that a scrape sees a short run.
	keepCounts = time.Hour
)

// groupCounts are the totals of one group on this broker.
type groupCounts struct {
	delivered, redelivered, letters, filtered atomic.Int64
	accepted, released, rejected, expired     atomic.Int64

	// Guarded by countedGroups.mu.
	machines  int
	idleSince time.Duration
}

// countedGroups holds the groupCounts. A machine takes its lock once, and not for each request.
type countedGroups struct {
	mu     sync.Mutex
	byName map[string]*groupCounts
	others groupCounts
}

// A groupCounter is a machine's hold on the totals of its group.
type groupCounter struct {
	groups *countedGroups
	name   string
	held   *groupCounts // nil until there is something to count, so that a refused group gets no series
}

func (c *groupCounter) counts() *groupCounts {
	if c.held == nil {
		c.held = c.groups.acquire(c.name)
	}
	return c.held
}

func (c *groupCounter) release(now time.Duration) {
	if c.held != nil {
		c.groups.release(c.held, now)
		c.held = nil
	}
}

func (g *countedGroups) acquire(name string) *groupCounts {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.byName[name]
	switch {
	case c != nil:
	case len(g.byName) >= maxCountedGroups:
		c = &g.others
	default:
		c = new(groupCounts)
		g.byName[name] = c
	}
	c.machines++
	return c
}

func (g *countedGroups) release(c *groupCounts, now time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	c.machines--
	c.idleSince = now
}

// current forgets the groups that have been idle for long, and returns the rest.
func (g *countedGroups) current(now time.Duration) map[string]*groupCounts {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.byName, func(_ string, c *groupCounts) bool { return c.machines == 0 && now-c.idleSince > keepCounts })
	all := map[string]*groupCounts{"": &g.others}
	maps.Copy(all, g.byName)
	return all
}

func (g *countedGroups) writeMetrics(w *metrics.Writer, now time.Duration) {
	groups := g.current(now)
	names := slices.Sorted(maps.Keys(groups))
	w.Family("teralog_share_group_deliveries_total", metrics.Counter,
		"Records handed to the share group's members. Groups beyond the first 1,000 share the empty name.", "group")
	for _, name := range names {
		w.Sample(float64(groups[name].delivered.Load()), name)
	}
	w.Family("teralog_share_group_redeliveries_total", metrics.Counter, "Records handed to the share group's members more than once.", "group")
	for _, name := range names {
		w.Sample(float64(groups[name].redelivered.Load()), name)
	}
	w.Family("teralog_share_group_outcomes_total", metrics.Counter,
		"How the share group's deliveries ended: accept, release, reject or timeout.", "group", "outcome")
	for _, name := range names {
		c := groups[name]
		w.Sample(float64(c.accepted.Load()), name, "accept")
		w.Sample(float64(c.released.Load()), name, "release")
		w.Sample(float64(c.rejected.Load()), name, "reject")
		w.Sample(float64(c.expired.Load()), name, "timeout")
	}
	w.Family("teralog_share_group_dead_letters_total", metrics.Counter, "Dead letters written for the share group.", "group")
	for _, name := range names {
		w.Sample(float64(groups[name].letters.Load()), name)
	}
	w.Family("teralog_share_group_filtered_total", metrics.Counter, "Records that share.filter has finished without a delivery.", "group")
	for _, name := range names {
		w.Sample(float64(groups[name].filtered.Load()), name)
	}
}
