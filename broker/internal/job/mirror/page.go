package mirror

import (
	"context"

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
	page, outcome := []shownMirror{}, make(chan error, 1)
	s.Describe("", func(resp *wire.DescribeMirrorsResponse, err error) {
		for _, m := range resp.Mirrors {
			records, millis := m.Lag()
			page = append(page, shownMirror{m.Spec.Name, m.State.String(), m.Spec.Source, m.Spec.Topics, len(m.Partitions), records, millis, m.Problem()})
		}
		outcome <- err
	})
	select {
	case err := <-outcome:
		return page, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
