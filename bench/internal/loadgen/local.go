package loadgen

import (
	"context"
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/auth/certdir"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/wire"
)

// A Start runs a broker as a child process; see bench.Start.
type Start = func(dir, listen string, flags ...string) (*cluster.Process, error)

// A localCluster is a cluster in a temporary directory.
type localCluster struct {
	*cluster.Cluster
	dir string

	tls        *tls.Config // for its clients; nil without TLS
	tlsServers []string
}

// StartCluster starts brokers, each with the given flags of `teralog serve`, in
// a new directory under parent ("": the system's temporary directory).
func StartCluster(ctx context.Context, start Start, parent string, nodes int, flags ...string) (*localCluster, error) {
	return startCluster(ctx, start, parent, nodes, false, flags)
}

func startCluster(ctx context.Context, start Start, parent string, nodes int, withTLS bool, flags []string) (_ *localCluster, err error) {
	c := new(localCluster)
	if c.dir, err = os.MkdirTemp(parent, "teralog-bench-"); err != nil {
		return nil, err
	}
	byNode := slices.Repeat([][]string{slices.Concat([]string{"--http", "127.0.0.1:0"}, flags)}, nodes)
	if withTLS {
		err = c.addTLS(byNode)
	}
	if err == nil {
		c.Cluster, err = cluster.Start(ctx, cluster.Config{Start: start, Dir: c.dir, Nodes: nodes, Flags: func(node int) []string { return byNode[node-1] }})
	}
	if err != nil {
		os.RemoveAll(c.dir)
		return nil, err
	}
	return c, nil
}

// addTLS issues a certificate for each node, and adds the flags that use it for clients and peers.
func (c *localCluster) addTLS(flags [][]string) (err error) {
	certs, now := certdir.Dir(filepath.Join(c.dir, "certs")), time.Now()
	if err := certs.Create(now); err != nil {
		return err
	}
	for i := range flags {
		issued, err := certs.Issue(certdir.ForBroker(wire.NodeID(i+1), "127.0.0.1"), now, 365*24*time.Hour)
		if err != nil {
			return err
		}
		c.tlsServers = append(c.tlsServers, launch.Address(0, i+1))
		flags[i] = slices.Concat(flags[i], []string{"--tls-listen", c.tlsServers[i],
			"--tls-cert", certs.Path(issued.Folder, certdir.CertFile), "--tls-key", certs.Path(issued.Folder, certdir.KeyFile)})
		if len(flags) > 1 {
			flags[i] = append(flags[i], "--peer-ca", certs.Path(certdir.CAFile))
		}
	}
	c.tls, err = client.TLSFiles{CA: certs.Path(certdir.CAFile)}.Config()
	return err
}

// Remove ends the brokers and removes their files.
func (c *localCluster) Remove() error {
	end := c.KillAll // a handover would have no broker to hand over to
	if len(c.Servers()) == 1 {
		end = c.Close
	}
	return errors.Join(end(), os.RemoveAll(c.dir))
}
