package console

import (
	"encoding/json"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/task"
	"github.com/teralog/teralog/wire"
)

// Brokers is the response of /api/brokers.
type Brokers struct {
	Brokers []Overview     `json:"brokers"`
	Missing []wire.NodeID  `json:"missing_nodes"` // gave no response
	Health  metrics.Health `json:"health"`
	Note    string         `json:"note,omitempty"`
}

func (b *Broker) listBrokers(q *Query) (any, error) {
	image := b.Member.Image()
	all := Brokers{Brokers: []Overview{}, Missing: []wire.NodeID{}, Health: metrics.ClusterHealth(image)}
	if image.Level() < coord.Level3 {
		all.Brokers, all.Note = append(all.Brokers, *b.Overview()), "Only this broker is shown until teralog cluster upgrade raises the feature level to 3."
		return all, nil
	}
	req := manageapi.Request(manageapi.Overview, struct{}{})
	return task.Block(q.Context(), nil, nil, func(done func(any, error)) {
		admin.AskAll(b.Ops.Cluster, req, 0, func(each []Overview, missing []wire.NodeID) {
			all.Brokers, all.Missing = append(all.Brokers, each...), missing
			done(all, nil)
		})
	})
}

// listClients measures for two seconds.
func (b *Broker) listClients(q *Query) (any, error) {
	var resp wire.ManageResponse
	err := b.ask(q, b.Node, manageapi.Request(manageapi.Measure, manageapi.MeasureRequest{WindowMillis: 2000, Limit: maxRows, Match: q.Text("find")}), &resp)
	return json.RawMessage(resp.Body), err
}
