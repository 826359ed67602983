package mirror

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/export"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/reconcile"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// DescribeLocal returns the progress of the partitions that this broker leads.
func (s *Service) DescribeLocal(name string, done func(*wire.DescribeMirrorsResponse)) {
	s.Post(func() {
		var resp wire.DescribeMirrorsResponse
		if r := s.mirrors[name]; r != nil {
			status := wire.MirrorStatus{Version: r.Version, Partitions: r.fetcher.Progress()}
			if s.Controller() == s.Node {
				status.Error = r.reconciler.Problem
			}
			status.Cut.Error = checkpoint.ErrUnreported.Error()
			if k := s.checkpointers.Find(name); k != nil {
				status.Cut = k.Status()
			}
			resp.Mirrors = append(resp.Mirrors, status)
		}
		done(&resp)
	})
}

// Describe returns one mirror of the cluster, or without a name all.
func (s *Service) Describe(name string, done func(*wire.DescribeMirrorsResponse, error)) {
	resp := new(wire.DescribeMirrorsResponse)
	s.Request(func(err error) { done(resp, err) }, func(co *task.Coro) error {
		image := s.Image()
		resp.Mirrors = export.RemoteMirrors(image, name)
		items := slices.DeleteFunc(slices.Collect(image.Items(meta.MirrorsTable, name)), func(item coord.Item) bool { return name != "" && item.Key != name })
		if name != "" && len(items)+len(resp.Mirrors) == 0 {
			return host.UnknownMirror(name)
		}
		return host.Each(co, items, func(co *task.Coro, item coord.Item) error {
			status := reconcile.Gather(co, s.Host, image, meta.ReadRecord(item))
			meta.ShowGaps(image, meta.ReadRecord(item), &status)
			meta.ShowLostTails(image, &status, s.Now().Wall)
			resp.Mirrors = append(resp.Mirrors, status)
			slices.SortFunc(resp.Mirrors, func(a, b wire.MirrorStatus) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
			return nil
		})
	})
}

// stats are the metrics of one mirror on this broker.
type stats struct {
	name string
	fetch.Figures
	failed  bool
	trouble trouble

	cutAge     float64 // on the checkpointer's broker, like cutTrouble
	cutTrouble string
	cutHeld    bool
}

// stats takes a nil k unless this broker has the checkpointer.
func (r *mirror) stats(k *checkpoint.Checkpointer) stats {
	s := stats{name: r.Name, Figures: r.fetcher.Figures()}
	s.trouble, s.failed = r.updateTrouble(s.Figures), r.HasFailed() || s.Gap != ""
	if r.reconciler.Problem != "" && r.Controller() == r.Node {
		s.Errors++
	}
	if k != nil {
		s.cutAge, s.cutTrouble, s.cutHeld = k.Age().Seconds(), k.Trouble(), k.HoldsTopics()
	}
	return s
}

// WriteMetrics writes this broker's share of each mirror's figures.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	all := *cmp.Or(s.stats.Load(), new([]stats))
	family := func(name string, kind metrics.Kind, help string, value func(stats) float64) {
		w.Family(name, kind, help, "mirror")
		for _, m := range all {
			w.Sample(value(m), m.name)
		}
	}
	family("teralog_mirror_received_bytes_total", metrics.Counter, "Bytes received from the source, as compressed.", func(m stats) float64 { return float64(m.Received) })
	family("teralog_mirror_skipped_offsets_total", metrics.Counter, "Offsets that a Kafka source deleted before they were copied, or that could not be stored.", func(m stats) float64 { return float64(m.Skipped) })
	family("teralog_mirror_lag_records", metrics.Gauge, "Records that the partitions led here lacked at the last contact with the source.", func(m stats) float64 { return float64(m.LagRecords) })
	family("teralog_mirror_lag_seconds", metrics.Gauge, "Time since the slowest of those partitions was last known to be complete.", func(m stats) float64 { return float64(m.LagMillis) / 1000 })
	family("teralog_mirror_cut_age_seconds", metrics.Gauge, "Age of the cut on which a forced promotion would land; 0 except on the broker that keeps it.", func(m stats) float64 { return m.cutAge })
	family("teralog_mirror_errors", metrics.Gauge, "Partitions and management steps whose last attempt failed.", func(m stats) float64 { return float64(m.Errors) })
	family("teralog_mirror_failed", metrics.Gauge, "1 if an error has stopped the mirror or one of its topics, or a copy from Kafka has a gap.", func(m stats) float64 { return metrics.Bool(m.failed) })
}
