package cli

import (
	"context"
	"io"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// Offsets is the command `teralog offsets`.
func Offsets(ctx context.Context, args []string, _ io.Reader, out, notes io.Writer) error {
	f := newFlags(`Usage: teralog offsets TOPIC [flags]

Shows where each partition starts and ends, and with --at the first offset at
or after a time.

  teralog offsets orders
  teralog offsets orders --at 2001-01-10T10:00:00Z --clock append
`, out)
	at := f.String("at", "", "a time: RFC 3339, 2026-01-01, '2026-01-01 10:00:00' (UTC), Unix seconds or ms, now or -15m")
	clock := f.String("clock", "event", "timestamp that --at refers to: event or append")
	return f.run(ctx, args, 1, 1, func(c *client.Client, args []string) error {
		t, err := describe(ctx, c, args[0])
		if err != nil {
			return err
		}
		if *at == "" {
			if f.json() {
				return writeJSON(out, describedTopic(t, nil, nil, nil))
			}
			return writePartitions(out, t)
		}
		ms, err := parseTime("--at", *at, notes)
		if err != nil {
			return err
		}
		by, err := parseClock(*clock)
		if err != nil {
			return err
		}
		found, err := c.Offsets(ctx, t.Name, client.AtTime(by, ms))
		if err != nil {
			return err
		}
		type row struct {
			Partition int32       `json:"partition"`
			Offset    wire.Offset `json:"offset"`
			Time      int64       `json:"time"`
		}
		rows, text := []row{}, newTable("PARTITION", "OFFSET", "TIME")
		for _, p := range found {
			rows = append(rows, row{p.Partition, p.Offset, p.Time})
			if p.Offset < 0 {
				text.row(p.Partition, "none yet", "-")
			} else {
				text.row(p.Partition, p.Offset, formatTime(p.Time))
			}
		}
		return f.print(rows, text)
	})
}
