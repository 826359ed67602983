package broker

import (
	"io"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// writeMetrics writes the metrics of all services.
func (b *Broker) writeMetrics(out io.Writer) error {
	w := metrics.NewWriter(out)
	for _, s := range b.services {
		if s.metrics != nil {
			s.metrics(w)
		}
	}
	return w.Flush()
}

// metricsService provides the metrics that belong to no single feature.
func (b *Broker) metricsService() (service, error) {
	return service{metrics: func(w *metrics.Writer) {
		b.statusMetrics(w)
		b.requestMetrics(w)
		b.admission.WriteMetrics(w)
		metrics.Process(w)
		metrics.Server(w, b.server)
		metrics.Stages(w, b.server.Times(), b.data.VerifyTime(), b.set.Times())
		metrics.Directories(w, b.set, b.time())
		metrics.Partitions(w, b.set.Partitions(), b.time())
	}}, nil
}

func (b *Broker) statusMetrics(w *metrics.Writer) {
	w.Family("teralog_build", metrics.Gauge, "Always 1; the label holds the software version.")
	w.Sample(1, "version", wire.Software)
	w.Gauge("teralog_ready", "1 while /readyz reports ready.", metrics.Bool(b.readiness().Ready))
	w.Gauge("teralog_metadata_leader_known", "1 while this broker knows the controller.", metrics.Bool(!b.leaderless()))
	w.Gauge("teralog_topics", "Topics in the cluster.", float64(len(b.Image().Topics())))
	w.Gauge("teralog_partitions_expected", "Partitions assigned to this broker, online or not.", float64(b.partitions()))
	w.Family("teralog_directory_up", metrics.Gauge, "1 while the data directory is online.")
	b.eachDir(func(path string, d *storage.Dir) { w.Sample(metrics.Bool(dirError(d) == nil), "dir", path) })
	w.Family("teralog_tls_certificate_expires_seconds", metrics.Gauge, "Unix time of the earliest expiry in the certificate chain.")
	if b.certs != nil {
		w.Sample(float64(b.certs.Expires().Unix()))
	}
	w.Family("teralog_events_total", metrics.Counter, "Events by kind, including suppressed ones.")
	for k := EventStart; k < endOfKinds; k++ {
		w.Sample(float64(b.events.Count(k.String())), "kind", k.String())
	}
	w.Counter("teralog_events_kept_total", "Sequence number of the newest event.", float64(b.events.Last()))
}

func (b *Broker) requestMetrics(w *metrics.Writer) {
	apis := slices.Sorted(maps.Keys(b.endpoints))
	w.Family("teralog_requests_total", metrics.Counter, "Requests by API. A Kafka request counts under its native counterpart, if it has one.")
	for _, api := range apis {
		if n := b.endpoints[api].requests.Load(); n > 0 {
			w.Sample(float64(n), "api", api.String())
		}
	}
	w.Family("teralog_request_seconds", metrics.Histogram, "Time from reading a native or Kafka request to its response, sampled one in seven. Excludes a fetch's wait for records.")
	for _, api := range apis {
		w.Histogram(b.server.Times().Of(api), "api", api.String())
	}
}
