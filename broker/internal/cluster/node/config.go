package node

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/cluster/clustertime"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Peer is a node and the address of its peer listener.
type Peer struct {
	Node wire.NodeID
	Addr string // host:port
}

// String returns the form that the setting peers uses.
func (p Peer) String() string { return fmt.Sprintf("%d@%s", p.Node, p.Addr) }

// Config holds a node's settings. It does not change after New.
type Config struct {
	ID         wire.NodeID
	Rack, Pool string

	Dirs         []string    // clean paths; the first holds the metadata
	MetadataOnly bool        // the first takes no replicas
	LostDirs     []wire.UUID // will not return, so empty directories may replace them
	UpgradeData  bool        // see package migrate
	Journal      int64       // bytes that each directory's journal may grow to
	Reserve      int64       // bytes kept allocated in each directory
	MaxFiles     FileLimit

	Founders         []Peer // the first voters, ascending by node; none: Join, or this node alone
	Join             string // the peer address of any member
	PeerListen       string // empty for a standalone broker
	ReplicaListen    string // empty: replication shares the peer listener
	SkipClientProbes bool
	KeepSlowBrokers  bool
	FailureTimeout   time.Duration

	Listeners []Listener
	// HostHints are addresses whose host may replace a wildcard, the best first.
	HostHints []string
	Certs     *certs.Store // nil without TLS

	Level         coord.Level // of a cluster that this node founds
	SnapshotEvery int         // metadata entries; 0: the default
	// Replicas holds the flush, scrub and retention settings. The node fills in the rest.
	Replicas repl.SetConfig
	Archive  Archive

	// AuthorizeCommand, if set, is the controller's check of a principal's command.
	AuthorizeCommand func(image *coord.Image, principal string, cmd coord.Command) error
	// Admit, if set, sees the current metadata before the node registers. Its error ends the start.
	Admit func(*coord.Image) error
	// BackfillRate is as in reconcile.Config.
	BackfillRate func(*coord.Image, wire.NodeID) int64
	// AuthorizePeer, if set, requires peer certificates to name their node, and checks
	// each request against that name.
	AuthorizePeer func(wire.NodeID, *rpc.Call) error
}

// An Archive reads what the metadata says about the object store.
type Archive interface {
	// End returns the offset up to which the store determines a partition's log, and the
	// leader epoch of the batch before it, if known.
	End(image *coord.Image, id wire.PartitionID) (wire.Offset, wire.Epoch)
	// Start returns the first offset of a partition whose local log starts at local.
	Start(image *coord.Image, id wire.PartitionID, local wire.Offset) wire.Offset
}

// A Listener is an address to advertise. One with port 0 is corrected when it opens.
type Listener struct {
	Name string // such as coord.ListenerClient
	Addr string // empty: the listener is off
	TLS  bool   // clients verify the host against the certificate
}

// An Env is a node's access to disk, time and network; see broker.Env.
type Env struct {
	FS     vfs.FS
	Boot   string
	NewID  func() wire.UUID
	Now    func() mem.Now
	Clock  *mem.Clock
	Time   *clustertime.Clock // the source of Now and Clock
	Log    *slog.Logger
	Events *events.Recorder

	Listen func(addr string) (net.Listener, error)
	Dial   wire.Dialer
	Stop   <-chan struct{} // aborts a start that waits for other nodes

	// QuickElections shortens the first founder's first election timeout, and a stopping
	// controller's wait for a successor, so that a test cluster starts and ends quickly.
	QuickElections bool

	// Manual starts no goroutine. The caller steps the metadata, the replicas and the
	// control jobs, and does so in Yield while the start waits. Its error aborts the start.
	Manual  bool
	Yield   func() error
	Connect peernet.Dialer // replaces Dial
	Probe   peernet.Prober // of a manual node; nil: client ports are not checked
}

// clustered reports whether the node can have peers.
func (c *Config) clustered() bool { return len(c.Founders) > 0 || c.PeerListen != "" }

// founderAddr returns the configured address of a founder, or "".
func (c *Config) founderAddr(node wire.NodeID) string {
	if i := slices.IndexFunc(c.Founders, func(p Peer) bool { return p.Node == node }); i >= 0 {
		return c.Founders[i].Addr
	}
	return ""
}

// peerTLS returns the configuration for a connection with a node; NoNode: with any.
func (c *Config) peerTLS(node wire.NodeID) *tls.Config {
	if c.AuthorizePeer != nil {
		return certs.BoundTo(c.Certs.Peers(), node)
	}
	return c.Certs.Peers()
}
