package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/topicchange"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

const auditTopicName = "@audit"

// A holdRow is the state of one topic's holds.
type holdRow struct {
	Name  string `json:"name"`
	Open  bool   `json:"open"`
	Until int64  `json:"until"` // Unix milliseconds; 0: no dated hold
}

func newHoldRow(name string, h client.Hold) holdRow {
	row := holdRow{Name: name, Open: h.Open}
	if !h.Until.IsZero() {
		row.Until = h.Until.UnixMilli()
	}
	return row
}

func topicHold(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic hold [NAME] [flags]

Keeps every record of a topic, or of @audit, from retention, trims, compaction and deletion.
An open hold lasts until its release. Nobody can end a dated one early; it can only be extended.
In a script, a release that removes records at once needs --yes.
Without NAME, lists the holds.

  teralog topic hold orders
  teralog topic hold orders --release
  teralog topic hold @audit --until 2034-01-01
`, out)
	until := f.String("until", "", "make it a dated hold that ends at a time such as 2034-01-01, or after a duration such as +90d or +7y")
	release := f.Bool("release", false, "end the open hold")
	a := f.announcer(in, notes)
	return f.run(ctx, args, 0, 1, func(c *client.Client, args []string) (err error) {
		switch dated := f.IsSet("until"); {
		case dated && *release:
			return usageError("give --until or --release, not both")
		case len(args) == 0 && (dated || *release):
			return usageError("name the topic")
		case len(args) == 0:
			return listHolds(ctx, c, f)
		case *release:
			removals := changeOfTopic(args[0], []wire.Setting{{Key: "hold", Value: "off"}}, nil).removals(ctx, c)
			if err := a.announce(ctx, removals, false, nil); err != nil {
				return err
			}
			return releaseHold(ctx, c, f, args[0])
		}
		name, end := args[0], time.Time{}
		if f.IsSet("until") {
			if end, err = parseHoldEnd(*until, notes); err != nil {
				return err
			}
			action := fmt.Sprintf("keep every record of %s until %s, which nobody can undo", printable(name), formatTime(end.UnixMilli()))
			if !a.yes && !isTerminal(in) {
				fmt.Fprintf(notes, "warning: This will %s.\n", action)
			}
			if err := confirm(ctx, in, notes, a.yes || !isTerminal(in), action, name); err != nil {
				return err
			}
		}
		if err := c.Operator().HoldTopic(ctx, name, end); err != nil {
			return err
		}
		t, err := describe(ctx, c, name)
		if err != nil {
			return fmt.Errorf("the hold is in force, but its description failed: %w", err)
		}
		h := client.HoldOf(t)
		return f.report(newHoldRow(name, h), "topic %s is %s", name, describeHold(h))
	})
}

func parseHoldEnd(s string, notes io.Writer) (time.Time, error) {
	if after, ok := strings.CutPrefix(strings.TrimSpace(s), "+"); ok {
		end, err := topicchange.HoldEnd(after, time.Now())
		if err != nil {
			return time.Time{}, usageError("--until: %w", err)
		}
		return end, nil
	}
	if _, err := units.ParseDuration(s); err == nil {
		return time.Time{}, usageError("--until takes a time; for a duration from now, write +%s", printable(strings.TrimSpace(s)))
	}
	ms, err := parseTime("--until", s, notes)
	return time.UnixMilli(ms), err
}

// releaseHold fails if the topic stays on hold, so that a script does not go on as if it were free.
func releaseHold(ctx context.Context, c *client.Client, f *flags, name string) error {
	if err := c.Operator().ReleaseHold(ctx, name); err != nil {
		return err
	}
	t, err := describe(ctx, c, name)
	if err != nil {
		return err
	}
	switch h := client.HoldOf(t); {
	case h.Open:
		err = fmt.Errorf("topic %s is a mirror's copy, and stays on hold until the mirror sees that its source is not", name)
	case h.Active():
		err = fmt.Errorf("topic %s has no open hold now, but stays %s; a dated hold cannot be released", name, describeHold(h))
	default:
		return f.report(newHoldRow(name, h), "topic %s is %s", name, describeHold(h))
	}
	return &exitError{Code: exitConflict, Err: err}
}

func listHolds(ctx context.Context, c *client.Client, f *flags) error {
	topics, err := c.DescribeTopics(ctx)
	if err != nil {
		return err
	}
	trail, err := c.DescribeTopics(ctx, auditTopicName)
	if err != nil && wire.CodeOf(err) != wire.CodeDenied {
		return err
	}
	rows, text := []holdRow{}, newTable("TOPIC", "OPEN", "UNTIL")
	for _, t := range append(trail, topics...) {
		if h := client.HoldOf(t); h.Active() {
			row, until := newHoldRow(t.Name, h), "-"
			if row.Until != 0 {
				until = formatTime(row.Until)
			}
			rows = append(rows, row)
			text.row(row.Name, row.Open, until)
		}
	}
	return f.print(rows, text)
}

func describeHold(h client.Hold) string {
	switch until := formatTime(h.Until.UnixMilli()); {
	case !h.Active():
		return "not on hold"
	case h.Until.IsZero():
		return "on hold until its release"
	case h.Open:
		return "on hold until its release, and at least until " + until
	default:
		return "on hold until " + until
	}
}
