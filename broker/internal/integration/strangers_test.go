package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func (r clusterRig) wantError(err error, want string) {
	r.t.Helper()
	if !strings.Contains(fmt.Sprint(err), want) {
		r.t.Fatalf("got %v, want %q", err, want)
	}
}

func TestCloneEvictsNoBroker(t *testing.T) {
	f := func(name string, brokers int) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				original := wire.NodeID(brokers)
				var clone *vfs.MemFS
				c := testcluster.New(t, brokers+1, func(c *broker.Config, env *broker.Env) {
					if c.Peers = nil; c.Node > 1 {
						c.Join = testcluster.PeerAddr(1)
					}
					if c.Node > original {
						c.Node, env.FS = original, clone
					}
				})
				for n := range brokers {
					c.Restart(n + 1)
				}
				r := connectTo(t, c, testcluster.Addr(1))
				r.create("t", 1, int16(brokers))
				time.Sleep(time.Second)
				clone = c.Disk(brokers).Clone()
				r.write("t", 0, 3)
				want := c.Broker(1).Image().Broker(original)
				r.wantError(c.TryRestart(brokers+1), "is already running at "+testcluster.PeerAddr(brokers))
				if got := c.Broker(1).Image().Broker(original); got != want {
					t.Errorf("the original is %+v, want %+v", got, want)
				}
				r.expect("t", 3)
			})
		})
	}

	f("observer", 2)
	f("voter", 3)
}

func TestDiskReplacementAfterAddressChange(t *testing.T) {
	moved := false
	withCluster(t, 3, func(r clusterRig) {
		r.create("t", 1, 3)
		r.write("t", 0, 3)
		want := r.Broker(1).Cluster()
		for n := 1; n <= 3; n++ {
			r.Kill(n)
		}
		moved = true
		r.Wipe(1)
		r.Restart(1, 2, 3)
		if got := r.Broker(1).Cluster(); got != want {
			r.t.Errorf("cluster %v, want %v", got, want)
		}
		r.expect("t", 3)
	}, func(c *broker.Config, _ *broker.Env) {
		if !moved {
			return
		}
		c.PeerListen, c.Peers = "new-"+c.PeerListen, slices.Clone(c.Peers)
		for i := range c.Peers {
			c.Peers[i].Addr = "new-" + c.Peers[i].Addr
		}
	})
}

// A second cluster is founded at the addresses of the first.
func TestClustersDoNotMix(t *testing.T) {
	var adapt testcluster.Option = func(*broker.Config, *broker.Env) {}
	withCluster(t, 3, func(r clusterRig) {
		r.create("t", 1, 3)
		oldDisk := r.Disk(3).Clone()
		for n := 1; n <= 3; n++ {
			r.Kill(n)
			r.Wipe(n)
		}
		r.Restart(1, 2, 3)
		_, err := r.client.ListTopics(r.t.Context())
		r.wantError(err, "belongs to another cluster")

		r.Kill(3)
		adapt = func(_ *broker.Config, env *broker.Env) { env.FS = oldDisk }
		r.wantError(r.TryRestart(3), "its peers belong to cluster "+r.Broker(1).Cluster().String())

		r.Wipe(3)
		adapt = func(c *broker.Config, _ *broker.Env) { c.Peers = nil } // a cluster of its own
		r.Restart(3)
		time.Sleep(3 * time.Second)
		h, err := connectTo(r.t, r.Cluster, testcluster.Addr(1)).client.Health(r.t.Context())
		r.ok(err)
		if !slices.ContainsFunc(h.Findings, func(f wire.Finding) bool { return f.Kind == "foreign_broker" }) {
			r.t.Errorf("got %+v, want foreign_broker", h.Findings)
		}
	}, func(c *broker.Config, env *broker.Env) { adapt(c, env) })
}
