package bench

import (
	"context"
	"io"
	"io/fs"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/demo"
	"github.com/teralog/teralog/bench/internal/loadgen"
)

const demoHelp = `Usage: teralog demo [flags]

Starts three brokers, loads 231,083 real flights and kills a leader with SIGKILL
half-way. It prints the failover time, reads everything back by offset and by
time, and checks it. Then it runs an order centre: a faulty quarter of an hour
is found by time and replayed, and each of its orders is compensated once.
Orders are still billed exactly once while a broker is cut off from its peers.

  teralog demo
  teralog demo --data-dir ./demo-data -o json
`

// Demo is the command `teralog demo`. flights holds flights-2001.csv.gz and
// flights-2001.expect.json. Any result other than the expected one is an error.
func Demo(ctx context.Context, args []string, flights fs.FS, start Start, out, notes io.Writer) error {
	f := cmdline.NewFlags(demoHelp)
	config, format := cluster.Config{Start: start.process, Nodes: 3}, "table"
	f.StringVar(&config.Dir, "data-dir", "", "keep the brokers' files in this directory (by default they are removed)")
	f.Output(&format, "table or json", "table", "json")
	if !loadgen.IsTerminal(notes) {
		notes = io.Discard
	}
	return f.Run(ctx, args, out, func() error {
		return runCluster(ctx, config, func(c *cluster.Cluster) error { return demo.Run(ctx, c, start.process, flights, format, out, notes) })
	})
}
