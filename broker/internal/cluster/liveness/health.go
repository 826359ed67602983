package liveness

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Probe reports stale metadata and, on the controller, the demoted, slow and suspected brokers.
func (d *Detector) Probe(r *health.Report) {
	if d.Stale() {
		r.Problem("metadata_stale", "this broker gets no metadata from a controller; check its peer port, its network and the disk of its first data directory",
			"teralog node ls --dirs")
	}
	if d.metadata.Controller() != r.Node {
		return
	}
	image := d.metadata.Image()
	for _, b := range image.Brokers() {
		m := image.Demotion(b.Node)
		m.Slow = false // it has its own finding
		if !m.IsZero() && !b.Fenced {
			cause := fmt.Sprintf("node %d is demoted: %s", b.Node, Explain(b, m))
			if m.Evidence != "" {
				cause += " (" + m.Evidence + ")"
			}
			r.Problem("broker_demoted", cause, "teralog node ls --dirs")
		}
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range d.view.sessions {
		s.slow.report(r, s.Node)
	}
	d.view.undecided.report(r)
}

func (u *undecided) report(r *health.Report) {
	if u.ticks >= verdictTicks {
		r.Problem("failover_stuck", fmt.Sprintf("heartbeats or links of the nodes %v have kept failing briefly for %v; "+
			"until that ends or they are stopped, their partitions on two sites cannot go on with one",
			u.nodes, elapsed(u.ticks).Round(time.Second)), "teralog node ls")
	}
}

func (w *slowness) report(r *health.Report, node wire.NodeID) {
	cause, command := "", "teralog events"
	switch {
	case w.demoted && w.evidence != "":
		cause = fmt.Sprintf("node %d is slow and demoted: %s", node, w.evidence)
	case w.demoted:
		left := max(w.wait()-elapsed(w.since), 0) + elapsed(restoreTicks)
		cause = fmt.Sprintf("node %d was slow, and stays demoted for another %v", node, left.Round(time.Second))
	case w.settled():
		cause, command = fmt.Sprintf("node %d is slow, but not demoted: %s", node, w.evidence), fmt.Sprint("teralog node drain ", node)
	case w.disk.evidence != "":
		r.Warning("disk_lagging", fmt.Sprintf("a disk of node %d stays far slower than the others: %s", node, w.disk.evidence), "teralog node ls --dirs")
		return
	default:
		return
	}
	r.Problem("broker_slow", cause, command)
}

// WriteMetrics writes the delays that this broker measures on others, and whether it is slow itself.
func (d *Detector) WriteMetrics(w *metrics.Writer) {
	w.Gauge("teralog_broker_slow", "1 while this broker is demoted as far slower than its peers.",
		metrics.Bool(d.metadata.Image().Demotion(d.view.self).Slow))
	w.Family("teralog_peer_delay_seconds", metrics.Gauge,
		"Steady delay of another broker: the round_trip of heartbeats, or its time to copy this broker's records.", "peer", "kind")
	delays := d.Delays()
	for _, b := range d.metadata.Image().Brokers() {
		if b.Node != d.view.self {
			l, _ := findLink(delays.Peers, b.Node)
			w.Sample(steady(l.RoundTrip).Seconds(), fmt.Sprint(b.Node), "round_trip")
			w.Sample(steady(l.Copy).Seconds(), fmt.Sprint(b.Node), "copy")
		}
	}
}

// Explain says why a broker is demoted.
func Explain(b *coord.Broker, m coord.Demotion) string {
	var causes []string
	if m.Slow {
		causes = append(causes, "it is far slower than its peers")
	}
	for _, node := range m.Peers {
		causes = append(causes, fmt.Sprintf("its peer or replica link with node %d is broken", node))
	}
	if m.NoClients {
		causes = append(causes, "no other voter can connect to one of its advertised client addresses")
	}
	for _, dir := range b.Dirs {
		if slices.Contains(m.Dirs, dir.ID) {
			causes = append(causes, fmt.Sprintf("its directory %q is full or stalled", dir.Path))
		}
	}
	return strings.Join(causes, "; ")
}
