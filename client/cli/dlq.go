package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/internal/schema/recordjson"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// DLQ is the command `teralog dlq`.
func DLQ(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	return dispatch(ctx, "dlq", []subcommand{
		{"ls|list", "count the dead letters of each group", dlqList},
		{"peek", "print a group's dead letters", dlqPeek},
		{"redrive", "hand dead letters back to their group", dlqRedrive},
		{"discard", "delete dead letters", dlqDiscard},
	}, args, in, out, notes)
}

type deadLetterCount struct {
	Group      string `json:"group"`
	Topic      string `json:"topic"`
	Records    int64  `json:"records"`
	LastReason string `json:"last_reason"`
}

func dlqList(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags("Usage: teralog dlq ls [flags]\n\nCounts the waiting dead letters of each group that has run a handler.\n", out)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		return giveUpAfter(ctx, f.requestTimeout, c.LastError, func(ctx context.Context) error {
			queues, err := deadLetterQueues(ctx, c)
			if err != nil {
				return err
			}
			t := newTable("GROUP", "TOPIC", "RECORDS", "LAST-REASON")
			for _, q := range queues {
				for l, err := range c.DeadLetters(ctx, q.Group) {
					if err != nil {
						return err
					}
					q.Records, q.LastReason = q.Records+1, l.Reason
				}
				t.row(q.Group, q.Topic, q.Records, fmt.Sprintf("%.80s", cmp.Or(q.LastReason, "-")))
			}
			return f.print(queues, t)
		})
	})
}

// deadLetterQueues goes by topics, since dead letters outlive their group.
func deadLetterQueues(ctx context.Context, c *client.Client) ([]*deadLetterCount, error) {
	topics, err := c.ListTopics(ctx)
	if err != nil {
		return nil, err
	}
	groups, err := c.ListGroups(ctx)
	if incomplete(err) { // the topics of the missing groups name them too
		err = nil
	}
	names, queues := map[string]string{}, []*deadLetterCount{}
	for _, g := range groups {
		names[wire.DeadLetterTopic(g.Name)] = g.Name
	}
	for _, t := range topics {
		if _, suffix, _ := strings.Cut(t.Name, "."); wire.IsDeadLetterTopic(t.Name) && suffix != "" {
			queues = append(queues, &deadLetterCount{Group: cmp.Or(names[t.Name], suffix), Topic: t.Name})
		}
	}
	return queues, err
}

const dlqPeekHelp = `Usage: teralog dlq peek GROUP [flags]

Prints the group's dead letters and leaves them in place. Topic, partition, offset
and time are those of the original record.
` + filterHelp

func dlqPeek(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(dlqPeekHelp, out)
	f.notes.w = notes
	f.formats("text", "raw", "jsonl", "csv")
	selector := newRecordSelector(f, recordfilter.Letter)
	csv := newCSVFormat(f, recordfilter.Letter, "topic,partition,offset,time,key,value,reason")
	limit := f.Uint64("n", 0, "stop after this many")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		defer selector.close()
		heading, err := csv.open()
		if err := cmp.Or(err, selector.open(ctx, f)); err != nil {
			return err
		}
		format := recordFormat{f.format, fieldFormatterFor(out), &selector.decoder}
		w, left := bufio.NewWriter(&interruptibleWriter{ctx: ctx, w: out}), cmp.Or(*limit, math.MaxUint64)
		w.Write(heading) // Flush returns the error
		print := func(l *client.DeadLetter) error {
			record, text := recordOfLetter(l), w.AvailableBuffer()
			selected, err := selector.selects(record)
			switch {
			case !selected:
				return err
			case csv.writer != nil:
				text, err = csv.appendRow(text, selector, record)
			default:
				text = appendDeadLetter(text, l, format)
			}
			left--
			_, writeErr := w.Write(text)
			return cmp.Or(err, writeErr)
		}
		err = giveUpAfter(ctx, f.requestTimeout, c.LastError, func(ctx context.Context) error {
			for l, err := range c.DeadLetters(ctx, args[0]) {
				if err == nil {
					err = print(l)
				}
				if err != nil || left == 0 {
					return err
				}
			}
			return nil
		})
		return selector.result(cmp.Or(err, w.Flush()))
	})
}

func recordOfLetter(l *client.DeadLetter) *recordfilter.Record {
	r := recordOf(l.Delivery)
	r.Reason = l.Reason
	return r
}

func appendDeadLetter(dst []byte, l *client.DeadLetter, format recordFormat) []byte {
	m := client.Message{Topic: l.Topic, Partition: l.Partition, AppendTime: l.StoredAt, LeaderEpoch: wire.NoEpoch,
		Record: wire.Record{Offset: l.Offset, Time: l.Time, Key: l.Key, Value: l.Value, Headers: l.Headers}}
	switch format.name {
	case "raw":
		return format.appendRecord(dst, &m)
	case "text":
		dst = format.appendRecord(append(dst, l.Topic+"/"...), &m)
		return fmt.Appendf(dst[:len(dst)-len("\n")], "\tattempts=%d redrives=%d reason=%s\n", l.Attempt, l.Redrives, printable(l.Reason))
	}
	dst = format.appendRecord(dst, &m)
	dst = fmt.Appendf(dst[:len(dst)-len("}\n")], `,"attempts":%d,"redrives":%d,"reason":`, l.Attempt, l.Redrives)
	return append(recordjson.AppendBytes(dst, []byte(l.Reason)), "}\n"...)
}

const dlqRedriveHelp = `Usage: teralog dlq redrive GROUP [flags]

Hands dead letters back to the group's handlers (consume --exec or Client.Handle).
No other group sees them. After an interrupt, run it again to continue. A letter
that fails again becomes a dead letter again, and is not redriven twice in one run.
` + filterHelp + `
  teralog dlq redrive billing --filter reason~timeout --rate 100/s --yes
`

func dlqRedrive(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(dlqRedriveHelp, out)
	var o client.RedriveOptions
	f.Func("rate", "the most letters per time, such as 100, 100/s or 30/m", func(s string) (err error) {
		o.Rate, err = parseLetterRate(s)
		return err
	})
	f.IntVar(&o.MaxRedrives, "max-redrives", 3, "skip letters that were already redriven this often")
	return moveDeadLetters(ctx, f, args, in, notes, &o, "redrive", "redriven")
}

func dlqDiscard(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags("Usage: teralog dlq discard GROUP [flags]\n\nDeletes dead letters for good.\n"+filterHelp, out)
	return moveDeadLetters(ctx, f, args, in, notes, &client.RedriveOptions{Discard: true}, "discard", "discarded")
}

func moveDeadLetters(ctx context.Context, f *flags, args []string, in io.Reader, notes io.Writer, o *client.RedriveOptions, verb, done string) error {
	selector := newRecordSelector(f, recordfilter.Letter)
	f.notes.w = notes
	f.BoolVar(&o.DryRun, "dry-run", false, "count the letters and change nothing")
	yes := f.Bool("yes", false, "do not ask for confirmation")
	f.Alias("yes", "y")
	var purge purgeFlags
	if o.Discard {
		purge.register(f)
	}
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		defer selector.close()
		if err := cmp.Or(purge.check(), selector.open(ctx, f)); err != nil {
			return err
		}
		if !o.Discard && o.MaxRedrives < 1 {
			return usageError("--max-redrives must be at least 1")
		}
		before, end := wire.Offset(math.MaxInt64), wire.Offset(0) // end follows the letters that the filter has seen
		run := func(o client.RedriveOptions) (r client.RedriveResult, err error) {
			ctx, stop := context.WithCancel(ctx)
			defer stop()
			var unavailable error
			o.Filter = func(l *client.DeadLetter) bool {
				if l.Position >= before || unavailable != nil {
					return false
				}
				end = max(end, l.Position+1)
				selected, err := selector.SelectsAt(l.Position, recordOfLetter(l))
				if unavailable = registryError(err); unavailable != nil {
					stop()
				}
				return selected
			}
			err = giveUpAfter(ctx, f.requestTimeout, c.LastError, func(ctx context.Context) (err error) {
				r, err = c.Redrive(ctx, args[0], o)
				return err
			})
			return r, cmp.Or(unavailable, err)
		}
		if !*yes && !o.DryRun {
			preview := *o
			preview.DryRun = true
			r, err := run(preview)
			if err != nil {
				return err
			}
			action := fmt.Sprintf("%s %d dead letters of group %s, and leave %d", verb, r.Moved, printable(args[0]), r.Held+r.Unmatched)
			if err := confirm(ctx, in, notes, false, action, args[0]); err != nil {
				return err
			}
			before = end // letters that arrive meanwhile were not confirmed
		}
		r, err := run(*o)
		if err != nil {
			if r.Moved > 0 {
				fmt.Fprintf(notes, "%d %s so far; run the command again to continue\n", r.Moved, done)
			}
			return err
		}
		if !o.DryRun {
			// A group that never ran a handler has no such topic.
			if err := purge.run(ctx, c, notes, wire.DeadLetterTopic(args[0]), 0); err != nil && wire.CodeOf(err) != wire.CodeUnknownTopic {
				return err
			}
		}
		text := fmt.Sprintf("%d %s, %d left", r.Moved, done, r.Held+r.Unmatched)
		if o.DryRun {
			text = fmt.Sprintf("dry run: %d would be %s, %d left", r.Moved, done, r.Held+r.Unmatched)
		}
		if r.Held > 0 {
			text += fmt.Sprintf("; %d held back at --max-redrives %d, for lack of an origin, or because their topic is gone", r.Held, o.MaxRedrives)
		}
		return selector.result(f.report(map[string]any{"group": args[0], "dry_run": o.DryRun, done: r.Moved, "held": r.Held, "unmatched": r.Unmatched}, "%s", text))
	})
}

func parseLetterRate(s string) (perSecond float64, err error) {
	count, unit, _ := strings.Cut(s, "/")
	n, err := strconv.ParseFloat(strings.TrimSpace(count), 64)
	per := time.Second
	if err == nil && unit != "" {
		per, err = units.ParseDuration("1 " + strings.TrimSpace(unit))
	}
	if err != nil || !(n > 0) {
		return 0, fmt.Errorf("%q is not a positive rate; write it like 100, 100/s or 30/m", s)
	}
	return n / per.Seconds(), nil
}
