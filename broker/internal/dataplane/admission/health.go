package admission

import (
	"fmt"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/storage"
)

// DiskHealth reports a disk that is full or nearly so. noSpace says that a write has
// just failed: a quota, or a lack of inodes, does not show in the watermarks.
func (c *Controller) DiskHealth(r *health.Report, d *storage.Dir, noSpace bool) {
	const command, advice = "teralog node ls --dirs", "; add space, trim topics or move partitions"
	level := c.DiskLevel(d)
	usage := fmt.Sprintf("the disk of %s is %d %% full and has reached %v", d.Path(), c.disks.Get(d).usedPercent.Load(), level)
	switch {
	case level >= Refuse:
		r.Problem("disk_full", usage+", so writes are refused"+advice, command)
	case noSpace:
		r.Problem("disk_full", fmt.Sprintf("writes to %s fail for lack of space", d.Path())+advice, command)
	case level == Warn:
		r.Warning("disk_filling", usage, command)
	}
}
