package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func topicCompact(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog topic compact NAME [flags]

Rolls and compacts every partition now, and waits for all in-sync replicas.
The topic needs cleanup.policy=compact.

  teralog topic compact prices
`, out)
	type row struct {
		Partition   int32       `json:"partition"`
		Offset      wire.Offset `json:"compacted_to"`
		End         wire.Offset `json:"end"`
		BytesBefore int64       `json:"bytes_before"`
		BytesAfter  int64       `json:"bytes_after"`
	}
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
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
