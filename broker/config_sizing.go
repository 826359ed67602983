package broker

import (
	"log/slog"

	"github.com/teralog/teralog/broker/internal/base/host"
	"github.com/teralog/teralog/internal/text/units"
)

// fromHost is the source of a setting that sizeFor has chosen.
const fromHost = "sized for this host"

const defaultMemory = 512 << 20

// minSizedMemory admits the largest Kafka request: three quarters of it hold 100 MiB and the results for
// the most partitions. Clients cannot ask for that limit, and repeat a request above it without end.
const minSizedMemory = 320 << 20

// sizeFor fits the settings that nothing has set to the host. Most of a host's memory is left to the page
// cache, so the shares are small enough for several brokers on one machine.
func (c *Config) sizeFor(r host.Resources) {
	unset := func(name string) bool {
		if c.From == nil {
			c.From = map[string]string{}
		}
		if c.From[name] == "" {
			c.From[name] = fromHost
		}
		return c.From[name] == fromHost
	}
	const mib = 1 << 20
	within := func(n, least, most int64) int64 { return min(max(n, least), most) / mib * mib }
	dirs := max(len(c.DataDirs), 1)
	if r.Memory > 0 && unset("memory") {
		c.Memory = max(within(r.Memory/32, within(r.Memory/8, minSizedMemory, defaultMemory), 4096*mib), c.ConnMemory)
	}
	if r.Memory > 0 && unset("tier-cache") {
		c.TierCache = within(r.Memory/32, within(r.Memory/16, 32*mib, 128*mib), 8192*mib)
	}
	// More cores write more while a full file is retired. A start after a crash replays the whole journal.
	if r.Memory > 0 && unset("journal") {
		c.Journal = within(min(int64(r.Cores)*16*mib, r.Memory/64)/int64(dirs), 64*mib, 256*mib)
	}
	if r.SolidState && unset("read-workers") {
		c.ReadWorkers = min(max(r.Cores/dirs, 4), 32)
	}
}

// maxProducers returns the budget for producers, at about 256 bytes each. Sizing does not lower
// it, since a producer cannot tell how long it is remembered.
func (c *Config) maxProducers() int64 {
	memory := c.Memory
	if c.From["memory"] == fromHost {
		memory = max(memory, defaultMemory)
	}
	return max(memory/256, 1<<20)
}

// logSizes reports the settings that depend on the host.
func (c *Config) logSizes(log *slog.Logger) {
	log.Info("sizes", "memory", units.FormatSize(c.Memory), "tier-cache", units.FormatSize(c.TierCache),
		"journal", units.FormatSize(c.Journal), "read-workers", c.ReadWorkers)
}
