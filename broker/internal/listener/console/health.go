package console

import (
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/wire"
)

// Health is the response of /api/health.
type Health struct {
	Healthy  bool      `json:"healthy"`
	Findings []finding `json:"findings"`
}

type finding struct {
	Kind     string      `json:"kind"`
	Severity string      `json:"severity"`
	Node     wire.NodeID `json:"node"`
	Cause    string      `json:"cause"`
	Command  string      `json:"command"`
}

// HealthRoute serves the findings that `cluster health` prints.
func HealthRoute(s *admin.Service) Route {
	return Route{Path: "/api/health", Serve: func(q *Query) (any, error) {
		done := make(chan *wire.HealthResponse, 1)
		s.Health(func(resp *wire.HealthResponse) { done <- resp })
		select {
		case <-q.Context().Done():
			return nil, q.Context().Err()
		case resp := <-done:
			h := Health{Healthy: true, Findings: []finding{}}
			for _, f := range resp.Findings {
				h.Healthy = h.Healthy && f.Severity == wire.SeverityWarning
				h.Findings = append(h.Findings, finding{f.Kind, f.Severity.String(), f.Node, f.Cause, f.Command})
			}
			return h, nil
		}
	}}
}
