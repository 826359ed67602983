package broker

import (
	"io"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/job/heal"
	"github.com/teralog/teralog/broker/internal/job/mirror"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/broker/internal/ops/activity"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/broker/internal/ops/tenants"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
)

// storageMonitorService watches the disks and the replicas.
func (b *Broker) storageMonitorService() (service, error) {
	m := &monitor.Storage{Node: b.node, Admission: b.admission, Events: &b.events, Log: b.log}
	b.work.Every(b.work.NewDetachedQueue("a storage check", 1, 1), time.Second, m.Check)
	return service{health: m.Health, metrics: m.WriteMetrics}, nil
}

// isolationService watches the contact with the cluster.
func (b *Broker) isolationService() (service, error) {
	m := &monitor.Isolation{Node: b.node, Admission: b.admission, Events: &b.events, Coordinators: b.coordinators}
	if b.config.clustered() {
		b.work.Every(b.work.NewQueue("the isolation check", 1, 1), liveness.HeartbeatInterval, m.Check)
	}
	probe := func(r *health.Report) {
		b.node.Detector().Probe(r)
		b.node.ProbeForeign(r)
		b.node.ProbeAddresses(r)
		b.node.ProbeKafkaListeners(r)
		b.node.ProbeCertificateNames(r)
	}
	return service{health: probe, metrics: m.WriteMetrics}, nil
}

// adminService provides the administration of the cluster, and gathers the health
// findings of all services.
func (b *Broker) adminService() (service, error) {
	b.damage = coordinators.NewDamage(b.node, b.work, &b.events)
	b.admin = &admin.Service{Node: b.node, Topics: b.topics}
	b.local = &admin.Local{
		Node: b.node, Recorder: &b.events, Warnings: b.config.warnings, Probe: b.probeHealth,
		StatusQueue: b.work.NewDetachedQueue("the broker's status", 1, 256),
		HealthQueue: b.work.NewDetachedQueue("a health check", 1, 256),
	}
	arrivals := &admin.Arrivals{Node: b.config.Node}
	return service{
		health: func(r *health.Report) {
			if image := b.node.Image(); b.node.Coord().Controller() == r.Node {
				monitor.CheckMetadataLimits(r, image)
				security.CheckLimits(r, image)
				mirror.CheckLimits(r, image)
			}
		},
		changed: func(image *coord.Image) {
			b.node.Set().SetCatchUpRate(arrivals.Update(image))
			b.node.Reconciler().SetMoveRate(admin.DirThrottle.Rate(image, b.config.Node))
		},
		metrics: func(w *metrics.Writer) {
			w.Gauge("teralog_move_replicas_incoming", "Replicas that moves are adding to this broker.", float64(arrivals.Count()))
			w.Gauge("teralog_move_replicas_waiting", "New replicas on this broker that wait for their turn to copy.", float64(b.node.Set().WaitingBackfills()))
			w.Gauge("teralog_move_throttle_bytes_per_second", "Rate at which a broker may copy for moves; 0 means no limit.", float64(admin.MoveThrottle.Rate(b.Image(), b.config.Node)))
			r := b.probeHealth()
			b.admin.AddClusterFindings(r)
			r.WriteMetrics(w)
		},
	}, nil
}

// healService replaces brokers that are gone, and spreads votes and replicas over racks.
func (b *Broker) healService() (service, error) {
	h := &heal.Healer{
		Node: b.node, Events: &b.events, After: b.config.HealAfter, DiskWarn: b.config.Disk.Warn,
		Submit: func(cmd coord.Command, done func(coord.Result, error)) { b.topics.Submit(nil, cmd, done) },
	}
	if h.After > 0 || b.config.clustered() {
		h.Queue = b.work.NewQueue("healing", 1, 2)
		b.work.Every(h.Queue, heal.Interval, h.Tick)
	}
	return service{health: h.Health, metrics: h.Metrics}, nil
}

func (b *Broker) probeHealth() *health.Report {
	r := &health.Report{Node: b.config.Node, Now: b.env.Now()}
	b.services.health(r)
	if late := b.lateHTTP.Load(); late != nil {
		late.health(r)
	}
	return r
}

// statusService provides the metrics and routes that belong to no single feature.
func (b *Broker) statusService() (service, error) {
	n, set := b.node, b.node.Set()
	return service{
		metrics: func(w *metrics.Writer) {
			b.statusMetrics(w)
			b.native.WriteMetrics(w)
			b.admission.WriteMetrics(w)
			metrics.Process(w)
			metrics.Server(w, b.server)
			metrics.Stages(w, b.server.Times(), b.data.VerifyTime(), set.Times())
			metrics.Directories(w, set, n.Now())
			metrics.Partitions(w, set.Partitions(), n.Now())
			metrics.Cluster(w, n.ID(), n.Coord())
			metrics.Replication(w, set)
		},
		routes: []console.Route{
			console.TextRoute("/metrics", "text/plain; version=0.0.4; charset=utf-8", b.writeMetrics),
			console.TextRoute("/config", "text/plain; charset=utf-8", b.writeConfig),
		},
	}, nil
}

func (b *Broker) writeMetrics(out io.Writer) error {
	return b.services.writeMetrics(metrics.NewWriter(out))
}

func (b *Broker) statusMetrics(w *metrics.Writer) {
	w.Family("teralog_build", metrics.Gauge, "Always 1; the label holds the software version.", "version")
	w.Sample(1, build.Version())
	w.Gauge("teralog_ready", "1 while /readyz reports ready.", metrics.Bool(monitor.Readiness(b.node, b.admission).Ready))
	w.Gauge("teralog_metadata_leader_known", "1 while this broker knows the controller.", metrics.Bool(!b.node.Leaderless()))
	w.Gauge("teralog_topics", "Topics in the cluster.", float64(len(b.node.Image().Topics())))
	w.Gauge("teralog_metadata_bytes", "Estimated size of the metadata; topics cannot be added from 192 MiB.", float64(b.node.Image().Bytes()))
	producers, budget := b.node.Set().Producers()
	w.Gauge("teralog_producers_remembered", "Idempotent producers that this broker remembers, counted once for each replica.", float64(producers))
	w.Gauge("teralog_producers_budget", "Above so many, producers are remembered only for their retry window.", float64(budget))
	w.Gauge("teralog_partitions_expected", "Partitions assigned to this broker, online or not.", float64(b.node.Assigned()))
	w.Family("teralog_directory_up", metrics.Gauge, "1 while the data directory is online.", "dir")
	for _, d := range b.node.Dirs().Status() {
		w.Sample(metrics.Bool(d.Err == nil), d.Path)
	}
	w.Family("teralog_tls_certificate_expires_seconds", metrics.Gauge, "Unix time of the earliest expiry in the certificate chains of all listeners.")
	if b.certs != nil && !b.certs.Expires().IsZero() {
		w.Sample(float64(b.certs.Expires().Unix()))
	}
	w.Family("teralog_events_total", metrics.Counter, "Events by kind, including suppressed ones.", "kind")
	for k := EventStart; k < endOfKinds; k++ {
		w.Sample(float64(b.events.Count(k.String())), k.String())
	}
	w.Counter("teralog_events_kept_total", "Sequence number of the newest event.", float64(b.events.Last()))
}

// usageService measures traffic and what the tenants store, and limits the latter.
func (b *Broker) usageService() (service, error) {
	s := tenants.New(b.admin, b.coordinators.Changes, b.coordinators.Delays.Coordinator(), b.purger, b.work)
	b.tenantUsage, b.data.Tenants = s, s
	b.activity = activity.New(b.admin, b.data, s)
	return service{health: s.Health, metrics: s.WriteMetrics, changed: s.Changed}, nil
}
