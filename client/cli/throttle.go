package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func clusterThrottle(ctx context.Context, args []string, _ io.Reader, out, _ io.Writer) error {
	f := newFlags(`Usage: teralog cluster throttle [RATE] [flags]

Shows or sets the bytes per second that each broker copies for moves. A change
also applies to the moves in progress.

  teralog cluster throttle 100MiB/s
  teralog cluster throttle 20MiB/s --node 3
  teralog cluster throttle none
`, out)
	var nodes nodeList
	f.Var(&nodes, "node", "set the rate of these brokers only; none returns them to the cluster's")
	return f.run(ctx, args, 0, 1, func(c *client.Client, args []string) error {
		if len(args) > 0 {
			if err := setThrottle(ctx, c, nodes, args[0]); err != nil {
				return err
			}
		}
		d, err := c.DescribeCluster(ctx)
		if err != nil {
			return err
		}
		return reportThrottles(f, d)
	})
}

func setThrottle(ctx context.Context, c *client.Client, nodes nodeList, given string) error {
	rate, err := parseThrottle(given)
	if err == nil && len(nodes) == 0 {
		return c.SetMoveThrottle(ctx, rate)
	}
	for n := 0; n < len(nodes) && err == nil; n++ {
		err = c.Operator().SetNodeThrottle(ctx, nodes[n], rate)
	}
	return err
}

func reportThrottles(f *flags, d *wire.DescribeClusterResponse) error {
	result, text := map[string]any{"bytes_per_second": nil}, "moves are not throttled"
	if d.Throttle != 0 {
		result["bytes_per_second"], text = d.Throttle, fmt.Sprintf("moves are throttled to %s/s for each broker", roughSize(d.Throttle))
	}
	var rows []any
	for _, t := range d.NodeThrottles {
		if t.Moves != d.Throttle {
			text += fmt.Sprintf("\nexcept on node %d: %s/s", t.Node, roughSize(t.Moves))
		}
		if t.DirMoves != t.Moves {
			text += fmt.Sprintf("\nexcept between the directories of node %d: %s/s", t.Node, roughSize(t.DirMoves))
		}
		rows = append(rows, map[string]any{"node": t.Node, "bytes_per_second": t.Moves, "directory_bytes_per_second": t.DirMoves})
		result["nodes"] = rows
	}
	return f.report(result, "%s", text)
}
