package mirror

import (
	"context"

	"github.com/teralog/teralog/internal/task"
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

// ServePage lists the mirrors for the console. It blocks.
func (s *Service) ServePage(ctx context.Context) (any, error) {
	resp, err := task.Block(ctx, nil, nil, func(done func(*wire.DescribeMirrorsResponse, error)) { s.Describe("", done) })
	if err != nil {
		return nil, err
	}
	page := []shownMirror{}
	for _, m := range resp.Mirrors {
		records, millis := m.Lag()
		page = append(page, shownMirror{m.Spec.Name, m.State.String(), m.Spec.Source, m.Spec.Topics, len(m.Partitions), records, millis, m.Problem()})
	}
	return page, nil
}
