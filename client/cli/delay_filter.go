package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/delaysearch"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

// searchDelays calls found for the pending records of a topic that s selects. It may repeat one.
func searchDelays(ctx context.Context, c *client.Client, topic string, s *recordSelector, found func(*wire.DelayMatch)) error {
	if err := refuseDelayTopic(ctx, c, topic); err != nil {
		return err
	}
	filters, err := s.Delegated(s.Decoder, topic)
	if err != nil {
		return keysUnknown(err)
	}
	for _, filter := range filters {
		err := c.SearchDelays(ctx, topic, filter, func(m *wire.DelayMatch) error {
			selected, err := s.selects(recordfilter.OfDelay(topic, m))
			if selected {
				found(m)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func listDelaysByFilter(ctx context.Context, f *flags, c *client.Client, topic string, s *recordSelector, limit int) error {
	if limit < 1 || limit > wire.MaxListedDelays {
		return usageError("-n %d: expected 1 to %d", limit, wire.MaxListedDelays)
	}
	var matches []wire.DelayMatch
	missing := searchDelays(ctx, c, topic, s, func(m *wire.DelayMatch) {
		key := bytes.Clone(m.Key[:min(len(m.Key), listedKeyBytes)])
		matches = append(matches, wire.DelayMatch{ID: m.ID, Staged: m.Staged, Key: key, ValueBytes: m.ValueBytes})
		if len(matches) > 2*limit {
			matches = delaysearch.Earliest(matches, limit)
		}
	})
	if missing != nil && !incomplete(missing) {
		return missing
	}
	return s.result(cmp.Or(printDelayMatches(f, topic, delaysearch.Earliest(matches, limit), limit), missing))
}

// A filterCancel is `delay cancel --filter`.
type filterCancel struct {
	selector    *recordSelector
	dryRun, yes bool
}

func (x filterCancel) run(ctx context.Context, f *flags, c *client.Client, topic string, in io.Reader) error {
	found := map[wire.DelayID]bool{}
	if err := searchDelays(ctx, c, topic, x.selector, func(m *wire.DelayMatch) { found[m.ID] = true }); err != nil {
		return err
	}
	result := map[string]any{"topic": topic, "dry_run": x.dryRun, "records": len(found), "cancelled": false}
	if x.dryRun {
		return x.selector.result(f.report(result, "dry run: %d would be cancelled", len(found)))
	}
	if len(found) > 0 {
		if err := confirm(ctx, in, f.notes, x.yes, fmt.Sprintf("cancel %d delayed records of %s", len(found), topic), topic); err != nil {
			return err
		}
	}
	n, err := delaysearch.CancelAll(slices.Collect(maps.Keys(found)), func(id wire.DelayID) error { return c.CancelDelay(ctx, id) })
	if err != nil {
		fmt.Fprintf(f.notes, "%d cancelled so far; run the command again to continue\n", n)
		return err
	}
	result["records"], result["cancelled"] = n, n > 0
	err = f.report(result, "cancelled %d of %d records", n, len(found))
	if missed := int64(len(found)) - n; missed > 0 && err == nil {
		err = &exitError{Code: exitPartly, Err: fmt.Errorf("%d records were delivered or cancelled meanwhile, or are in an open transaction", missed)}
	}
	return x.selector.result(err)
}
