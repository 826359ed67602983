package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const eventsPoll = 250 * time.Millisecond

// Events is the command `teralog events`.
func Events(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog events [flags]

Prints the recent events of all live brokers: starts, leader and ISR changes,
limits reached, damage found. -o json prints one object per line.

  teralog events --follow --kind leader_changed,broker_fenced
`, out)
	f.formats("text", "jsonl")
	follow := f.Bool("follow", false, "keep printing new events until interrupted")
	f.Alias("follow", "f")
	var kinds []string
	f.Func("kind", "only these kinds, separated by commas", func(s string) error {
		kinds = append(kinds, strings.Fields(strings.ReplaceAll(s, ",", " "))...)
		return nil
	})
	var since time.Time
	f.pastTimeFlag(&since, "since", "first time, such as 10m or now", notes)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		feed := eventFeed{c: c, after: map[wire.NodeID]uint64{}, notes: notes}
		for {
			events, err := feed.next(ctx)
			for _, e := range events {
				if err == nil && !excludes(kinds, e.Kind) && !e.Time.Before(since) {
					err = f.printEvent(e)
				}
			}
			if !*follow || err != nil && !errors.Is(err, context.DeadlineExceeded) {
				return err
			}
			if !task.Sleep(ctx, eventsPoll) {
				return ctx.Err()
			}
		}
	})
}

type eventFeed struct {
	c      *client.Client
	after  map[wire.NodeID]uint64
	silent []wire.NodeID
	notes  io.Writer
}

// maxEventPages covers all that a broker keeps, and ends a round under a steady stream.
const maxEventPages = 16

// next returns the new events in order of time.
func (f *eventFeed) next(ctx context.Context) (all []client.Event, _ error) {
	for range maxEventPages {
		events, silent, err := f.c.Events(ctx, f.after)
		if err != nil && len(all) == 0 {
			return nil, err
		}
		if len(silent) > 0 && !slices.Equal(silent, f.silent) {
			fmt.Fprintf(f.notes, "no response from node %s\n", formatNodes(silent...))
		}
		if f.silent, all = silent, append(all, events...); len(events) == 0 {
			break
		}
	}
	slices.SortStableFunc(all, func(a, b client.Event) int { return a.Time.Compare(b.Time) })
	return all, nil
}

func (f *flags) printEvent(e client.Event) error {
	if f.json() {
		return json.NewEncoder(f.out).Encode(e)
	}
	line := fmt.Sprintf("%s  node %d  %s", formatTime(e.Time.UnixMilli()), e.Node, e.Kind)
	for _, name := range slices.Sorted(maps.Keys(e.Fields)) {
		line += fmt.Sprintf(" %s=%s", name, e.Fields[name])
	}
	_, err := fmt.Fprintln(f.out, printable(line))
	return err
}
