package monitor

import (
	"log/slog"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// Isolation suspends the leaders and coordinators of a broker that has lost contact
// with its cluster; see repl.Set.SetStale. It also gives the failure detector what only
// the replicas know.
type Isolation struct {
	Node         *node.Node
	Admission    *admission.Controller
	Events       *events.Recorder
	Coordinators interface{ Refresh() }

	wasStale   bool          // at the last Check
	checkedAt  time.Duration // when that was
	doubtUntil time.Duration // after a pause
}

// pauseAfter is the time without a Check after which the process counts as paused.
const pauseAfter = 1500 * time.Millisecond

// Check is to be called every liveness.HeartbeatInterval.
func (m *Isolation) Check() {
	detector, set := m.Node.Detector(), m.Node.Set()
	detector.Measure(set, m.Node.Dirs().Open(), m.Node.Now())
	detector.Observe(m.unwritableDirs(), set.SilentLeaders())
	set.SetParking(detector.Calm())
	stale := detector.Stale()
	set.SetStale(stale)
	m.permitDeletion(m.Node.Now().Mono)
	if stale || m.wasStale { // a shard is suspended whenever its last follower goes
		m.Coordinators.Refresh()
	}
	if index := slog.Int64("offset", int64(m.Node.Image().Version())); stale && !m.wasStale {
		m.Events.Record(events.MetadataStale, index)
	} else if m.wasStale && !stale {
		m.Events.Record(events.MetadataCurrent, index)
	}
	m.wasStale = stale
}

func (m *Isolation) permitDeletion(now time.Duration) {
	if m.checkedAt != 0 && now-m.checkedAt > pauseAfter {
		m.doubtUntil = now + node.IsolationDelay
	}
	m.checkedAt = now
	if now >= m.doubtUntil {
		m.Node.Set().PermitDeletion(now + pauseAfter)
	}
}

// unwritableDirs waits for no disk.
func (m *Isolation) unwritableDirs() (ids []wire.UUID) {
	for _, d := range m.Node.Dirs().Open() {
		full := m.Node.Set().Full(d) || m.Admission.DiskLevel(d) >= admission.Refuse
		if full || m.Node.Detector().Hung(d.ID()) || m.Node.Reconciler().FailureUnreported(d) {
			ids = append(ids, d.ID())
		}
	}
	return ids
}

// WriteMetrics writes whether the metadata is stale, and the delays between brokers.
func (m *Isolation) WriteMetrics(w *metrics.Writer) {
	w.Gauge("teralog_metadata_stale", "1 while this broker has lost contact with the controller or receives no metadata.", metrics.Bool(m.Node.Detector().Stale()))
	m.Node.Detector().WriteMetrics(w)
}
