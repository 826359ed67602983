package console

import (
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/internal/task"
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

// health serves the findings that `cluster health` prints. Unlike ask, it works whatever the caller's quota.
func (b *Broker) health(q *Query) (any, error) {
	req := new(wire.HealthRequest)
	resp, err := task.Block(q.Context(), nil, nil, func(done ops.Reply) { b.Ops.Serve(q.Caller, req, done) })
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
