package broker

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// newCluster derives the id of the cluster that these nodes found, so that all
// of them format their directories alike.
func newCluster(nodes []PeerAddr) (id wire.UUID) {
	sum := sha256.Sum256(fmt.Append(nil, nodes))
	copy(id[:], sum[:])
	return id
}

// findCluster returns the cluster id for the first data directory. Zero means
// the id it has, or a new one.
func (b *Broker) findCluster(dial peer.Dialer) (id wire.UUID, err error) {
	formatted, err := storage.Formatted(b.env.FS, b.config.Dirs()[0])
	if err != nil {
		return id, err
	}
	if b.config.Join == "" {
		if !formatted && len(b.config.Peers) > 0 {
			id = newCluster(b.config.Peers)
		}
		return id, nil
	}
	var hello wire.HelloResponse
	greet := func(done func(error)) {
		dial(wire.NoNode, b.config.Join, func(c peer.Conn, err error) {
			if err != nil {
				done(wire.Errorf(wire.CodeTimeout, "join %s: %v", b.config.Join, err))
				return
			}
			hello = c.Hello()
			c.GoBuf(&wire.IntroduceRequest{Node: b.config.Node}, &wire.IntroduceResponse{}, func(buf *mem.Buf, err error) {
				if buf != nil {
					buf.Release()
				}
				c.Close()
				done(b.checkSeed(hello.Node, err))
			})
		})
	}
	if formatted && peer.HasBook(b.env.FS, b.config.Dirs()[0]) {
		return id, nil // it is a member, and does not depend on that one node
	}
	if err := b.insist("the node to join", greet); err != nil {
		return id, err
	}
	b.seed = PeerAddr{hello.Node, b.config.Join}
	return hello.Cluster, nil
}

// checkSeed judges the response to an introduction at the join address.
func (b *Broker) checkSeed(node wire.NodeID, err error) error {
	switch {
	case errors.Is(err, wire.CodeUnsupported):
		return &exitError{exitConfig, fmt.Errorf("join: %s serves clients; give the node's peer-listen address", b.config.Join)}
	case err != nil:
		return wire.Errorf(wire.CodeTimeout, "join %s: %v", b.config.Join, err)
	case node == b.config.Node:
		return &exitError{exitConfig, fmt.Errorf("join: %s is node %d too; choose another number with --node", b.config.Join, node)}
	}
	return nil
}

// seeds returns the other nodes that this one can dial without metadata.
func (b *Broker) seeds() []wire.NodeID {
	nodes := b.book.Nodes()
	for _, p := range append([]PeerAddr{b.seed}, b.config.Peers...) {
		if p.Addr != "" && p.Node != b.config.Node && !slices.Contains(nodes, p.Node) {
			nodes = append(nodes, p.Node)
		}
	}
	return nodes
}

// firstVoters returns the voters of a new cluster, or none if this node is not
// to found one. The lowest-numbered peer founds it, once all the others have
// said that they hold no metadata. If one does, this node has lost its disk.
func (b *Broker) firstVoters() (raft.Members, error) {
	c := &b.config
	outranked := slices.ContainsFunc(c.Peers, func(p PeerAddr) bool { return p.Node < c.Node })
	if c.Join != "" || outranked || len(c.Peers) > 0 && c.listedAddr(c.Node) == "" {
		return raft.Members{}, nil
	}
	members := raft.Members{Voters: []raft.Peer{{ID: raft.NodeID(c.Node), Incarnation: raft.UUID(b.dirs[0].ID())}}}
	answers := make([]*wire.IntroduceResponse, len(c.Peers))
	if err := b.insist("the other nodes of the new cluster", func(done func(error)) { b.introduce(answers, done) }); err != nil {
		return raft.Members{}, err
	}
	for i, r := range answers {
		if r == nil {
			continue
		}
		if !r.Fresh {
			b.log.Warn("another node holds metadata already; this one rejoins its cluster", "node", c.Peers[i].Node)
			return raft.Members{}, nil
		}
		members.Voters = append(members.Voters, raft.Peer{ID: raft.NodeID(c.Peers[i].Node), Incarnation: raft.UUID(r.Incarnation)})
	}
	return members, nil
}

// introduce fills answers, which is parallel to the configured peers. It succeeds
// if one of them holds metadata, or if all can found a cluster at this level.
func (b *Broker) introduce(answers []*wire.IntroduceResponse, done func(error)) {
	errs := make([]error, len(answers))
	answered := countdown(len(answers)+1, func() {
		if slices.ContainsFunc(answers, func(r *wire.IntroduceResponse) bool { return r != nil && !r.Fresh }) {
			errs = nil
		}
		done(errors.Join(errs...))
	})
	defer answered()
	for i, p := range b.config.Peers {
		if p.Node == b.config.Node {
			answered()
			continue
		}
		r := new(wire.IntroduceResponse)
		b.net.Call(p.Node, peer.Raft, &wire.IntroduceRequest{Node: b.config.Node, Incarnation: b.dirs[0].ID()}, r, func(err error) {
			if errs[i] = err; err != nil {
				answered()
				return
			}
			answers[i] = r
			b.askLevel(p.Node, func(level coord.Level, err error) {
				if errs[i] = err; err == nil && level < b.foundingLevel() {
					errs[i] = wire.Errorf(wire.CodeBusy, "node %d runs an older version; found a cluster with the same binary on all nodes", p.Node)
				}
				answered()
			})
		})
	}
}

func (b *Broker) foundingLevel() coord.Level { return cmp.Or(b.env.Level, coord.MaxLevel) }

// countdown returns a function whose n-th call runs done. Any goroutine may call it.
func countdown(n int, done func()) func() {
	var calls atomic.Int64
	return func() {
		if calls.Add(1) == int64(n) {
			done()
		}
	}
}
