package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

const (
	// From more matches than these, an erasure needs --count.
	maxUncountedErasure = 10_000
	erasureExamples     = 5
)

const erasureFilterHelp = `
--filter takes FIELD=TEXT, and may be repeated; a record must match all. FIELD is
key, key-hex, value, header.NAME, or key.PATH or value.PATH for a member of JSON.
The search includes aborted records, retries, dead letters and delayed records.
`

const erasureCreateHelp = `Usage: teralog erasure create TOPIC... --filter FIELD=TEXT [flags]

Removes the records that match for good, with their copies, and prints a receipt.
Offsets, groups and all other records stay. The brokers learn only positions.
` + erasureFilterHelp + `
  teralog erasure create orders customers --filter value.customer=c-1042 --dry-run
  teralog erasure create orders customers --filter value.customer=c-1042 --wait --yes
`

// A personSearch is the search of `erasure create` and `erasure export`.
type personSearch struct {
	f        *flags
	selector *recordSelector
	record   recordfilter.Record // the one that selector has seen last
}

func newPersonSearch(usage string, out, notes io.Writer) *personSearch {
	f := newFlags(usage, out)
	f.notes.w = notes
	return &personSearch{f: f, selector: newRecordSelector(f, recordfilter.Delayed)}
}

// plan searches, and calls found for each match.
func (s *personSearch) plan(ctx context.Context, c *client.Client, topics []string, found func(*client.FoundRecord) error) (plan *client.ErasurePlan, err error) {
	if err := s.selector.CheckIdentifies(); err != nil {
		return nil, usageError("--filter: %w", err)
	}
	if err := s.selector.open(ctx, s.f); err != nil {
		return nil, err
	}
	q := client.ErasureQuery{Topics: topics}
	q.Lookups = func(topic string) ([]wire.Filter, error) {
		filters, err := s.selector.Delegated(s.selector.Decoder, topic)
		if err != nil {
			return nil, keysUnknown(err)
		}
		return filters, nil
	}
	q.Match = func(r *client.FoundRecord) (bool, error) {
		s.record = recordfilter.Record{Record: r.Record, Topic: r.Topic, Partition: r.Partition}
		selected, err := s.selector.selects(&s.record)
		if selected {
			err = found(r)
		}
		return selected, err
	}
	err = giveUpAfter(ctx, s.f.requestTimeout, c.LastError, func(ctx context.Context) (err error) {
		plan, err = c.Operator().PlanErasure(ctx, q)
		return err
	})
	if err == nil && plan.Total() == 0 && s.selector.Padded() { // an empty result would pass for a proof
		return nil, usageError("--filter: nothing matches, and a text begins or ends with a space or a line break; remove that")
	}
	return plan, err
}

// placeOf says where a match is.
func placeOf(r *client.FoundRecord) string {
	if r.Delay != nil {
		return fmt.Sprintf("%s/%d, due at %s", r.In.Topic, r.In.Partition, formatTime(r.Delay.Due))
	}
	return fmt.Sprintf("%s/%d@%d", r.In.Topic, r.In.Partition, r.Stored.Offset)
}

func erasureCreate(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	s := newPersonSearch(erasureCreateHelp, out, notes)
	f := s.f
	var o client.ErasureOptions
	f.StringVar(&o.Reference, "reference", "", "a text for the receipt and the audit trail, such as a ticket's number")
	f.BoolVar(&o.Urgent, "wait", false, "rewrite at once, and wait until nothing is unconfirmed")
	dryRun := f.Bool("dry-run", false, "show the counts and some examples, and change nothing")
	count := f.Int64("count", 0, "the number of matches that you expect; required above 10,000")
	yes := f.Bool("yes", false, "do not ask for confirmation")
	f.Alias("yes", "y")
	return f.run(ctx, args, 1, math.MaxInt, func(c *client.Client, topics []string) error {
		defer s.selector.close()
		if o.Reference = strings.TrimSpace(o.Reference); s.selector.Reveals(o.Reference) {
			return usageError("--reference contains the text of a filter, and would keep what you erase; use a ticket's number")
		}
		examples, shown := newTable("EXAMPLE", "KEY", "VALUE"), 0
		plan, err := s.plan(ctx, c, topics, func(r *client.FoundRecord) error {
			if shown++; shown <= erasureExamples {
				d := &s.selector.decoder
				examples.row(placeOf(r), fmt.Sprintf("%.60s", d.shown(keyOf(&r.Message), r.Key)), fmt.Sprintf("%.120s", d.shown(valueOf(&r.Message), r.Value)))
			}
			return nil
		})
		if err != nil {
			return err
		}
		counts, total := newTable("TOPIC", "MATCHES"), plan.Total()
		for _, topic := range slices.Sorted(maps.Keys(plan.Found)) {
			counts.row(topic, plan.Found[topic])
		}
		if unreadable := s.selector.Undecided.Err(); unreadable != nil {
			fmt.Fprintf(notes, "warning: %s; they stay\n", printable(unreadable.Error()))
		}
		switch {
		case *dryRun:
			return s.selector.result(f.print(map[string]any{"dry_run": true, "matches": total, "topics": plan.Found}, counts, examples))
		case f.IsSet("count") && *count != total:
			return usageError("--count is %d, but %d records match; nothing was erased", *count, total)
		case !f.IsSet("count") && total > maxUncountedErasure:
			return usageError("%d records match; if you mean so many, add --count %[1]d", total)
		}
		if err := confirm(ctx, in, notes, *yes, fmt.Sprintf("erase %d records and copies", total), topics[0], counts, examples); err != nil {
			return err
		}
		o.Unreadable = s.selector.Undecided.Records
		id, err := plan.Erase(ctx, o)
		if err != nil {
			if id != "" {
				fmt.Fprintf(notes, "erasure %s is incomplete; run the command again\n", id)
			}
			return err
		}
		return s.selector.result(printReceipt(ctx, f, c, id, o.Urgent))
	})
}

const erasureExportHelp = `Usage: teralog erasure export TOPIC... --filter FIELD=TEXT [flags]

Prints what erasure create would remove. A retry or dead letter has the position
of its original, a delayed record the offset -1, and "in" says where each is.
` + erasureFilterHelp

func erasureExport(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	s := newPersonSearch(erasureExportHelp, out, notes)
	s.f.formats("jsonl", "csv")
	csv := newCSVFormat(s.f, recordfilter.Stored, "topic,partition,offset,time,key,value")
	return s.f.run(ctx, args, 1, math.MaxInt, func(c *client.Client, topics []string) error {
		defer s.selector.close()
		heading, err := csv.open()
		if err != nil {
			return err
		}
		w, format := bufio.NewWriter(&interruptibleWriter{ctx: ctx, w: out}), recordFormat{name: "jsonl", decoder: &s.selector.decoder}
		w.Write(heading) // Flush returns the error
		_, err = s.plan(ctx, c, topics, func(r *client.FoundRecord) (err error) {
			text, m := w.AvailableBuffer(), r.Message
			if m.AppendTime = r.Stored.AppendTime; csv.writer != nil {
				text, err = csv.appendRow(text, s.selector, &s.record)
			} else {
				text = format.appendRecord(text, &m)
				text = fmt.Appendf(text[:len(text)-len("}\n")], ",\"in\":%q}\n", placeOf(r))
			}
			_, writeErr := w.Write(text)
			return cmp.Or(err, writeErr)
		})
		return s.selector.result(cmp.Or(err, w.Flush()))
	})
}
