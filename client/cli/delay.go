package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// Delay is the command `teralog delay`.
func Delay(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "delay", []subcommand{
		{"ls|list", "list delayed records that are not delivered yet", delayList},
		{"cancel", "cancel delayed records", delayCancel},
	}, args, in, out, notes)
}

type delayJSON struct {
	ID         string `json:"id"`
	Topic      string `json:"topic"`
	Partition  int32  `json:"partition"`
	DeliverAt  int64  `json:"deliver_at"`
	Key        string `json:"key"`
	ValueBytes uint32 `json:"value_bytes"`
}

type delayTargetJSON struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Pending   int64  `json:"pending"`
	Staged    int64  `json:"uncommitted"`
	NextDue   int64  `json:"next_deliver_at,omitempty"`
	Blocked   string `json:"blocked,omitempty"`
}

func delayList(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags("Usage: teralog delay ls [TOPIC] [flags]\n\nLists pending delayed records, the first due first. Keys are cut to 128 bytes.\n", out)
	limit := f.Int("n", 1000, "list at most this many records, up to 10000")
	summary := f.Bool("summary", false, "count by partition instead, and show why delivery is blocked")
	f.alias("n", "limit")
	return f.run(ctx, args, 0, 1, func(c *client.Client, args []string) error {
		if *summary {
			*limit = 0
		}
		pending, missing := c.ListDelays(ctx, cmp.Or(args...), *limit)
		if missing != nil && !incomplete(missing) {
			return missing
		}
		names, err := listTopicsByID(ctx, c)
		if err != nil {
			return err
		}
		if *summary {
			return cmp.Or(f.print(formatDelayTargets(pending.Targets, names)), missing)
		}
		all, t := []delayJSON{}, newTable("ID", "TOPIC", "PARTITION", "DELIVER-AT", "BYTES", "KEY")
		for _, r := range pending.Records {
			j := delayJSON{r.ID.String(), names.name(r.ID.Target.Topic), r.ID.Target.Partition, r.ID.Due, string(r.Key), r.ValueBytes}
			all = append(all, j)
			t.row(j.ID, j.Topic, j.Partition, formatTime(j.DeliverAt), j.ValueBytes, cmp.Or(j.Key, "-"))
		}
		var total int64
		for _, target := range pending.Targets {
			total += target.Pending
		}
		if total > int64(len(all)) {
			defer fmt.Fprintf(notes, "listed %d of %d pending records; see -n and --summary\n", len(all), total)
		}
		return cmp.Or(f.print(all, t), missing)
	})
}

func formatDelayTargets(targets []wire.DelayTarget, names topicsByID) ([]delayTargetJSON, *table) {
	all, t := []delayTargetJSON{}, newTable("TOPIC", "PARTITION", "PENDING", "UNCOMMITTED", "NEXT", "BLOCKED")
	for _, d := range targets {
		j, next := delayTargetJSON{names.name(d.ID.Topic), d.ID.Partition, d.Pending, d.Staged, d.NextDue, d.Blocked}, "-"
		if d.Pending > 0 {
			next = formatTime(d.NextDue)
		}
		all = append(all, j)
		t.row(j.Topic, j.Partition, j.Pending, j.Staged, next, cmp.Or(j.Blocked, "-"))
	}
	return all, t
}

func delayCancel(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog delay cancel ID... [flags]\n\nCancels delayed records by the ids that produce and delay ls print. It fails for\na record whose delivery has begun.\n", out)
	return f.run(ctx, args, 1, wire.MaxListedDelays, func(c *client.Client, args []string) (err error) {
		ids := make([]client.DelayID, len(args))
		for i, arg := range args {
			if ids[i], err = wire.ParseDelayID(wire.Unquote(strings.TrimSpace(arg))); err != nil {
				return usageError("%w", err)
			}
		}
		var missing []error
		for _, id := range ids {
			err := c.CancelDelay(ctx, id)
			if err == nil {
				err = f.report(map[string]any{"id": id.String(), "cancelled": true}, "cancelled %s", id)
			}
			if errors.Is(err, wire.CodeUnknownDelay) {
				missing = append(missing, err)
			} else if err != nil {
				return err
			}
		}
		return errors.Join(missing...)
	})
}
