package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/seek"
)

const groupSeekHelp = `Usage: teralog group seek GROUP --to POSITION [flags]

Moves the offsets of a group whose members are stopped, all at once. POSITION is:
  start, end       the oldest record; only new records
  N, +N, -N        offset N; N records after the start; the newest N
  @TIME, -15m      the first record at or after a time
It refuses an offset beyond a partition's end, and a future time that no record has.
An offset that has been deleted becomes the start. +N and -N count committed records.
A queue then gets every record from that position on, as a first delivery.

  teralog group seek billing --to -15m --dry-run
  teralog group seek billing --to 4711 --topic orders -p 3 --yes
`

func seekEffect(r seek.Move) string {
	effect := "none"
	switch {
	case r.From < 0:
		effect = "sets the start"
	case r.To < r.From:
		effect = fmt.Sprintf("repeats %d", r.From-r.To)
	case r.To > r.From:
		effect = fmt.Sprintf("skips %d", r.To-r.From)
	}
	if r.Clamped {
		effect += " (the position is outside the partition)"
	}
	return effect
}

func groupSeek(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(groupSeekHelp, out)
	var s selection
	var topics list
	to := f.String("to", "", "the new position; see above")
	clock := f.String("clock", "event", "timestamp that times refer to: event or append")
	f.Var(&topics, "topic", "only these topics, which may be new to the group; may be repeated")
	f.Var(&s.partitions, "p", "only these partitions, separated by commas; may be repeated")
	dryRun := f.Bool("dry-run", false, "show the new offsets and change nothing")
	yes := f.Bool("yes", false, "do not ask for confirmation")
	f.Alias("topic", "topics", "t")
	f.Alias("p", "partition", "partitions")
	f.Alias("yes", "y")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) (err error) {
		if s.window.From, err = seek.ParseTarget(*to, time.Now()); err != nil {
			return usageError("--to %q: give one position, such as start, end, 42, -10, 2026-01-01 or -15m", *to)
		}
		explainWindow(notes, s.window, "--to", *to)
		if s.clock, err = parseClock(*clock); err != nil {
			return err
		}
		group := args[0]
		rows, err := s.planSeek(ctx, c, group, topics)
		if err != nil {
			return err
		}
		if d, err := c.DescribeGroup(ctx, group); err == nil && isShareGroup(d) { // the group may not exist yet
			fmt.Fprintln(notes, seek.ShareWarning)
		}
		t := newTable("TOPIC", "PARTITION", "FROM", "TO", "EFFECT")
		for _, r := range rows {
			t.row(r.Topic, r.Partition, formatOffset(r.From), r.To, seekEffect(r))
		}
		repeats, skips := seek.Totals(rows)
		action := fmt.Sprintf("move %d offsets of group %s, to repeat %d records and skip %d", len(rows), printable(group), repeats, skips)
		if *dryRun {
			fmt.Fprintln(notes, "dry run: nothing was changed")
		} else if err := confirm(ctx, in, notes, *yes, action, group, t); err != nil {
			return err
		} else if err := seek.Apply(ctx, c, group, rows); err != nil {
			return err
		}
		return f.print(map[string]any{"name": group, "dry_run": *dryRun, "partitions": rows}, t)
	})
}

func (s *selection) planSeek(ctx context.Context, c *client.Client, group string, topics []string) ([]seek.Move, error) {
	if len(topics) == 0 {
		d, err := c.DescribeGroup(ctx, group)
		if err != nil {
			return nil, err
		}
		if topics = seek.GroupTopics(d, false); len(topics) == 0 {
			return nil, usageError("group %s has no offsets; name a topic with --topic", printable(group))
		}
	}
	var targets []seek.Target
	for _, topic := range slices.Compact(slices.Sorted(strings.SplitSeq(strings.Join(topics, ","), ","))) {
		partitions, err := choose(ctx, c, topic, s.partitions)
		if err != nil {
			return nil, err
		}
		slices.Sort(partitions)
		for _, p := range slices.Compact(partitions) {
			targets = append(targets, seek.Target{Topic: topic, Partition: p, Place: s.window.From})
		}
	}
	return seek.Plan(ctx, c, group, targets, s.clock, time.Now())
}
