package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// greetTimeout bounds a request on a connection that no peernet.Network watches.
const greetTimeout = time.Second

// findCluster returns the cluster id for the first data directory; zero means the id
// that it has, or a random one.
func (n *Node) findCluster(dial peernet.Dialer) (id wire.UUID, err error) {
	c, fs := &n.config, n.env.FS
	formatted, err := storage.Formatted(fs, c.Dirs[0])
	used := func(path string) bool {
		formatted, _ := storage.Formatted(fs, path) // Dirs.openAll reports an error
		return formatted
	}
	switch {
	case err != nil:
		return id, err
	case c.Join == "" && len(c.Founders) > 0 && !slices.ContainsFunc(c.Dirs, used):
		return n.discoverCluster(dial)
	case c.Join == "", formatted && peernet.HasBook(fs, c.Dirs[0]): // a member does not depend on the node that it joined
		return id, nil
	}
	var hello wire.HelloResponse
	err = n.control.retry("the node to join", func(done func(error)) { greetSeed(c, dial, &hello, done) })
	n.addrs.seed = Peer{hello.Node, c.Join}
	return hello.Cluster, err
}

// A greeting is what an empty node learns from one founder.
type greeting struct {
	Peer
	cluster wire.UUID // zero: that node is empty too
	err     error
}

// discoverCluster asks the founders for the cluster's id. Meanwhile this node greets
// them with the zero id.
func (n *Node) discoverCluster(dial peernet.Dialer) (id wire.UUID, err error) {
	if err := n.openListeners(); err != nil {
		return id, err
	}
	c := &n.config
	others := slices.DeleteFunc(slices.Clone(c.Founders), func(p Peer) bool { return p.Node == c.ID })
	var chosen wire.UUID
	err = n.control.retry("the other nodes of the cluster", func(done func(error)) {
		greetings := make([]greeting, len(others))
		greeted := work.Countdown(len(others)+1, func() {
			var err error
			chosen, err = c.chooseCluster(greetings)
			done(err)
		})
		defer greeted()
		for i, p := range others {
			n.greet(dial, p, func(cluster wire.UUID, err error) {
				greetings[i] = greeting{p, cluster, err}
				greeted()
			})
		}
	})
	if err != nil {
		return id, err
	}
	return chosen, nil
}

// greet passes done the cluster id of a peer.
func (n *Node) greet(dial peernet.Dialer, p Peer, done func(wire.UUID, error)) {
	dial(p.Node, p.Addr, func(conn peernet.Conn, err error) {
		if err != nil {
			done(wire.UUID{}, err)
			return
		}
		cancel := n.After(greetTimeout, conn.Close)
		finish := func(cluster wire.UUID, err error) {
			cancel()
			conn.Close()
			done(cluster, err)
		}
		switch hello := conn.Hello(); {
		case hello.Node != p.Node:
			finish(wire.UUID{}, wire.Errorf(wire.CodeTimeout, "node %d has that address", hello.Node))
		case recovery.IsGeneration(hello.Cluster):
			recovery.Exchange(conn, recovery.Generation{}, func(g recovery.Generation, err error) { finish(g.Cluster, err) })
		default:
			finish(hello.Cluster, nil)
		}
	})
}

// chooseCluster returns the id that the other founders have, or zero if this node is to
// draw one: it is the lowest founder, and all others are empty. Errors are retriable.
func (c *Config) chooseCluster(greetings []greeting) (wire.UUID, error) {
	var none wire.UUID
	var member greeting
	var silent error
	for _, g := range greetings {
		switch {
		case g.err != nil:
			silent = cmp.Or[error](silent, wire.Errorf(wire.CodeTimeout, "%v: %v", g.Peer, g.err))
		case g.cluster == none:
		case member.cluster != none && g.cluster != member.cluster:
			return none, wire.Errorf(wire.CodeBusy, "%v belongs to cluster %v and %v to cluster %v; correct --peers",
				member.Peer, member.cluster, g.Peer, g.cluster)
		default:
			member = g
		}
	}
	if member.cluster != none {
		return member.cluster, nil
	}
	if first := c.Founders[0]; silent == nil && first.Node != c.ID {
		return none, wire.Errorf(wire.CodeBusy, "%v has not founded the cluster yet", first)
	}
	return none, silent
}
