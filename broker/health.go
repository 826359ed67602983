package broker

import (
	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/console"
	"github.com/teralog/teralog/broker/internal/health"
	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/wire"
)

// healthService gives the findings of all services to clients, the console and
// the metrics.
func healthService(b *Broker) (service, error) {
	probe := func() *health.Report {
		r := &health.Report{Node: b.config.Node, Now: b.env.Now()}
		for _, s := range b.services {
			if s.health != nil {
				s.health(r)
			}
		}
		return r
	}
	queue := b.work.NewDetachedQueue("a health check", 1, 256) // probes visit every partition
	serveLocal := func(_ *wire.HealthRequest, reply func(wire.Message, error)) {
		if !queue.Submit(func() { reply(&wire.HealthResponse{Findings: probe().Findings()}, nil) }, func() { reply(nil, wire.CodeInternal) }) {
			reply(nil, wire.CodeBusy)
		}
	}
	serveCluster := func(_ *admission.Caller, _ *wire.HealthRequest, reply func(wire.Message, error)) {
		b.admin.Health(func(resp *wire.HealthResponse) { reply(resp, nil) })
	}
	return service{
		calls:  map[wire.API]func(*wire.Call){wire.APIHealth: handle(b, serveCluster)},
		peer:   map[wire.API]func(*wire.Call){wire.APIHealth: handlePeer(serveLocal)},
		routes: []console.Route{console.HealthRoute(b.admin)},
		metrics: func(w *metrics.Writer) {
			r := probe()
			b.admin.AddClusterFindings(r)
			r.WriteMetrics(w)
		},
	}, nil
}
