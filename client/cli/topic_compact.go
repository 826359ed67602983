package cli

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func topicCompact(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic compact NAME [flags]

Rolls and compacts every partition now, and waits for all in-sync replicas.
The topic needs cleanup.policy=compact. Only each key's latest record remains.

  teralog topic compact prices --yes
`, out)
	a := f.announcer(in, notes)
	type row struct {
		Partition   int32       `json:"partition"`
		Offset      wire.Offset `json:"compacted_to"`
		End         wire.Offset `json:"end"`
		BytesBefore int64       `json:"bytes_before"`
		BytesAfter  int64       `json:"bytes_after"`
	}
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		if t := describeBeforeChange(ctx, c, args[0]); mayCompact(t) {
			if err := a.confirmRemoval(ctx, "remove all but the latest record of each key from topic "+printable(t.Name), t.Name); err != nil {
				return err
			}
		}
		all, err := c.CompactTopic(ctx, args[0])
		if err != nil {
			return err
		}
		rows, text := []row{}, newTable("PARTITION", "COMPACTED TO", "END", "BYTES BEFORE", "BYTES AFTER")
		for _, p := range all {
			rows = append(rows, row(p))
			text.row(p.Partition, p.Offset, p.End, p.BytesBefore, p.BytesAfter)
			if p.Offset < p.End {
				fmt.Fprintf(notes, "partition %d: an open transaction or compaction.lag holds back the records from offset %d\n", p.Partition, p.Offset)
			}
		}
		return f.print(rows, text)
	})
}

// mayCompact reports whether compaction can remove records of t. The brokers refuse it for other policies and under a hold.
func mayCompact(t wire.TopicDescription) bool {
	return mayHaveRecords(t) && !client.HoldOf(t).Active() && !slices.Contains(t.Settings, wire.Setting{Key: "cleanup.policy", Value: "delete"})
}
