package admission

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Watermarks are the percentages of disk use at which each Level begins. 100
// disables a level.
type Watermarks struct{ Warn, Refuse, Protect int }

// A Level is the highest watermark that a disk has reached.
type Level uint32

// The levels, in rising order.
const (
	Normal  Level = iota
	Warn          // an event is logged
	Refuse        // produce requests are refused
	Protect       // only reads, trims and deletions are served
)

// String returns the name of the setting that defines the level.
func (l Level) String() string {
	return [...]string{"", "disk-warn", "disk-refuse", "disk-protect"}[l]
}

// hysteresis is how many percentage points use must fall below a watermark to
// leave it. Without it the level would flap with every segment.
const hysteresis = 1

func (m Watermarks) next(old Level, usedPercent float64) Level {
	for l := Protect; l > Normal; l-- {
		threshold := float64(m.percent(l))
		if old >= l {
			threshold -= hysteresis
		}
		if m.percent(l) < 100 && usedPercent >= threshold {
			return l
		}
	}
	return Normal
}

func (m Watermarks) percent(l Level) int { return [...]int{0, m.Warn, m.Refuse, m.Protect}[l] }

// disk is the result of the last poll of a data directory.
type disk struct {
	level       atomic.Uint32
	usedPercent atomic.Int64
	total, free atomic.Int64 // bytes
}

// PollDisk updates the level of d. It blocks if the disk hangs.
func (c *Controller) PollDisk(d *storage.Dir) {
	if d.Failed() != nil {
		return
	}
	total, free, err := d.FS().Space(d.Path())
	if err != nil || total <= 0 {
		return
	}
	used := 100 * float64(total-free) / float64(total)
	old := c.DiskLevel(d)
	level := c.Defaults().Watermarks.next(old, used)
	c.disks.Get(d).usedPercent.Store(int64(used))
	c.disks.Get(d).free.Store(free)
	c.disks.Get(d).total.Store(total)
	c.disks.Get(d).level.Store(uint32(level))
	if level != old {
		c.config.OnWatermark(level > old, slog.String("dir", d.Path()), slog.Int("used_percent", int(used)),
			slog.Int64("free", free), slog.String("limit", max(level, old).String()))
	}
}

// DiskLevel returns the level of d at the last poll.
func (c *Controller) DiskLevel(d *storage.Dir) Level { return Level(c.disks.Get(d).level.Load()) }

// DiskHeadroom returns the bytes that d could take at the last poll before it refuses writes.
func (c *Controller) DiskHeadroom(d *storage.Dir) (bytes int64, known bool) {
	total := c.disks.Get(d).total.Load()
	reserved := total / 100 * int64(100-c.Defaults().Watermarks.Refuse)
	return max(c.disks.Get(d).free.Load()-reserved, 0), total > 0
}

// DiskBytes returns the size of the disk of d at the last poll, or 0.
func (c *Controller) DiskBytes(d *storage.Dir) int64 { return c.disks.Get(d).total.Load() }

// CheckDisk returns DISK_FULL if d has reached limit.
func (c *Controller) CheckDisk(d *storage.Dir, limit Level) error {
	if c.DiskLevel(d) < limit {
		return nil
	}
	return &wire.Error{
		Code: wire.CodeDiskFull, RetryAfter: time.Second, Limit: wire.LimitDiskFull,
		Message: fmt.Sprintf("the disk of %s is %d %% full; %v is %d %%", d.Path(), c.disks.Get(d).usedPercent.Load(), limit, c.Defaults().Watermarks.percent(limit)),
	}
}

// DiskNearlyFull reports whether d was within two percentage points of refusing writes at the last poll.
func (c *Controller) DiskNearlyFull(d *storage.Dir) bool {
	headroom, known := c.DiskHeadroom(d)
	return known && headroom <= c.disks.Get(d).total.Load()/50
}
