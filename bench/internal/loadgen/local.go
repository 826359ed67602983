package loadgen

import (
	"context"
	"errors"
	"os"

	"github.com/teralog/teralog/bench/internal/cluster"
)

// A Start runs a broker as a child process; see bench.Start.
type Start = func(dir, listen string, flags ...string) (*cluster.Process, error)

// A localCluster is a cluster in a temporary directory.
type localCluster struct {
	*cluster.Cluster
	dir string
}

// StartCluster starts brokers, each with the given flags of `teralog serve`, in
// a new directory under parent ("": the system's temporary directory).
func StartCluster(ctx context.Context, start Start, parent string, nodes int, flags ...string) (*localCluster, error) {
	dir, err := os.MkdirTemp(parent, "teralog-bench-")
	if err != nil {
		return nil, err
	}
	flags = append([]string{"--http", "127.0.0.1:0"}, flags...)
	c, err := cluster.Start(ctx, cluster.Config{Start: start, Dir: dir, Nodes: nodes, Flags: func(int) []string { return flags }})
	if err != nil {
		os.RemoveAll(dir)
		return nil, err
	}
	return &localCluster{c, dir}, nil
}

// Remove ends the brokers and removes their files.
func (c *localCluster) Remove() error {
	end := c.KillAll // a handover would have no broker to hand over to
	if len(c.Servers()) == 1 {
		end = c.Close
	}
	return errors.Join(end(), os.RemoveAll(c.dir))
}
