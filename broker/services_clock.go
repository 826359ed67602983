package broker

import (
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/clustertime"
	"github.com/teralog/teralog/mem"
)

// useClusterTime replaces the machine's clocks in e, so that no part of the broker reads them.
func (e *Env) useClusterTime() {
	e.clusterTime, e.machineClock = clustertime.New(e.Now), e.Clock
	if !e.Built.IsZero() {
		e.clusterTime.NotBefore(e.Built.UnixMilli())
	}
	e.Now = e.clusterTime.Now
	if e.Clock != nil {
		e.Clock = mem.ClockOf(e.Now)
	}
}

// unfollowedStep returns how far the system clock is ahead of the machine's mem.Clock.
func (e *Env) unfollowedStep() time.Duration {
	if e.machineClock == nil {
		return 0
	}
	return time.Since(time.UnixMilli(e.machineClock.Now().Wall)).Truncate(time.Millisecond)
}

// clockService reports a wrong system clock.
func (b *Broker) clockService() (service, error) {
	e := &b.env
	return service{
		health: func(r *health.Report) { e.clusterTime.Probe(r, e.unfollowedStep()) },
		metrics: func(w *metrics.Writer) {
			w.Gauge("teralog_clock_offset_seconds", "How far the system clock is ahead of the time that this broker uses.",
				e.clusterTime.Offset(e.unfollowedStep()).Seconds())
		},
	}, nil
}
