package broker

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/teralog/teralog/broker/internal/health"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
)

// storageHealthService reports what storage works around: system calls it cannot
// use, full disks, and logs it cannot read.
func (b *Broker) storageHealthService() (service, error) {
	logged, reported := 0, map[*repl.Partition]bool{}
	var replicas health.Replicas
	b.work.Every(b.work.NewDetachedQueue("a storage check", 1, 1), time.Second, func() {
		for _, f := range storage.Fallbacks()[logged:] {
			b.log.Info("working without a system call", "call", f.Call, "cause", f.Cause, "effect", f.Effect, "fix", f.Fix)
			logged++
		}
		failing := map[*repl.Partition]bool{}
		for _, p := range b.unreadablePartitions() {
			err := p.View().Log.RetryUnreadable()
			if failing[p] = err != nil; failing[p] && !reported[p] {
				b.event(EventSegmentUnreadable, slog.String("topic", p.Topic()), slog.Int("part", int(p.ID().Partition)), slog.Any("err", err))
			}
		}
		reported = failing
		replicas.Observe(b.set.Partitions(), b.env.Now().Mono)
	})
	probe := func(r *health.Report) {
		replicas.Check(r, b.Image(), b.set.Partitions())
		for _, d := range b.dirs {
			if d.Failed() != nil {
				continue
			}
			b.admission.DiskHealth(r, d, b.set.Full(d))
			if b.set.Slow(d) {
				r.Warning("disk_slow", fmt.Sprintf("a flush in %s takes longer than flush-slow", d.Path()), fmt.Sprintf("teralog node drain %d", r.Node))
			}
		}
		for _, p := range b.offline() {
			name := fmt.Sprintf("%s/%d", p.Topic, p.Partition)
			r.Problem("replica_offline", fmt.Sprintf("the replica of %s is out of service: %s", name, p.Why), "teralog partition describe "+health.Quote(name))
		}
	}
	return service{health: probe, metrics: func(w *metrics.Writer) {
		w.Gauge("teralog_partitions_unreadable", "Replicas with a segment file that cannot be opened.", float64(len(b.unreadablePartitions())))
	}}, nil
}

func (b *Broker) unreadablePartitions() (all []*repl.Partition) {
	for _, p := range b.set.Partitions() {
		if p.View().Log.Unreadable() != nil {
			all = append(all, p)
		}
	}
	return all
}
