package console

import (
	"github.com/teralog/teralog/wire"
)

type shownMirror struct {
	Name       string   `json:"name"`
	State      string   `json:"state"`
	Source     []string `json:"source"`
	Topics     []string `json:"topics"`
	Partitions int      `json:"partitions"`
	LagRecords int64    `json:"lag_records"` // -1: unknown
	LagMillis  int64    `json:"lag_ms"`
	Error      string   `json:"error"`
}

func (b *Broker) listMirrors(q *Query) (any, error) {
	resp, err := q.ops.Serve(new(wire.DescribeMirrorsRequest))
	if err != nil {
		return nil, err
	}
	page := []shownMirror{}
	for _, m := range resp.(*wire.DescribeMirrorsResponse).Mirrors {
		records, millis := m.Lag()
		page = append(page, shownMirror{m.Spec.Name, m.State.String(), m.Spec.Source, m.Spec.Topics, len(m.Partitions), records, millis, m.Problem()})
	}
	return page, nil
}
