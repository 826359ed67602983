package monitor

import (
	"fmt"
	"log/slog"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage/vfs"
)

// Storage reports what storage works around: system calls that it cannot use, full
// disks, and logs that it cannot read.
type Storage struct {
	Node      *node.Node
	Admission *admission.Controller
	Events    *events.Recorder
	Log       *slog.Logger

	watch    *repl.Watch              // nil before the first Check
	logged   int                      // how many of vfs.Fallbacks
	reported map[*repl.Partition]bool // unreadable at the last Check
	replicas health.Replicas

	transfers health.Transfers
	journals  health.Journals
	orphans   orphans
}

// Check retries unreadable segments, which may wait for a disk. Call it every second.
func (m *Storage) Check() {
	for _, f := range vfs.Fallbacks()[m.logged:] {
		m.Log.Info("working without a system call", "call", f.Call, "cause", f.Cause, "effect", f.Effect, "fix", f.Fix)
		m.logged++
	}
	troubled, failing := m.troubled(), map[*repl.Partition]bool{}
	for _, p := range unreadable(troubled) {
		err := p.View().Log.RetryUnreadable()
		if failing[p] = err != nil; failing[p] && !m.reported[p] {
			m.Events.Record(events.SegmentUnreadable, slog.String("topic", p.Topic()), slog.Int("part", int(p.ID().Partition)), slog.Any("err", err))
		}
	}
	m.reported = failing
	for _, d := range m.Node.Dirs().Open() {
		m.journals.Observe(d.Path(), d.Journal().Stats(), m.Node.Now().Mono)
	}
	m.replicas.Observe(troubled, m.Node.Now().Mono)
	m.transfers.Observe(m.Node.Image(), troubled, m.Node.Now().Mono)
	m.orphans.maybeList(m.Node.Dirs().Open(), m.Node.Now().Mono)
}

// troubled returns the replicas that are unreadable, damaged or handing over.
func (m *Storage) troubled() (all []*repl.Partition) {
	if m.watch == nil {
		m.watch = m.Node.Set().Watch()
	}
	for _, p := range m.watch.Take(nil, m.Node.Now()) {
		v, state := p.View(), m.Node.Image().Partition(p.ID())
		if v.Log.Unreadable() != nil || len(health.Damage(v)) > 0 || state != nil && state.HandingOver() {
			m.watch.Add(p)
			all = append(all, p)
		}
	}
	return all
}

// Health reports troubled disks and replicas.
func (m *Storage) Health(r *health.Report) {
	set := m.Node.Set()
	m.replicas.Check(r, m.Node.Image(), set.Partitions())
	m.transfers.Check(r)
	m.orphans.report(r)
	for _, d := range m.Node.Dirs().Open() {
		if d.Failed() != nil {
			continue
		}
		m.Admission.DiskHealth(r, d, set.Full(d))
		m.journals.Check(r, d.Path(), d.Journal().Stats())
		if set.Slow(d) {
			r.Warning("disk_slow", fmt.Sprintf("a flush in %s takes longer than flush-slow", d.Path()), fmt.Sprintf("teralog node drain %d", r.Node))
		}
	}
	for _, p := range set.Partitions() {
		checkProducers(r, p)
		if _, stuck := set.Backfill(p.ID()); stuck {
			cause := fmt.Sprintf("the new replica of %s/%d has not gained on its leader in a minute of copying; check the throttle, its disk and its link",
				p.Topic(), p.ID().Partition)
			r.Warning("copy_stuck", cause, "teralog cluster throttle")
		}
		if held := p.Stats().Withheld; held > 0 {
			cause := fmt.Sprintf("%s/%d keeps %d bytes that look expired only because of downtime or a clock jump; check the clock",
				p.Topic(), p.ID().Partition, held)
			r.Warning("retention_held", cause, "teralog topic describe "+health.Quote(p.Topic()))
		}
	}
	for _, p := range append(m.Node.OfflineInternal(), m.Node.Offline()...) {
		name := fmt.Sprintf("%s/%d", p.Topic, p.Partition)
		r.Problem("replica_offline", fmt.Sprintf("the replica of %s is out of service: %s", name, p.Why), "teralog partition describe "+health.Quote(name))
	}
}

// WriteMetrics writes the number of unreadable replicas.
func (m *Storage) WriteMetrics(w *metrics.Writer) {
	w.Gauge("teralog_partitions_unreadable", "Replicas with a segment file that cannot be opened.", float64(len(unreadable(m.Node.Set().Partitions()))))
}

func unreadable(replicas []*repl.Partition) (all []*repl.Partition) {
	for _, p := range replicas {
		if p.View().Log.Unreadable() != nil {
			all = append(all, p)
		}
	}
	return all
}
