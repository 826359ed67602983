package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A deletion is a topic to delete, and the words that tell the user what is lost.
type deletion struct {
	topic topicSummary
	what  string
}

func topicDelete(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic delete NAME|PATTERN... [flags]

Deletes nothing if one of the topics is missing, protected or on hold.
`+patternHelp+`
  teralog topic delete orders --yes
  teralog topic delete 'test-*' scratch --dry-run
`, out)
	yes := f.Bool("yes", false, "do not ask for confirmation")
	dry := f.Bool("dry-run", false, "only show what would be deleted")
	return f.run(ctx, args, 1, math.MaxInt, func(c *client.Client, args []string) error {
		patterns, err := parseTopicPatterns(args)
		if err != nil {
			return err
		}
		all, err := planDeletions(ctx, c, patterns, *yes && !*dry && patterns.single())
		if err == nil && !*dry && !*yes {
			err = confirmDeletions(ctx, in, notes, all)
		}
		if err != nil {
			return err
		}
		done := []topicSummary{}
		for _, d := range all {
			if d.topic.Result = tense(*dry, "dry_run", "deleted"); !*dry {
				err = c.DeleteTopic(ctx, d.topic.ID)
			}
			if err != nil {
				break
			}
			if done = append(done, d.topic); patterns.single() || !f.json() {
				err = f.report(d.topic, "%s %s", tense(*dry, "would delete", "deleted"), d.what)
			}
		}
		if f.json() && !patterns.single() {
			err = cmp.Or(err, writeJSON(out, done))
		}
		return err
	})
}

// planDeletions describes the topics. With leaveToBroker, it does not refuse one that is protected or on hold.
func planDeletions(ctx context.Context, c *client.Client, patterns topicPatterns, leaveToBroker bool) (all []deletion, _ error) {
	names, err := patterns.expand(ctx, c)
	for _, name := range names {
		t, err := describe(ctx, c, name)
		if err != nil {
			return nil, err
		}
		var records wire.Offset
		var bytes int64
		for _, p := range t.Partitions {
			r, b := partitionSize(p)
			records, bytes = addFigures(records, r), addFigures(bytes, b)
		}
		what := fmt.Sprintf("topic %s (id %d, %d partitions, %s records, %s bytes)", t.Name, t.ID, len(t.Partitions), figure(records), figure(bytes))
		if h := client.HoldOf(t); h.Active() && !leaveToBroker {
			return nil, usageError("topic %s is %s, so it cannot be deleted", t.Name, describeHold(h))
		}
		for _, s := range t.Settings {
			if s.Key == "protected" && s.Value == "true" && !leaveToBroker {
				return nil, usageError("topic %[1]s is protected; to delete it, first run `teralog topic alter %[1]s -c protected=false`", t.Name)
			}
			if s.Key == "delay.target" && s.Value != "none" && records != 0 {
				what += ", with any delayed records that " + s.Value + " cannot take now"
			}
			if s.Key == "trash.period" && s.Value != "none" {
				what += ", which stays in the trash for " + s.Value
			}
		}
		all = append(all, deletion{topicSummary{t.Name, t.ID, t.ID, len(t.Partitions), ""}, what})
	}
	return all, err
}

func confirmDeletions(ctx context.Context, in io.Reader, notes io.Writer, all []deletion) error {
	if len(all) == 1 {
		return confirm(ctx, in, notes, false, "delete "+all[0].what, all[0].topic.Name)
	}
	for _, d := range all {
		fmt.Fprintln(notes, d.what)
	}
	return confirm(ctx, in, notes, false, fmt.Sprintf("delete these %d topics", len(all)), "yes")
}
