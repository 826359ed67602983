package mirror

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

func (l link) unknownProgress(n int) wire.MirrorPartition {
	return wire.MirrorPartition{Topic: l.topic.Name, ID: wire.PartitionID{Topic: l.topic.ID, Partition: int32(n)}, SourceTopic: l.source,
		End: -1, SourceEnd: -1, LagMillis: -1}
}

// currentFor is for how long a partition has no lag after a fetch that found nothing more.
const currentFor = 2 * pollEvery

func (p *partition) progress(now int64) wire.MirrorPartition {
	s := p.MirrorPartition
	s.Error = p.problem()
	switch since := max(now-p.lastSynced(), 0); {
	case p.current && since <= currentFor.Milliseconds():
		s.LagMillis = 0
	case p.syncedAt > 0:
		s.LagMillis = since
	}
	return s
}

// DescribeLocal returns the progress of the partitions that this broker leads.
func (s *Service) DescribeLocal(name string, done func(*wire.DescribeMirrorsResponse)) {
	s.post(func() {
		var resp wire.DescribeMirrorsResponse
		if r := s.mirrors[name]; r != nil {
			status := wire.MirrorStatus{Version: r.version, Partitions: r.fetcher.progress()}
			if s.Controller() == s.Node {
				status.Error = r.reconciler.problem
			}
			status.Cut.Error = errNoKeeper.Error()
			if k := s.keepers.find(name); k != nil {
				status.Cut = k.status()
			}
			resp.Mirrors = append(resp.Mirrors, status)
		}
		done(&resp)
	})
}

// Describe returns one mirror of the cluster, or without a name all.
func (s *Service) Describe(name string, done func(*wire.DescribeMirrorsResponse, error)) {
	resp := new(wire.DescribeMirrorsResponse)
	s.request(func(err error) { done(resp, err) }, func(co *task.Coro) error {
		image := s.Image()
		resp.Mirrors = remoteMirrors(image, name)
		items := slices.DeleteFunc(slices.Collect(image.Items(mirrorsTable, name)), func(item coord.Item) bool { return name != "" && item.Key != name })
		if name != "" && len(items)+len(resp.Mirrors) == 0 {
			return errUnknown(name)
		}
		return each(co, items, func(co *task.Coro, item coord.Item) error {
			status := gather(co, s.host, image, readRecord(item))
			showGaps(image, readRecord(item), &status)
			resp.Mirrors = append(resp.Mirrors, status)
			slices.SortFunc(resp.Mirrors, func(a, b wire.MirrorStatus) int { return cmp.Compare(a.Spec.Name, b.Spec.Name) })
			return nil
		})
	})
}

// gather asks the leaders for their progress under this version of the record.
func gather(co *task.Coro, s *host, image *coord.Image, rec record) wire.MirrorStatus {
	status := wire.MirrorStatus{Spec: rec.MirrorSpec, State: rec.state, Version: rec.version, SourceCluster: rec.cluster, Forced: rec.forced, Error: rec.failure}
	status.Spec.Access.Password, status.Spec.Access.Key = "", ""
	index, nodes := map[wire.PartitionID]int{}, []wire.NodeID{s.Controller()}
	for _, l := range linksOf(image, rec.Name) {
		for n, state := range l.topic.States {
			p := l.unknownProgress(n)
			if n < len(l.forks) {
				p.End, p.Forked = l.forks[n], true
			} else if l.promoted() {
				break // added since
			} else if index[p.ID], nodes = len(status.Partitions), append(nodes, state.Leader); state.Leader == wire.NoNode {
				p.Error = "the partition has no leader in this cluster"
			}
			status.Partitions = append(status.Partitions, p)
		}
	}
	keeper := wire.NoNode
	if !rec.takesCuts(image) {
		status.Cut = landedCut(image, rec)
	} else {
		status.Cut.Error = errNoKeeper.Error()
		if store := image.Partition(storePartition); store != nil {
			keeper, nodes = store.Leader, append(nodes, store.Leader)
		}
	}
	slices.Sort(nodes)
	nodes = slices.DeleteFunc(slices.Compact(nodes), func(n wire.NodeID) bool { return n == wire.NoNode })
	each(co, nodes, func(co *task.Coro, node wire.NodeID) error {
		var resp wire.DescribeMirrorsResponse
		err := s.callPeer(co, node, &wire.DescribeMirrorsRequest{Name: rec.Name}, &resp)
		if err != nil || len(resp.Mirrors) == 0 || resp.Mirrors[0].Version != rec.version {
			return nil // the figures of a silent broker stay unknown
		}
		status.Error = cmp.Or(status.Error, resp.Mirrors[0].Error)
		if node == keeper {
			status.Cut = resp.Mirrors[0].Cut
		}
		for _, p := range resp.Mirrors[0].Partitions {
			if i, ok := index[p.ID]; ok && image.Partition(p.ID).Leader == node {
				status.Partitions[i] = p
			}
		}
		return nil
	})
	if rec.lands() {
		status.Error = cmp.Or(status.Error, status.Cut.Error)
	}
	rec.markFailed(status.Partitions)
	return status
}

// stats are the metrics of one mirror on this broker.
type stats struct {
	name string
	figures
	failed  bool
	trouble trouble

	cutAge     float64 // on the keeper's broker, like cutTrouble
	cutTrouble string
}

// stats takes a nil k unless this broker has the checkpointer.
func (r *mirror) stats(k *keeper) stats {
	s := stats{name: r.Name, figures: r.fetcher.figures()}
	s.trouble, s.failed = r.updateTrouble(s.figures), r.hasFailed() || s.Gap != ""
	if r.reconciler.problem != "" && r.Controller() == r.Node {
		s.Errors++
	}
	if k != nil {
		s.cutAge, s.cutTrouble = k.age().Seconds(), k.trouble()
	}
	return s
}

// progress describes the partitions that this broker leads.
func (r *runner) progress() (all []wire.MirrorPartition) {
	now := r.Now().Wall
	for _, p := range r.partitions {
		all = append(all, p.progress(now))
	}
	return all
}

// figures sum up the partitions that this broker leads.
type figures struct {
	Received, Skipped     int64 // bytes and offsets
	LagRecords, LagMillis int64
	Errors                int    // partitions
	Problem               string // of one that is being retried
	Fatal                 bool   // one cannot continue
	Gap                   string // see firstGap
}

// figures visits no partition that rests.
func (r *runner) figures() figures {
	f, now := figures{Received: r.received, Skipped: r.skipped, Gap: r.gap}, r.Now().Wall
	for _, x := range r.sessions {
		if since := now - x.syncedAt; len(x.resting) > 0 && since > currentFor.Milliseconds() {
			f.LagMillis = max(f.LagMillis, since)
		}
	}
	for _, p := range r.awake {
		if p.End >= 0 {
			f.LagRecords += int64(max(p.SourceEnd-p.End, 0))
		}
		f.LagMillis, f.Fatal = max(f.LagMillis, p.progress(now).LagMillis), f.Fatal || p.Fatal
		if p.problem() == "" {
			continue
		}
		f.Errors++
		if f.Problem == "" && r.state != wire.MirrorFailed && r.failureOf(p.ID) == nil {
			f.Problem = fmt.Sprintf("%s/%d: %s", p.Topic, p.ID.Partition, p.problem())
		}
	}
	return f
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
