package console

import (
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

// health serves the findings that `cluster health` prints.
func (b *Broker) health(q *Query) (any, error) {
	resp, err := b.call(q, new(wire.HealthRequest))
	if err != nil {
		return nil, err
	}
	h := Health{Healthy: true, Findings: []finding{}}
	for _, f := range resp.(*wire.HealthResponse).Findings {
		h.Healthy = h.Healthy && f.Severity == wire.SeverityWarning
		h.Findings = append(h.Findings, finding{f.Kind, f.Severity.String(), f.Node, f.Cause, f.Command})
	}
	return h, nil
}
