package liveness

import (
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/coord"
)

// Probe reports stale metadata and, on the controller, the demoted brokers.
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
		if m := image.Demotion(b.Node); !m.IsZero() && !b.Fenced {
			r.Problem("broker_demoted", fmt.Sprintf("node %d is demoted: %s", b.Node, Explain(b, m)), "teralog node ls --dirs")
		}
	}
}

// Explain says why a broker is demoted.
func Explain(b *coord.Broker, m coord.Demotion) string {
	var causes []string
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
