package cli

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// coordinatorLogs says, by internal topic, what the loss of its records means.
var coordinatorLogs = map[string]struct {
	kind   wire.CoordinatorKind
	effect string
}{
	"@groups":       {wire.GroupCoordinator, "groups of this shard may fall back to an older offset, or to none"},
	"@transactions": {wire.TxnCoordinator, "producers of this shard are fenced, and a transaction whose decision is lost may be committed only in part"},
	"@delays":       {wire.DelayCoordinator, "delayed records of this shard may be lost, delivered twice, or delivered although cancelled"},
	"@mirrors":      {wire.MirrorCoordinator, "mirrors need a new cut from their sources before a forced promotion"},
}

const skipDamageHelp = `Usage: teralog partition skip-damage TOPIC/PARTITION [flags]

Gives up the damaged records in a partition of @groups, @transactions, @delays or
@mirrors, so that its coordinator serves again. Intact records are kept. It is refused
while another replica may have the damaged ones. "cluster health" names the partition.

  teralog partition skip-damage @groups/3 --dry-run
  teralog partition skip-damage @groups/3 --yes
`

func partitionSkipDamage(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(skipDamageHelp, out)
	yes := f.Bool("yes", false, "do not ask for confirmation")
	dry := f.Bool("dry-run", false, "only show which offsets would be lost")
	return f.runOnPartition(ctx, args, func(c *client.Client, p wire.PartitionStatus) error {
		log, ok := coordinatorLogs[p.Topic]
		if !ok {
			return usageError("%s is not a coordinator's log; use `consume --skip-corrupt` or `topic trim`", p.Topic)
		}
		name := fmt.Sprintf("%s/%d", p.Topic, p.ID.Partition)
		lost, err := c.SkipDamage(ctx, log.kind, p.ID.Partition, *dry || !*yes)
		if err == nil && !*dry && !*yes && len(lost) > 0 {
			if err = confirm(ctx, in, notes, false, fmt.Sprintf("give up offsets %s of %s", formatRanges(lost), name), name); err == nil {
				lost, err = c.SkipDamage(ctx, log.kind, p.ID.Partition, false)
			}
		}
		if err != nil {
			return err
		}
		ranges := []map[string]wire.Offset{}
		for _, r := range lost {
			ranges = append(ranges, map[string]wire.Offset{"from": r.From, "to": r.To})
		}
		result := map[string]any{"topic": p.Topic, "partition": p.ID.Partition, "lost": ranges, "dry_run": *dry}
		if len(lost) == 0 {
			return f.report(result, "%s has no damaged records", name)
		}
		return f.report(result, "%s offsets %s of %s; %s", tense(*dry, "would give up", "gave up"), formatRanges(lost), name, log.effect)
	})
}

// formatRanges shows the first and last offset of each range.
func formatRanges(ranges []wire.OffsetRange) string {
	var parts []string
	for _, r := range ranges {
		parts = append(parts, fmt.Sprintf("%d to %d", r.From, r.To-1))
	}
	return strings.Join(parts, ", ")
}
