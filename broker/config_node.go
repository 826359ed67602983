package broker

import (
	"cmp"
	"fmt"
	"path"
	"runtime"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/cluster/migrate"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A PeerAddr is a founding voter and the address of its peer listener.
type PeerAddr struct {
	Node wire.NodeID
	Addr string // host:port
}

func (p PeerAddr) String() string { return fmt.Sprintf("%d@%s", p.Node, p.Addr) }

// Dirs returns the paths of all data directories, that of the metadata first.
func (c *Config) Dirs() []string {
	var paths []string
	if c.MetadataDir != "" {
		paths = append(paths, path.Clean(c.MetadataDir))
	}
	for _, p := range c.DataDirs {
		paths = append(paths, path.Clean(p))
	}
	return paths
}

// checkDisk refuses a start that the data directories show to be wrong. It writes nothing.
func (c *Config) checkDisk(disk vfs.FS) error {
	if len(c.Dirs()) == 0 {
		return nil
	}
	return cmp.Or(migrate.CheckDir(disk, c.Dirs()[0], c.UpgradeData), c.checkAccessOnDisk(disk))
}

// clustered reports whether the broker can have peers.
func (c *Config) clustered() bool { return len(c.Peers) > 0 || c.PeerListen != "" }

// listedAddr returns the address that Peers gives for a node, or "".
func (c *Config) listedAddr(node wire.NodeID) string {
	if i := slices.IndexFunc(c.Peers, func(p PeerAddr) bool { return p.Node == node }); i >= 0 {
		return c.Peers[i].Addr
	}
	return ""
}

func (c *Config) peerListen() string { return cmp.Or(c.PeerListen, c.listedAddr(c.Node)) }

// bindsPeers reports whether peer certificates must name their node.
func (c *Config) bindsPeers() bool { return c.requiresLogin() && c.PeerCA != "" }

// nodeConfig selects the settings of the node.
func (c *Config) nodeConfig(e *Env, store *certs.Store) node.Config {
	nc := node.Config{
		Archive: tier.Metadata{},
		ID:      c.Node, Rack: c.Rack, Pool: c.pool(),
		Dirs: c.Dirs(), MetadataOnly: c.MetadataDir != "", LostDirs: c.LostDirs, Reserve: c.Reserve, MaxFiles: node.FileLimit(e.MaxFiles),
		Journal: c.Journal, UpgradeData: c.UpgradeData,
		Join: c.Join, PeerListen: c.peerListen(), ReplicaListen: c.ReplicaListen, SkipClientProbes: c.SkipClientProbes,
		FailureTimeout: c.FailureTimeout, KeepSlowBrokers: c.KeepSlowBrokers,
		Listeners: c.advertised(), Certs: store,
		HostHints: []string{c.PeerAdvertise, c.listedAddr(c.Node), c.PeerListen, c.Advertise, c.TLSAdvertise},
		Level:     cmp.Or(e.Level, coord.MaxLevel), SnapshotEvery: e.SnapshotEvery,
		Replicas: repl.SetConfig{
			Flushers: c.Flushers, SlowAfter: c.FlushSlow, FailAfter: c.FlushLost, RefuseAfter: c.DiskSlow,
			DirtyLimit: c.DirtyLimit, ScrubRate: c.ScrubRate, ScrubEvery: c.ScrubEvery, TidyEvery: e.TidyEvery,
			MaxProducers: c.maxProducers(), Cores: runtime.GOMAXPROCS(0), Fetchers: c.ReplicaFetchers,
		},
	}
	if e.Manual { // a simulation must not depend on its host
		nc.Replicas.Cores = 1
	}
	for _, p := range c.Peers {
		nc.Founders = append(nc.Founders, node.Peer(p))
	}
	if c.bindsPeers() {
		nc.AuthorizePeer = ops.AuthorizePeer
	}
	return nc
}

// advertised returns the address that others are to use for each listener.
func (c *Config) advertised() []node.Listener {
	all := []node.Listener{
		{Name: coord.ListenerClient, Addr: cmp.Or(c.Advertise, c.Listen)},
		{Name: coord.ListenerTLS, Addr: cmp.Or(c.TLSAdvertise, c.TLSListen), TLS: true},
		{Name: coord.ListenerHTTP, Addr: c.HTTP, TLS: c.HTTPTLS},
		{Name: coord.ListenerPeer, Addr: cmp.Or(c.PeerAdvertise, c.listedAddr(c.Node), c.PeerListen)},
		{Name: coord.ListenerReplica, Addr: cmp.Or(c.ReplicaAdvertise, c.ReplicaListen)},
	}
	for _, l := range c.kafkaListeners() {
		all = append(all, node.Listener{Name: coord.KafkaListener(l.Name), Addr: cmp.Or(l.Advertise, l.Listen), TLS: l.TLS})
	}
	for _, t := range c.Tenants {
		all = append(all, node.Listener{Name: coord.TenantListener(t.Name), Addr: cmp.Or(t.Advertise, t.Listen), TLS: t.TLS})
	}
	return all
}

func (c *Config) pool() string {
	if c.Witness {
		return wire.WitnessPool
	}
	return c.Pool
}
