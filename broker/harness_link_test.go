package broker_test

import (
	"testing"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/inproc"
	"github.com/teralog/teralog/sim/testcluster"
)

func init() {
	broker.FoundCluster, broker.OpenManual = foundCluster, inproc.OpenManual
}

func foundCluster(t testing.TB, size int, setup broker.NodeSetup) (nodes []broker.HarnessNode) {
	t.Helper()
	c := &inproc.Cluster{Net: setup.Net}
	t.Cleanup(c.Close)
	err := c.Found(size, func(n *inproc.Node) {
		n.Adapt, n.BeforeRun = setup.Adapt, setup.BeforeRun
		if c.Net != nil {
			n.Config.Listen = testcluster.Addr(int(n.Config.Node))
			if size > 1 {
				n.Config.PeerListen = testcluster.PeerAddr(int(n.Config.Node))
			}
		}
		nodes = append(nodes, n)
	})
	if err != nil {
		t.Fatal(err)
	}
	return nodes
}
