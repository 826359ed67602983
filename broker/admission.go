package broker

import (
	"log/slog"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/wire"
)

var errChanges error = &wire.Error{Code: wire.CodeBusy, Message: "too many topic changes are in progress", RetryAfter: 100 * time.Millisecond, Limit: wire.LimitMetadata}

func (b *Broker) openAdmission() {
	c := &b.config
	tenants := map[string]admission.Rates{}
	for _, t := range c.Tenants {
		tenants[t.Name] = admission.Rates(t.Rates)
	}
	b.admission = admission.New(admission.Config{
		Connection: admission.Rates(c.Connection), Tenant: admission.Rates(c.Tenant), Topic: admission.Rates(c.Topic), Tenants: tenants,
		CreateRate: c.CreateRate, Watermarks: admission.Watermarks(c.Disk), Dirs: b.dirs, Now: b.env.Now, Load: b.load,
		OnRefusal: func(l wire.Limit, addr string, count int64) {
			b.event(EventClientRefused, slog.String("reason", l.String()), slog.String("remote", addr), slog.Int64("count", count))
		},
		OnWatermark: func(reached bool, fields ...slog.Attr) {
			if reached {
				b.event(EventLimitReached, fields...)
			} else {
				b.event(EventLimitLeft, fields...)
			}
		},
	})
	b.server.Refused = b.admission.CountRefusal
	b.socketless.caller.Store(new(admission.Caller))
	if b.env.Manual {
		return // simulated disks are meant to fill to the last byte
	}
	for _, d := range b.dirs {
		b.work.Every(b.work.NewDetachedQueue("a disk poll", 1, 1), time.Second, func() { b.admission.PollDisk(d) }).Wake()
	}
}

// admitCreate returns an error unless that many partitions may be created now.
func (b *Broker) admitCreate(partitions int32, dryRun bool) error {
	if err := b.protectedRefusal(); err != nil || dryRun {
		return err
	}
	return b.admission.AdmitPartitions(partitions)
}

// protectedRefusal returns an error if the metadata's disk is too full for it to grow.
func (b *Broker) protectedRefusal() error { return b.admission.CheckDisk(b.dirs[0], admission.Protect) }

// maxRunnable is the run queue per processor at which the CPUs count as saturated.
const maxRunnable = 16

// load returns the share in use of the broker's scarcest resource. A slow flush
// or saturated CPUs come in bursts, so they shed only low-priority topics.
func (b *Broker) load() float64 {
	load := b.data.Load()
	for _, d := range b.set.DirStats() {
		if d.Dir.Failed() != nil {
			continue
		}
		if b.config.DirtyLimit > 0 {
			load = max(load, float64(d.Dirty)/float64(b.config.DirtyLimit))
		}
		if b.set.Slow(d.Dir) {
			load = max(load, admission.ShedLow)
		}
	}
	if !b.env.Manual && cpusSaturated() {
		load = max(load, admission.ShedLow)
	}
	return load
}

func cpusSaturated() bool {
	s := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(s)
	return s[0].Value.Kind() == metrics.KindUint64 && s[0].Value.Uint64() >= uint64(maxRunnable*runtime.GOMAXPROCS(0))
}
