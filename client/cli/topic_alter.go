package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/rules/topicchange"
	"github.com/teralog/teralog/wire"
)

func topicAlter(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic alter NAME [flags]

Changes a topic while it serves. `+"`teralog topic create --help`"+` lists the settings.
In a script, a change that removes records at once needs --yes.

  teralog topic alter orders -c retention=30d -c protected=true
  teralog topic alter orders --unset retention
  teralog topic alter orders -r 3 --wait
`, out)
	var unset list
	f.Var(&unset, "unset", "a setting to return to its default; may be repeated")
	shape := f.topicFlags("the new number of replicas", "a setting")
	f.Alias("c", "set")
	f.Alias("unset", "delete-config")
	m := f.moveFlags()
	a := f.announcer(in, notes)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) (err error) {
		if len(shape.settings)+len(unset) == 0 && !f.IsSet("r") {
			return usageError("nothing to change; give -c KEY=VALUE, --unset KEY or -r N")
		}
		name, change := args[0], client.TopicChange{Unset: unset}
		if change.Replication, change.Set, err = shape.parse(); err != nil {
			return err
		}
		alter := func(validateOnly bool) error {
			change.ValidateOnly = validateOnly
			return c.AlterTopic(ctx, name, change)
		}
		if err := a.announce(ctx, consequencesOfChange(ctx, c, name, change), *m.dry, func() error { return alter(true) }); err != nil {
			return err
		}
		if err := m.start(ctx, c, alter); err != nil {
			return err
		}
		if m.waits() && shape.replicas > 0 {
			if err := awaitReplication(ctx, c, notes, name, shape.replicas); err != nil {
				return err
			}
		} else if shape.replicas > 0 && !*m.dry && !f.json() {
			fmt.Fprintln(notes, "replicas change in the background; follow them with `teralog cluster moves --wait`")
		}
		if !*m.dry {
			warnOfSoleReplicas(ctx, c, notes, name)
		}
		return f.report(topicSummary{Name: name, Result: tense(*m.dry, "dry_run", "altered")}, "%s topic %s", tense(*m.dry, "would alter", "altered"), name)
	})
}

func awaitReplication(ctx context.Context, c *client.Client, notes io.Writer, topic string, replicas int) error {
	return watchMoves(ctx, c, notes, topic, nil, func() (bool, error) {
		all, err := c.ListPartitions(ctx, topic, wire.AnyPartition)
		if slices.ContainsFunc(all, func(p wire.PartitionStatus) bool { return len(p.Replicas) != replicas }) {
			err = &exitError{Code: exitConflict, Err: fmt.Errorf("the change of %s to %d replicas was cancelled or replaced", topic, replicas)}
		}
		return true, err
	})
}

func topicAddPartitions(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic add-partitions NAME -p TOTAL [flags]

Grows a topic; it can never shrink. Keys map to other partitions afterwards.
Native producers and consumer groups keep each key in order across the change.
Kafka producers do so only if you stop them for it. A compacted topic with records needs
compaction.repartition=allow, because a key that moves leaves its old value behind. At a
terminal, the command asks first for such a topic, or if a strict queue reads the topic.

  teralog topic add-partitions orders -p 24
`, out)
	total := f.Int("p", 0, "the new total number of partitions")
	f.Alias("p", "partitions")
	placement := f.placementFlag()
	dry := f.Bool("dry-run", false, "only check the change")
	a := f.announcer(in, notes)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		if *total < 1 || *total > math.MaxInt32 {
			return usageError("give the new total number of partitions with -p")
		}
		grow := func(validateOnly bool) error {
			return c.Operator().AddPartitionsOn(ctx, args[0], int32(*total), *placement, validateOnly)
		}
		planned := topicchange.Change{Before: describeBeforeChange(ctx, c, args[0])}
		if err := a.announce(ctx, planned.Growth(), *dry, func() error { return grow(true) }); err != nil {
			return err
		}
		if err := grow(*dry); err != nil {
			return err
		}
		return f.report(topicSummary{Name: args[0], Partitions: *total, Result: tense(*dry, "dry_run", "altered")},
			"topic %s %s %d partitions", args[0], tense(*dry, "would have", "now has"), *total)
	})
}

func topicTrash(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog topic trash [flags]

Lists the deleted topics that are still within their trash.period.
`, out)
	return runOn(ctx, f, args, (*client.Client).DescribeCluster,
		func(_ *client.Client, d *wire.DescribeClusterResponse) error {
			type row struct {
				topicSummary
				PurgeAt int64 `json:"purge_at"`
			}
			rows, text := []row{}, newTable("TOPIC", "ID", "KEPT UNTIL")
			slices.SortFunc(d.Trash, func(a, b wire.TrashedTopic) int { return strings.Compare(a.Name, b.Name) })
			for _, t := range d.Trash {
				rows = append(rows, row{topicSummary{Name: t.Name, ID: t.ID, IDString: t.ID}, t.PurgeAt})
				text.row(t.Name, t.ID, formatTime(t.PurgeAt))
			}
			return f.print(rows, text)
		})
}

func topicUndelete(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog topic undelete NAME [flags]

Brings back a deleted topic, if it had a trash.period that has not run out.

  teralog topic alter orders -c trash.period=3d
  teralog topic delete orders --yes
  teralog topic undelete orders
`, out)
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		if err := c.UndeleteTopic(ctx, args[0]); err != nil {
			return err
		}
		return f.report(topicSummary{Name: args[0], Result: "undeleted"}, "undeleted topic %s", args[0])
	})
}

func topicPurge(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic purge NAME [flags]

Deletes a topic that is in the trash for good, and frees its name.

  teralog topic purge orders --yes
`, out)
	yes := f.Bool("yes", false, "do not ask for confirmation")
	dry := f.Bool("dry-run", false, "only check that the topic is in the trash")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		name := args[0]
		trashed := newTable("TOPIC", "ID", "IN THE TRASH UNTIL")
		if *dry || !*yes {
			d, err := c.DescribeCluster(ctx)
			if err != nil && (*dry || !errors.Is(err, wire.CodeDenied)) { // a purge needs no right on the cluster
				return err
			}
			if err == nil {
				i := slices.IndexFunc(d.Trash, func(t wire.TrashedTopic) bool { return t.Name == name })
				if i < 0 {
					return wire.Errorf(wire.CodeUnknownTopic, "topic %q is not in the trash", name)
				}
				trashed.row(name, d.Trash[i].ID, formatTime(d.Trash[i].PurgeAt))
			}
		}
		if *dry {
			return f.report(topicSummary{Name: name, Result: "dry_run"}, "would purge topic %s", name)
		}
		if err := confirm(ctx, in, notes, *yes, "purge topic "+printable(name)+" with all its records", name, trashed); err != nil {
			return err
		}
		if err := c.PurgeTopic(ctx, name); err != nil {
			return err
		}
		return f.report(topicSummary{Name: name, Result: "purged"}, "purged topic %s", name)
	})
}
