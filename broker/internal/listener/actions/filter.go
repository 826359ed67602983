package actions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

// selector returns that of a body's filter. Its counts would tell a caller what hidden records contain.
func (r *request) selector(kind recordfilter.Kind, conditions []string) (*recordfilter.Selector, error) {
	switch {
	case conditions == nil:
	case len(conditions) == 0:
		return nil, invalid("filter has no condition")
	case !r.ShowsRecords:
		return nil, wire.Errorf(wire.CodeUnsupported, "a filter reads records, which http-records hides")
	}
	s := r.Selector(kind, conditions)
	return s, r.Err()
}

// refuseUndecided returns an error if a filter could not be evaluated for some records.
func refuseUndecided(s *recordfilter.Selector) error {
	if err := s.Undecided.Err(); err != nil {
		return invalid("%v; add a condition that rules such records out", err)
	}
	return nil
}

// planCancelFiltered cancels the pending records of a topic that meet some conditions.
// expected is the number that a dry run has found, or nil.
func planCancelFiltered(r *request, topic string, conditions []string, expected *int64) (*plan, error) {
	s, err := r.selector(recordfilter.Delayed, conditions)
	if err != nil {
		return nil, err
	}
	t, err := r.topic(topic)
	if err != nil {
		return nil, err
	}
	if err := console.RefuseDelayTopic(r.Query, t); err != nil {
		return nil, err
	}
	filters, err := s.Delegated(s.Decoder, t.Name)
	if err != nil {
		return nil, console.Unavailable(err)
	}
	const limit = wire.MaxListedDelays
	found := map[wire.DelayID]bool{}
	for _, filter := range filters {
		err := r.client.SearchDelays(r.ctx, t.Name, filter, func(m *wire.DelayMatch) error {
			selected, err := s.Selects(recordfilter.OfDelay(t.Name, m))
			if selected {
				found[m.ID] = true
			}
			if len(found) > limit {
				return invalid("the filter matches over %d records; `teralog delay cancel` has no such limit", limit)
			}
			return console.Unavailable(err)
		})
		if err != nil {
			return nil, err
		}
	}
	p := &plan{
		summary:  fmt.Sprintf("Cancel %s of %s.", counted(int64(len(found)), "pending record"), t.Name),
		warnings: []string{"They will never be delivered."},
		result:   result{"topic": t.Name, "matched": len(found), "cancelled": len(found)},
	}
	p.confirm = result{"topic": t.Name, "filter": conditions, "expected": len(found)}
	var previewed int64
	if expected != nil {
		previewed = *expected
		if int64(len(found)) > previewed {
			return nil, wire.Errorf(wire.CodeConflict, "%d records match now, which is more than in the preview; none was cancelled", len(found))
		}
	}
	p.apply = func() error {
		cancelled, err := delaysearch.CancelAll(slices.Collect(maps.Keys(found)), func(id wire.DelayID) error { return r.client.CancelDelay(r.ctx, id) })
		p.result["cancelled"] = cancelled
		if err != nil {
			return err
		}
		if gone := max(previewed, int64(len(found))) - int64(cancelled); gone > 0 {
			p.fallShort(fmt.Sprintf("No longer pending: %s, delivered or cancelled meanwhile.", counted(gone, "record")))
		}
		return p.expect(int64(cancelled), previewed, "record")
	}
	return p, refuseUndecided(s)
}
