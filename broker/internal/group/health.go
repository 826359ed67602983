package group

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/health"
)

const (
	blockedCheckInterval = 5 * time.Second
	// blockedAfter leaves a transaction with the default time-out time to be aborted.
	blockedAfter = 75 * time.Second
)

// checkBlocked publishes how many of each group's partitions have an old pending
// offset. No member can start to read those.
func (s *machine) checkBlocked() {
	blocked, before := map[string]int{}, s.Now().Wall-blockedAfter.Milliseconds()
	for name, g := range s.groups {
		for _, pending := range g.pending {
			if pending[0].time <= before {
				blocked[name]++
			}
		}
	}
	s.stats.blocked.Store(s, blocked)
	s.NewTimer(s.checkBlocked).Reset(blockedCheckInterval)
}

// Health reports the shards and groups coordinated here that are not served.
func (c *Coordinator) Health(r *health.Report) {
	c.runtime.Health(r)
	for _, blocked := range c.stats.blocked.Range {
		for name, partitions := range blocked.(map[string]int) {
			r.Problem("group_blocked", fmt.Sprintf("group %q has waited over %v for a transaction that staged offsets in %d of its partitions", name, blockedAfter, partitions),
				"teralog group why "+health.Quote(name))
		}
	}
}
