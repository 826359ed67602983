package console

import (
	"encoding/json"
	"slices"

	"github.com/teralog/teralog/internal/api/manageapi"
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
	resp, err := q.ops.Serve(new(wire.HealthRequest))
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

// listClients measures for two seconds.
func (b *Broker) listClients(q *Query) (any, error) {
	var resp wire.ManageResponse
	err := b.ask(q, b.Node, manageapi.Request(manageapi.Measure, manageapi.MeasureRequest{WindowMillis: 2000, Limit: maxRows, Match: q.Text("find")}), &resp)
	return json.RawMessage(resp.Body), err
}

func (b *Broker) overview(q *Query) (any, error) {
	o, err := q.ops.Overview()
	if err != nil {
		return nil, err
	}
	o.RecordsOff, o.ActionsOff, o.User = b.recordsHidden(q.request), b.actionsOff(q.request), q.Caller.Principal
	o.Session = q.Caller.Expires != 0 && q.request.Header.Get("Authorization") == ""
	for _, route := range b.featureRoutes() {
		if route.Page != "" && !slices.Contains(o.Pages, route.Page) {
			o.Pages = append(o.Pages, route.Page)
		}
	}
	return o, nil
}
