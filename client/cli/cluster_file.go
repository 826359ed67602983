package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/internal/rules/topicchange"
)

func (f *flags) onlyFlag(parts *[]string) {
	f.Func("only", "only these parts, separated by commas: topics, groups, users, acls, quotas", func(s string) error {
		*parts = append(*parts, strings.Split(strings.ToLower(strings.ReplaceAll(s, " ", "")), ",")...)
		return nil
	})
}

func clusterExport(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog cluster export [flags]

Prints the topics, group settings, users, ACLs and quotas as a file for cluster
apply. It contains no passwords.

  teralog cluster export > cluster.conf
`, out)
	f.formats("text")
	var only []string
	f.onlyFlag(&only)
	return f.run(ctx, args, 0, 0, func(c *client.Client, _ []string) error {
		text, err := c.Operator().Export(ctx, only...)
		if err != nil {
			return err
		}
		return f.report(map[string]string{"text": text}, "%s", strings.TrimSuffix(text, "\n"))
	})
}

func clusterApply(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog cluster apply FILE [flags]

Shows how the cluster differs from FILE, and changes it to match. Nothing changes
unless the whole file is valid. What FILE does not list stays, except with --prune.
Deletions, and settings that remove records at once, need --yes. If a change of
share.order releases waiting records, the command says so, and asks at a terminal.
FILE may be - for standard input.

  teralog cluster apply cluster.conf --dry-run
  teralog cluster apply cluster.conf
  teralog cluster apply cluster.conf --prune --yes
`, out)
	var file client.ClusterFile
	f.onlyFlag(&file.Only)
	f.BoolVar(&file.Prune, "prune", false, "delete the topics, settings, users, ACLs and quotas that FILE does not list")
	dry := f.Bool("dry-run", false, "only check the file and show the difference")
	yes := f.Bool("yes", false, "confirm the deletions of --prune, and settings that remove or release records")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) (err error) {
		source := in
		if args[0] == "-" { // otherwise it would read ahead, and take the answer to a question
			source = interruptible(ctx, in)
		}
		if file.Name, file.Text, err = readClusterFile(args[0], source); err != nil {
			return usageError("%w", err)
		}
		plan, err := c.Operator().Plan(ctx, file)
		if err != nil {
			return err
		}
		if !f.json() {
			writePlan(out, notes, plan)
		}
		removals, releases := changeOfPlan(plan).removals(ctx, c), []topicchange.Consequence(nil)
		for _, effect := range consequencesForGroups(ctx, c, plan) {
			if effect.Removes {
				removals = append(removals, effect)
			} else {
				releases = append(releases, effect)
			}
		}
		for _, r := range removals {
			fmt.Fprintln(notes, "warning:", printable(r.Text))
		}
		deletes := slices.ContainsFunc(plan.Changes, func(c client.FileChange) bool { return c.Action == "delete" })
		stops := *dry || !*yes && (deletes || len(removals) > 0) // below, so there is nothing to ask
		a := &announcer{in: in, notes: notes, yes: *yes}
		if err := a.announce(ctx, releases, stops, nil); err != nil {
			return err
		}
		n := len(plan.Changes)
		result := map[string]any{"changes": jsonArray(plan.Changes), "unlisted": plan.Unlisted, "result": tense(*dry, "dry_run", "applied")}
		switch {
		case n == 0 && *dry:
			return f.report(result, "no changes")
		case *dry:
			return f.report(result, "changes to make: %d", n)
		case !*yes && deletes:
			return usageError("nothing was changed: deletions cannot be undone; confirm them with --yes")
		case !*yes && len(removals) > 0:
			return usageError("nothing was changed: the file would remove records at once, which cannot be undone; confirm with --yes")
		}
		if err := c.Operator().Apply(ctx, plan, func(done int) { fmt.Fprintf(notes, "%d of %d changes made\n", done, n) }); err != nil {
			return err
		}
		if n == 0 {
			return f.report(result, "no changes")
		}
		warnOfSoleReplicas(ctx, c, notes, "")
		return f.report(result, "changes made: %d", n)
	})
}

func readClusterFile(path string, in io.Reader) (name string, text []byte, err error) {
	if name = "stdin"; path != "-" {
		file, err := os.Open(path)
		if err != nil {
			return "", nil, err
		}
		defer file.Close()
		name, in = printable(path), file
	}
	text, err = io.ReadAll(io.LimitReader(in, manageapi.MaxFileBytes+1))
	return name, text, err
}

func writePlan(out, notes io.Writer, plan *client.FilePlan) {
	signs := map[string]string{"create": "+", "alter": "~", "delete": "-"}
	for _, c := range plan.Changes {
		line := fmt.Sprintf("%s [%s] %s", signs[c.Action], strings.TrimSpace(c.Kind+" "+c.Name), c.Detail)
		fmt.Fprintln(out, printable(strings.TrimSpace(line)))
	}
	if plan.Unlisted > 0 {
		fmt.Fprintf(notes, "kept although not in the file: %d; --prune --dry-run lists them\n", plan.Unlisted)
	}
}
