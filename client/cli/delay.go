package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/text/textfile"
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
	KeyHex     string `json:"key_hex,omitempty"` // if it is not text
	ValueBytes uint32 `json:"value_bytes"`
	Staged     bool   `json:"uncommitted,omitempty"` // only with --key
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
	f := newFlags("Usage: teralog delay ls [TOPIC] [flags]\n\nLists pending delayed records, the first due first. Keys are truncated to 128 bytes.\n"+filterHelp, out)
	f.notes.w = notes
	selector := newRecordSelector(f, recordfilter.Delayed)
	limit := f.Int("n", 1000, "list at most this many records, up to 10000")
	summary := f.Bool("summary", false, "count by partition instead, and show why delivery is blocked")
	var keys list
	f.Var(&keys, "key", "list only the records with this key, in all partitions of TOPIC")
	f.keyHexFlag("key")
	f.Alias("n", "limit")
	f.Alias("key", "k")
	return f.run(ctx, args, 0, 1, func(c *client.Client, args []string) error {
		defer selector.close()
		if err := selector.open(ctx, f); err != nil {
			return err
		}
		switch {
		case len(keys)+len(selector.Filter) > 0 && (len(args) == 0 || *summary):
			return usageError("--key and --filter require a topic and exclude --summary")
		case len(keys) > 1:
			return usageError("--key is given %d times; list one key at a time", len(keys))
		case len(selector.Filter) > 0 || len(keys) == 1 && selector.Decoder != nil:
			for _, key := range keys {
				selector.Filter = append(selector.Filter, f.keyCondition(key))
			}
			return listDelaysByFilter(ctx, f, c, args[0], selector, *limit)
		case len(keys) == 1:
			return listDelaysByKey(ctx, f, c, args[0], keys[0], *limit)
		case *summary:
			*limit = 0
		}
		pending, missing := c.ListDelays(ctx, cmp.Or(args...), *limit)
		if missing != nil && !incomplete(missing) {
			return missing
		}
		if len(args) > 0 && len(pending.Targets) == 0 {
			if advice := refuseDelayTopic(ctx, c, args[0]); advice != nil {
				fmt.Fprintln(notes, advice)
			}
		}
		names, err := listTopicsByID(ctx, c)
		if err != nil {
			return err
		}
		if *summary {
			return cmp.Or(f.print(formatDelayTargets(pending.Targets, names)), missing)
		}
		all := []delayJSON{}
		for _, r := range pending.Records {
			all = append(all, delayJSON{r.ID.String(), names.name(r.ID.Target.Topic), r.ID.Target.Partition, r.ID.Due,
				string(r.Key), hexOfBinary(string(r.Key)), r.ValueBytes, false})
		}
		var total int64
		for _, target := range pending.Targets {
			total += target.Pending
		}
		if total > int64(len(all)) {
			defer fmt.Fprintf(notes, "listed %d of %d pending records; see -n and --summary\n", len(all), total)
		}
		return cmp.Or(f.print(all, formatDelays(all)), missing)
	})
}

func formatDelays(all []delayJSON) *table {
	t := newTable("ID", "TOPIC", "PARTITION", "DELIVER-AT", "BYTES", "KEY")
	for _, j := range all {
		t.row(j.ID, j.Topic, j.Partition, formatTime(j.DeliverAt), j.ValueBytes, cmp.Or(j.Key, "-"))
	}
	return t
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

const delayCancelUsage = `Usage: teralog delay cancel [ID...] [flags]

Cancels delayed records by the ids that produce and delay ls print. It fails for
a record whose delivery has begun.

With --topic and --key it instead cancels all pending records of that key, and
prints their number. Finding none is no error. --key '' is the empty key.
With --topic and --filter it cancels those that match, once you have confirmed.
` + filterHelp + `
  teralog delay cancel --topic timeouts --key order-7
  teralog delay cancel --topic timeouts --filter value.customer=c-1042 --yes
`

func delayCancel(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(delayCancelUsage, out)
	f.notes.w = notes
	byFilter := filterCancel{selector: newRecordSelector(f, recordfilter.Delayed)}
	f.BoolVar(&byFilter.dryRun, "dry-run", false, "count the records of --filter and change nothing")
	f.BoolVar(&byFilter.yes, "yes", false, "do not ask for confirmation")
	f.Alias("yes", "y")
	topic := f.String("topic", "", "the topic to which the records of --key or --filter would be delivered")
	var keys list
	f.Var(&keys, "key", "cancel the records with this key; may be repeated")
	f.keyHexFlag("key")
	f.Alias("topic", "t")
	f.Alias("key", "k")
	return f.run(ctx, args, 0, wire.MaxListedDelays, func(c *client.Client, args []string) (err error) {
		selector := byFilter.selector
		defer selector.close()
		if err := selector.open(ctx, f); err != nil {
			return err
		}
		filtered := len(selector.Filter) > 0
		switch {
		case len(args) > 0 && (f.IsSet("topic") || len(keys) > 0 || filtered):
			return usageError("ids exclude --filter, --topic and --key; to cancel by key, use only --topic TOPIC --key KEY")
		case len(args) == 0 && (*topic == "" || len(keys) == 0 && !filtered):
			return usageError("give the ids of the records, or both --topic and --key or --filter")
		case filtered && len(keys) > 0:
			return usageError("--filter excludes --key; use --filter key=KEY")
		case filtered:
			return byFilter.run(ctx, f, c, *topic, in)
		case byFilter.dryRun:
			return usageError("--dry-run needs --filter")
		case len(args) == 0:
			return cancelDelaysByKey(ctx, f, c, *topic, keys, selector)
		}
		ids := make([]client.DelayID, len(args))
		for i, arg := range args {
			if ids[i], err = wire.ParseDelayID(textfile.Unquote(strings.TrimSpace(arg))); err != nil {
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
