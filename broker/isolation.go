package broker

import (
	"context"
	"log/slog"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/liveness"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/wire"
)

// isolationService suspends the leaders and coordinators of a broker that has lost
// contact with its cluster; see repl.Set.SetStale. It also gives the failure detector
// what only the replicas know.
func isolationService(b *Broker) (service, error) {
	if b.config.clustered() {
		wasStale := false
		b.work.Every(b.work.NewQueue("the isolation check", 1, 1), liveness.HeartbeatInterval, func() {
			b.detector.Observe(unwritableDirs(b), b.set.SilentLeaders())
			stale := b.detector.Stale()
			b.set.SetStale(stale)
			if stale || wasStale { // a shard is suspended whenever its last follower goes
				b.groups.Refresh()
				b.txns.Refresh()
				b.delays.Refresh()
			}
			if index := slog.Int64("offset", int64(b.Image().Version())); stale && !wasStale {
				b.event(EventMetadataStale, index)
			} else if wasStale && !stale {
				b.event(EventMetadataCurrent, index)
			}
			wasStale = stale
		})
	}
	return service{health: b.detector.Probe, metrics: func(w *metrics.Writer) {
		stale := 0.0
		if b.detector.Stale() {
			stale = 1
		}
		w.Gauge("teralog_metadata_stale", "1 while this broker has lost contact with the controller or receives no metadata.", stale)
	}}, nil
}

// unwritableDirs waits for no disk.
func unwritableDirs(b *Broker) (ids []wire.UUID) {
	for _, d := range b.dirs {
		if b.set.Full(d) || b.admission.DiskLevel(d) >= admission.Refuse || b.replicas.FailureUnreported(d) {
			ids = append(ids, d.ID())
		}
	}
	return ids
}

// clientPortProber returns the means to check other brokers' client ports, or nil.
func clientPortProber(ctx context.Context, c *Config, env *Env) peer.Prober {
	switch {
	case c.SkipClientProbes:
		return nil
	case env.Manual:
		return env.Probe
	}
	return peer.NewProber(ctx, env.Dial)
}
