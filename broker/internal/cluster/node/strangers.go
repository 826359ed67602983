package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/peer"
	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/internal/exitcode"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// foreignFor is how long a broker of another cluster is remembered: several redials.
const foreignFor = 15 * time.Second

// foreignPeers holds the members at whose address another cluster responds. It is safe
// for concurrent use.
type foreignPeers struct {
	mu   sync.Mutex
	seen map[wire.NodeID]foreignPeer
}

type foreignPeer struct {
	node    wire.NodeID
	cluster wire.UUID
	until   time.Duration
}

func (f *foreignPeers) add(p foreignPeer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.seen == nil {
		f.seen = map[wire.NodeID]foreignPeer{}
	}
	f.seen[p.node] = p
}

// current returns the recent ones, ascending by node.
func (f *foreignPeers) current(now time.Duration) []foreignPeer {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.seen, func(_ wire.NodeID, p foreignPeer) bool { return p.until <= now })
	return slices.SortedFunc(maps.Values(f.seen), func(a, b foreignPeer) int { return int(a.node - b.node) })
}

// meetForeign takes over a connection to a node that greeted with another id. A start
// ends if most founders belong to one other cluster.
func (n *Node) meetForeign(node wire.NodeID, conn peer.Conn) {
	defer n.guard.Meet(conn)
	cluster, now := conn.Hello().Cluster, n.Now().Mono
	if cluster == (wire.UUID{}) || cluster == n.Cluster() || recovery.IsGeneration(cluster) {
		return
	}
	if !slices.ContainsFunc(n.foreign.current(now), func(p foreignPeer) bool { return p.node == node }) {
		n.env.Log.Error("refusing a broker of another cluster", "node", node, "its_cluster", cluster, "cluster", n.Cluster())
	}
	n.foreign.add(foreignPeer{node, cluster, now + foreignFor})
	founders := slices.DeleteFunc(n.foreign.current(now), func(p foreignPeer) bool {
		return p.cluster != cluster || n.config.founderAddr(p.node) == ""
	})
	if n.State() == Starting && len(founders) > len(n.config.Founders)/2 {
		n.control.fail(exitcode.With(exitcode.Config, fmt.Errorf(
			"%s belongs to cluster %v, but its peers belong to cluster %v; correct --peers or --data-dir",
			n.config.Dirs[0], n.Cluster(), cluster)))
	}
}

// ProbeForeign reports the members at whose address another cluster responds.
func (n *Node) ProbeForeign(r *health.Report) {
	for _, p := range n.foreign.current(n.Now().Mono) {
		if b := n.Image().Broker(p.node); b != nil && b.Fenced {
			text := fmt.Sprintf("the broker at the address of node %d belongs to another cluster, %v", p.node, p.cluster)
			r.Problem("foreign_broker", text, "teralog node ls")
		}
	}
}

// refuseTwin ends the start if another process of this cluster has this node's number
// and listens at addr, which may be empty. It then calls done with nil in any case.
func (n *Node) refuseTwin(dial peer.Dialer, addr string, done func(error)) {
	if addr == "" {
		done(nil)
		return
	}
	dial(n.config.ID, addr, func(conn peer.Conn, err error) {
		if err != nil {
			done(nil)
			return
		}
		cancel := n.After(greetTimeout, conn.Close)
		hello, resp := conn.Hello(), new(wire.BrokerHeartbeatResponse)
		conn.GoBuf(&wire.BrokerHeartbeatRequest{}, resp, func(buf *mem.Buf, err error) {
			if buf != nil {
				buf.Release()
			}
			cancel()
			conn.Close()
			sameNode := hello.Node == n.config.ID && hello.Cluster == n.guard.PeerID()
			if err == nil && sameNode && resp.Incarnation != n.incarnation && n.State() == Starting {
				n.control.fail(fmt.Errorf("node %d is already running at %s; choose another number with --node, "+
					"and start a new broker with empty data directories", n.config.ID, addr))
			}
			done(nil)
		})
	})
}
