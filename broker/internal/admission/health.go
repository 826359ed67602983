package admission

import (
	"fmt"
	"time"

	"github.com/teralog/teralog/broker/internal/health"
)

// fullFor is how long after a refused write the disk counts as full. Clients retry
// every second.
const fullFor = 5 * time.Second

// Health reports the disks that are full or nearly so.
func (c *Controller) Health(r *health.Report) {
	const command = "teralog node ls --dirs"
	reported := false
	for _, d := range c.config.Dirs {
		level := c.DiskLevel(d)
		if level == Normal || d.Failed() != nil {
			continue
		}
		cause := fmt.Sprintf("the disk of %s is %d %% full and has reached %v", d.Path(), c.disks[d].usedPercent.Load(), level)
		if level == Warn {
			r.Warning("disk_filling", cause, command)
			continue
		}
		r.Problem("disk_full", cause+", so writes are refused; add space, trim topics or move partitions", command)
		reported = true
	}
	// A quota, or a lack of inodes, does not show in the watermarks.
	if !reported && r.Now.Mono < time.Duration(c.fullUntil.Load()) {
		r.Problem("disk_full", "writes were just refused for lack of disk space; add space, trim topics or move partitions", command)
	}
}
