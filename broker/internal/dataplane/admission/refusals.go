package admission

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/wire"
)

// refusals counts the refusals caused by one limit.
type refusals struct {
	total      atomic.Int64
	reported   atomic.Int64
	nextReport atomic.Int64 // monotonic time
}

// CountRefusal records that a client at addr met a limit.
func (c *Controller) CountRefusal(l wire.Limit, addr string) {
	r := &c.refusals[l]
	n := r.total.Add(1)
	now, next := c.config.Now().Mono, r.nextReport.Load()
	if int64(now) >= next && r.nextReport.CompareAndSwap(next, int64(now+time.Second)) {
		c.config.OnRefusal(l, addr, n-r.reported.Swap(n))
	}
}

// Refused records that the caller is answered with err, if a limit caused it.
func (c *Controller) Refused(who *Caller, err error) {
	if who == nil {
		return
	}
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Limit != wire.NoLimit {
		c.CountRefusal(e.Limit, who.Addr)
	} else if errors.Is(err, wire.CodeDiskFull) {
		c.CountRefusal(wire.LimitDiskFull, who.Addr)
	}
}

// Refusals returns how many refusals a limit has caused.
func (c *Controller) Refusals(l wire.Limit) int64 { return c.refusals[l].total.Load() }

// RetryAfter returns how long err asks the client to wait, or 0.
func RetryAfter(err error) time.Duration {
	if e, ok := errors.AsType[*wire.Error](err); ok {
		return e.RetryAfter
	}
	return 0
}

// WriteMetrics writes the refusal counts and disk levels.
func (c *Controller) WriteMetrics(w *metrics.Writer) {
	w.Family("teralog_refused_total", metrics.Counter, "Refused connections, requests and parts of requests, by limit.", "reason")
	for l := wire.NoLimit + 1; l < wire.NumLimits; l++ {
		w.Sample(float64(c.Refusals(l)), l.String())
	}
	w.Counter("teralog_shed_total", "Batches and partition reads refused in favour of topics of higher priority.", float64(c.shedder.shed.Load()))
	w.Family("teralog_directory_mark", metrics.Gauge, "Disk watermark reached: 0 none, 1 disk-warn, 2 disk-refuse, 3 disk-protect.", "dir")
	for _, d := range c.disks.Dirs() {
		w.Sample(float64(c.DiskLevel(d)), d.Path())
	}
}
