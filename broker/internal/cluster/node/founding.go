package node

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// greetSeed fills hello from the join address, and checks that it is another node's
// peer listener.
func greetSeed(c *Config, dial peernet.Dialer, hello *wire.HelloResponse, done func(error)) {
	dial(wire.NoNode, c.Join, func(conn peernet.Conn, err error) {
		if err != nil {
			done(wire.Errorf(wire.CodeTimeout, "join %s: %v", c.Join, err))
			return
		}
		if *hello = conn.Hello(); recovery.IsGeneration(hello.Cluster) {
			recovery.Exchange(conn, recovery.Generation{}, func(g recovery.Generation, err error) {
				conn.Close()
				hello.Cluster = g.Cluster
				done(c.checkSeed(hello.Node, err))
			})
			return
		}
		conn.GoBuf(&peer.IntroduceRequest{Node: c.ID}, &peer.IntroduceResponse{}, func(buf *mem.Buf, err error) {
			if buf != nil {
				buf.Release()
			}
			conn.Close()
			if err == nil && hello.Cluster == (wire.UUID{}) {
				err = errors.New("it has no cluster yet")
			}
			done(c.checkSeed(hello.Node, err))
		})
	})
}

// A founder decides whether a node without metadata starts a new cluster.
type founder struct {
	config  *Config
	control *control
	net     peernet.Caller
	log     *slog.Logger
	disk    wire.UUID // the id of the metadata's directory, which identifies a voter
}

// firstVoters returns the voters of a new cluster, or none if this node is not
// to found one. The lowest-numbered peer founds it, once all the others have
// said that they hold no metadata. If one does, this node has lost its disk.
func (f *founder) firstVoters() (raft.Members, error) {
	c := f.config
	outranked := slices.ContainsFunc(c.Founders, func(p Peer) bool { return p.Node < c.ID })
	if c.Join != "" || outranked || len(c.Founders) > 0 && c.founderAddr(c.ID) == "" {
		return raft.Members{}, nil
	}
	members := raft.Members{Voters: []raft.Peer{{ID: raft.NodeID(c.ID), Incarnation: raft.UUID(f.disk)}}}
	responses := make([]*peer.IntroduceResponse, len(c.Founders))
	if err := f.control.retry("the other nodes of the new cluster", func(done func(error)) { f.introduce(responses, done) }); err != nil {
		return raft.Members{}, err
	}
	for i, r := range responses {
		if r == nil {
			continue
		}
		if !r.Fresh {
			f.log.Warn("another node holds metadata already; this one rejoins its cluster", "node", c.Founders[i].Node)
			return raft.Members{}, nil
		}
		members.Voters = append(members.Voters, raft.Peer{ID: raft.NodeID(c.Founders[i].Node), Incarnation: raft.UUID(r.Incarnation)})
	}
	return members, nil
}

// introduce fills responses, which is parallel to the founders. It succeeds if one of
// them holds metadata, or if all can found a cluster at this level.
func (f *founder) introduce(responses []*peer.IntroduceResponse, done func(error)) {
	errs := make([]error, len(responses))
	responded := work.Countdown(len(responses)+1, func() {
		if slices.ContainsFunc(responses, func(r *peer.IntroduceResponse) bool { return r != nil && !r.Fresh }) {
			errs = nil
		}
		done(errors.Join(errs...))
	})
	defer responded()
	for i, p := range f.config.Founders {
		if p.Node == f.config.ID {
			responded()
			continue
		}
		r := new(peer.IntroduceResponse)
		f.net.Call(p.Node, peernet.Raft, &peer.IntroduceRequest{Node: f.config.ID, Incarnation: f.disk}, r, func(err error) {
			if errs[i] = err; err != nil {
				responded()
				return
			}
			responses[i] = r
			AskLevel(f.net, p.Node, func(level coord.Level, err error) {
				if errs[i] = err; err == nil && level < f.config.Level {
					errs[i] = wire.Errorf(wire.CodeBusy, "node %d runs an older version; found a cluster with the same binary on all nodes", p.Node)
				}
				responded()
			})
		})
	}
}

// checkSeed judges the response to an introduction at the join address.
func (c *Config) checkSeed(node wire.NodeID, err error) error {
	switch {
	case errors.Is(err, wire.CodeUnsupported):
		return exitcode.With(exitcode.Config, fmt.Errorf("join: %s serves clients; give the node's peer-listen address", c.Join))
	case err != nil:
		return wire.Errorf(wire.CodeTimeout, "join %s: %v", c.Join, err)
	case node == c.ID:
		return exitcode.With(exitcode.Config, fmt.Errorf("join: %s is node %d too; choose another number with --node", c.Join, node))
	}
	return nil
}

// AskLevel finds the highest feature level that a node supports.
func AskLevel(peers peernet.Caller, node wire.NodeID, done func(coord.Level, error)) {
	resp := new(peer.BrokerHeartbeatResponse)
	peers.Call(node, peernet.Heartbeat, &peer.BrokerHeartbeatRequest{}, resp, func(err error) {
		done(coord.Level(resp.MaxLevel), err)
	})
}
