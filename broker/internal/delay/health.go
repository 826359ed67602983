package delay

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/health"
)

// overdueAfter is well above the time that a failover of the target takes.
const overdueAfter = 30 * time.Second

// Health reports the shards that are not served or are late with their releases.
func (c *Coordinator) Health(r *health.Report) {
	c.shards.Health(r)
	if c.Stats().Overdue > overdueAfter {
		r.Problem("delays_overdue", fmt.Sprintf("delayed records have been due for over %v; their partition refuses them, or they are behind a backlog", overdueAfter),
			"teralog delay ls --summary")
	}
}
