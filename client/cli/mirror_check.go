package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// planMirror is `mirror create --dry-run`.
func planMirror(ctx context.Context, f *flags, c *client.Client, spec wire.MirrorSpec, readAll bool) error {
	plan, err := c.Operator().Mirrors().Plan(ctx, spec)
	if err == nil {
		err = c.Operator().Mirrors().Scan(ctx, spec, &plan, readAll)
	}
	if err != nil {
		return err
	}
	tables := []*table{plannedTopics(plan)}
	column := func(title string, rows []string) {
		if t := newTable(title); len(rows) > 0 {
			for _, row := range rows {
				t.row(row)
			}
			tables = append(tables, t)
		}
	}
	var differences, blockers []string
	for _, n := range plan.Notes {
		if n.Blocks {
			blockers = append(blockers, n.Subject+": "+n.Text)
		} else {
			differences = append(differences, n.Subject+": "+n.Text)
		}
	}
	column("GROUPS", plan.Groups)
	column("ACLS", plan.ACLs)
	column("DIFFERENCES", differences)
	column("CANNOT BE MIRRORED", blockers)
	if err := f.print(plan, tables...); err != nil || len(blockers) == 0 {
		return err
	}
	return &exitError{Code: exitConflict, Err: errors.New("not everything can be mirrored")}
}

// planPromotion is `mirror promote --dry-run`.
func planPromotion(ctx context.Context, f *flags, c *client.Client, name string, patterns []string, force bool) error {
	mirrors := c.Operator().Mirrors()
	var blockers []string
	losses, warnings, err := mirrors.CheckForcedPromotion(ctx, name)
	if !force && err == nil {
		blockers, err = mirrors.CheckPromotion(ctx, name, patterns)
	}
	if err != nil {
		return err
	}
	report := map[string]any{"name": name}
	var tables []*table
	add := func(key, heading string, texts []string) {
		report[key] = append([]string{}, texts...)
		t := newTable(heading)
		for _, text := range texts {
			t.row(text)
		}
		if len(texts) > 0 {
			tables = append(tables, t)
		}
	}
	if add("blockers", "BLOCKS THE PROMOTION", blockers); len(blockers) == 0 {
		tables = append(tables, newTable("dry run: nothing blocks the promotion of mirror "+name))
	}
	add("losses", "LOST WITH --force", losses)
	add("warnings", "WOULD NOT WORK", warnings)
	if err := f.print(report, tables...); err != nil || len(blockers) == 0 {
		return err
	}
	return &exitError{Code: exitConflict, Err: errors.New("the mirror cannot be promoted now")}
}

func plannedTopics(plan client.MirrorPlan) *table {
	t := newTable("TOPIC", "PARTITIONS", "OFFSETS", "SIZE")
	var partitions int
	var offsets, bytes int64
	for _, topic := range plan.Topics {
		t.row(topic.Name, topic.Partitions, topic.Offsets, roughSize(topic.Bytes))
		partitions, offsets = partitions+topic.Partitions, offsets+topic.Offsets
		bytes = addFigures(bytes, topic.Bytes)
	}
	t.row("(total)", partitions, offsets, roughSize(bytes))
	return t
}

func mirrorVerify(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog mirror verify NAME [--topics PATTERN] [flags]

Reads every committed record from the source and from the copy, and compares their
offsets, times, keys, values and headers. It waits for a copy that is catching up.
After a promotion it also finds records that the source has taken since.
It exits with 7 if there is a difference.
`, out)
	var topics list
	f.Var(&topics, "topics", "compare only these topics; * and ? are wildcards")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		all, err := c.Operator().Mirrors().Verify(ctx, args[0], splitPatterns(topics), verifyProgress(notes))
		if err != nil {
			return err
		}
		t, different := newTable("TOPIC", "PARTITION", "COMPARED-TO", "EQUAL", "UNDECIDED", "DIFFERENCE"), 0
		for _, r := range all {
			if t.row(r.Topic, r.Partition, r.Next, r.Equal, r.Undecided, cmp.Or(r.Difference, "-")); r.Difference != "" {
				different++
			}
		}
		report := map[string]any{"name": args[0], "equal": different == 0, "partitions": append([]client.MirrorComparison{}, all...)}
		if err := f.print(report, t); err != nil || different == 0 {
			return err
		}
		return &exitError{Code: exitConflict, Err: fmt.Errorf("the copy differs from the source in %d of %d partitions", different, len(all))}
	})
}

// verifyProgress writes a line every two seconds, and one at the end.
func verifyProgress(notes io.Writer) func([]client.MirrorComparison, int) {
	last := time.Now()
	return func(all []client.MirrorComparison, finished int) {
		if time.Since(last) < 2*time.Second && finished < len(all) {
			return
		}
		var equal int64
		for _, r := range all {
			equal += r.Equal
		}
		last = time.Now()
		fmt.Fprintf(notes, "compared %d of %d partitions; %d records are equal\n", finished, len(all), equal)
	}
}
