package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/seek"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// A trimRow is the trim of one partition.
type trimRow struct {
	Partition int32       `json:"partition"`
	OldStart  wire.Offset `json:"old_start"`
	Start     wire.Offset `json:"start"`
}

func topicTrim(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic trim NAME --before OFFSET|TIME|end [flags]

Deletes the oldest records on every replica. A time is that of the append.

  teralog topic trim orders -p 3 --before 1000 --yes
  teralog topic trim orders --before 2026-01-01 --dry-run
  teralog topic trim orders --before end --purge --wait --yes
`, out)
	before := f.String("before", "", "the first offset to keep, a time such as 2026-01-01 or -7d, or end")
	partition := f.Int("p", 0, "trim only this partition (default: all)")
	yes := f.Bool("yes", false, "do not ask for confirmation")
	dry := f.Bool("dry-run", false, "only show what would be deleted")
	var purge purgeFlags
	purge.register(f)
	f.Alias("before", "offset", "to")
	f.Alias("p", "partition")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		at, err := parseTrimPoint(strings.TrimSpace(*before), notes)
		if err = cmp.Or(err, purge.check()); err != nil {
			return err
		}
		t, err := describe(ctx, c, args[0])
		if err != nil {
			return err
		}
		if h := client.HoldOf(t); h.Active() && *dry {
			return usageError("topic %s is %s, so it cannot be trimmed", t.Name, describeHold(h))
		}
		if f.IsSet("p") {
			if *partition < 0 || *partition >= len(t.Partitions) {
				return noSuchPartition(t.Name, len(t.Partitions), *partition)
			}
			t.Partitions = t.Partitions[*partition:][:1]
		}
		rows, records, err := planTrim(ctx, c, t, at)
		if err != nil {
			return err
		}
		if err := confirm(ctx, in, notes, *yes || *dry, fmt.Sprintf("delete %d records of topic %s", records, t.Name), t.Name, trimTable(rows)); err != nil {
			return err
		}
		if !*dry {
			if err := applyTrim(ctx, c, t.Name, rows); err != nil {
				return err
			}
		}
		var partitions []int32
		for _, r := range rows {
			partitions = append(partitions, r.Partition)
		}
		if !*dry {
			if err := purge.run(ctx, c, notes, t.Name, partitions...); err != nil {
				return err
			}
		}
		return f.print(map[string]any{"name": t.Name, "partitions": rows, "records": records, "result": tense(*dry, "dry_run", "trimmed")},
			trimTable(rows), newTable(fmt.Sprintf("%s %d records", tense(*dry, "would delete", "deleted"), records)))
	})
}

func trimTable(rows []trimRow) *table {
	t := newTable("PARTITION", "OLD START", "NEW START")
	for _, r := range rows {
		t.row(r.Partition, r.OldStart, r.Start)
	}
	return t
}

func parseTrimPoint(s string, notes io.Writer) (client.Position, error) {
	switch n, err := strconv.ParseInt(s, 10, 64); {
	case s == "" || err == nil && n < 0:
		return client.Position{}, usageError("give --before with the first offset to keep, a time, or end")
	case err == nil:
		return client.At(wire.Offset(n)), nil
	case s == "end":
		return client.End(), nil
	}
	ms, err := parseTime("--before", strings.TrimPrefix(s, "@"), notes)
	return client.AtTime(client.AppendTime, ms), cmp.Or(err, seek.CheckPast(ms, time.Now()))
}

// planTrim checks every partition before any is trimmed.
func planTrim(ctx context.Context, c *client.Client, t wire.TopicDescription, at client.Position) (rows []trimRow, records wire.Offset, err error) {
	for _, p := range t.Partitions {
		if p.Committed < 0 {
			return nil, 0, wire.Errorf(p.Code, "%s/%d is not available; nothing was trimmed", t.Name, p.Partition)
		}
	}
	rows = make([]trimRow, len(t.Partitions))
	err = task.Limited(len(rows), maxLookups, func(i int) error {
		p := &t.Partitions[i]
		found, err := c.Offset(ctx, t.Name, p.Partition, at)
		switch {
		case err != nil:
			return err
		case found.Offset < 0: // every record is older
			found.Offset = p.Committed
		case found.Offset > p.Committed && at == client.At(found.Offset):
			return wire.Errorf(wire.CodeOutOfRange, "%s/%d ends at offset %d, before %d; nothing was trimmed%s",
				t.Name, p.Partition, p.Committed, found.Offset, seek.TimeHint(int64(found.Offset)))
		}
		rows[i] = trimRow{p.Partition, p.Start, max(found.Offset, p.Start)}
		return nil
	})
	for _, r := range rows {
		records += r.Start - r.OldStart
	}
	return rows, records, err
}

// applyTrim trims the partitions, and sets each row's Start to the result.
func applyTrim(ctx context.Context, c *client.Client, topic string, rows []trimRow) error {
	var done atomic.Int64
	err := task.Limited(len(rows), maxChanges, func(i int) (err error) {
		r := &rows[i]
		if r.Start > r.OldStart {
			r.Start, err = c.Trim(ctx, topic, r.Partition, r.Start)
		}
		if err == nil {
			done.Add(1)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("after %d of %d partitions: %w", done.Load(), len(rows), err)
	}
	return nil
}
