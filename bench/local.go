package bench

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/teralog/teralog/bench/internal/cluster"
)

// StartChild is the Start of the teralog binary: it runs `serve` of the current
// executable, which logs to broker.log in dir.
func StartChild(dir, listen string, flags ...string) (*Broker, error) {
	p, err := cluster.Spawn(dir, listen, flags...)
	return (*Broker)(p), err
}

func (start Start) process(dir, listen string, flags ...string) (*cluster.Process, error) {
	b, err := start(dir, listen, flags...)
	return (*cluster.Process)(b), err
}

// A localCluster is a cluster in a temporary directory.
type localCluster struct {
	*cluster.Cluster
	dir string
}

// startCluster starts brokers, each with the given flags of `teralog serve`, in
// a new directory under parent ("": the system's temporary directory).
func startCluster(ctx context.Context, start Start, parent string, nodes int, flags ...string) (*localCluster, error) {
	dir, err := os.MkdirTemp(parent, "teralog-bench-")
	if err != nil {
		return nil, err
	}
	flags = append([]string{"--http", "127.0.0.1:0"}, flags...)
	c, err := cluster.Start(ctx, cluster.Config{Start: start.process, Dir: dir, Nodes: nodes, Flags: func(int) []string { return flags }})
	if err != nil {
		os.RemoveAll(dir)
		return nil, err
	}
	return &localCluster{c, dir}, nil
}

// close ends the brokers and removes their files.
func (c *localCluster) close() error {
	end := c.KillAll // a handover would have no broker to hand over to
	if len(c.Servers()) == 1 {
		end = c.Close
	}
	return errors.Join(end(), os.RemoveAll(c.dir))
}

// runCluster calls f with a running cluster. Without config.Dir, its files are
// temporary.
func runCluster(ctx context.Context, config cluster.Config, f func(*cluster.Cluster) error) (err error) {
	if config.Nodes < 1 || config.Nodes > cluster.MaxNodes {
		return usage{fmt.Errorf("--nodes %d: expected 1 to %d", config.Nodes, cluster.MaxNodes)}
	}
	end := (*cluster.Cluster).Close
	if config.Dir == "" {
		if config.Dir, err = os.MkdirTemp("", "teralog-cluster-"); err != nil {
			return err
		}
		defer os.RemoveAll(config.Dir)
		end = (*cluster.Cluster).KillAll
	}
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(config.Dir, "~/") {
		config.Dir = filepath.Join(home, config.Dir[2:])
	}
	c, err := cluster.Start(ctx, config)
	if err != nil {
		return err
	}
	return errors.Join(f(c), end(c))
}
