package node

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/migrate"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// foreignFor is how long a refused broker is remembered: several redials.
const foreignFor = 15 * time.Second

// foreignPeers holds the members at whose address another cluster or an old release responds.
// It is safe for concurrent use.
type foreignPeers struct {
	mu   sync.Mutex
	seen map[wire.NodeID]foreignPeer
}

type foreignPeer struct {
	node    wire.NodeID
	cluster wire.UUID // zero: it was refused for its release
	until   time.Duration
}

// add remembers a refusal, and returns whether it is the first of a run.
func (f *foreignPeers) add(node wire.NodeID, cluster wire.UUID, now time.Duration) (first bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.seen == nil {
		f.seen = map[wire.NodeID]foreignPeer{}
	}
	first = f.seen[node].until <= now
	f.seen[node] = foreignPeer{node, cluster, now + foreignFor}
	return first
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
func (n *Node) meetForeign(node wire.NodeID, conn peernet.Conn) {
	defer n.guard.Meet(conn)
	cluster, now := conn.Hello().Cluster, n.Now().Mono
	if cluster == (wire.UUID{}) || cluster == n.Cluster() || recovery.IsGeneration(cluster) {
		return
	}
	if n.foreign.add(node, cluster, now) {
		n.env.Log.Error("refusing a broker of another cluster", "node", node, "its_cluster", cluster, "cluster", n.Cluster())
	}
	founders := slices.DeleteFunc(n.foreign.current(now), func(p foreignPeer) bool {
		return p.cluster != cluster || n.config.founderAddr(p.node) == ""
	})
	if n.State() == Starting && len(founders) > len(n.config.Founders)/2 {
		n.control.fail(exitcode.With(exitcode.Config, fmt.Errorf(
			"%s belongs to cluster %v, but its peers belong to cluster %v; correct --peers or --data-dir",
			n.config.Dirs[0], n.Cluster(), cluster)))
	}
}

// refusingOldPeers returns a dialer that fails at the greeting of a release before build.OldestPeer.
func (n *Node) refusingOldPeers(dial peernet.Dialer) peernet.Dialer {
	return func(node wire.NodeID, addr string, done func(peernet.Conn, error)) {
		dial(node, addr, func(conn peernet.Conn, err error) {
			if err != nil || !build.IsOldPeer(conn.Hello().Software) {
				done(conn, err)
				return
			}
			conn.Close()
			err = fmt.Errorf("%s runs a release before %s; %s", addr, build.OldestPeer, migrate.WaysForward)
			if n.foreign.add(node, wire.UUID{}, n.Now().Mono) {
				n.env.Log.Error("refusing a broker of an old release", "node", conn.Hello().Node, "err", err)
			}
			done(nil, err)
		})
	}
}

// ProbeForeign reports the members at whose address another cluster or an old release responds.
func (n *Node) ProbeForeign(r *health.Report) {
	for _, p := range n.foreign.current(n.Now().Mono) {
		switch b := n.Image().Broker(p.node); {
		case b == nil:
		case p.cluster == wire.UUID{}:
			r.Problem("old_broker", fmt.Sprintf("node %d runs a release before %s; upgrade its binary", p.node, build.OldestPeer), "teralog node ls")
		case b.Fenced:
			text := fmt.Sprintf("the broker at the address of node %d belongs to another cluster, %v", p.node, p.cluster)
			r.Problem("foreign_broker", text, "teralog node ls")
		}
	}
}

// refuseTwin ends the start if another process of this cluster has this node's number
// and listens at addr, which may be empty. It then calls done with nil in any case.
func (n *Node) refuseTwin(dial peernet.Dialer, addr string, done func(error)) {
	if addr == "" {
		done(nil)
		return
	}
	dial(n.config.ID, addr, func(conn peernet.Conn, err error) {
		if err != nil {
			done(nil)
			return
		}
		cancel := n.After(greetTimeout, conn.Close)
		hello, resp := conn.Hello(), new(peer.BrokerHeartbeatResponse)
		conn.GoBuf(&peer.BrokerHeartbeatRequest{}, resp, func(buf *mem.Buf, err error) {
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
