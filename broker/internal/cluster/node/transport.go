package node

import (
	"context"
	"errors"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A transport carries the calls of coord and repl, each on its channel.
type transport struct{ net *peernet.Network }

// forward passes a command to the controller.
func (t transport) forward(to wire.NodeID, command []byte, done func(coord.Result, error)) {
	r := new(peer.CommandResponse)
	t.net.Call(to, peernet.Command, &peer.CommandRequest{Command: command}, r, func(err error) {
		done(coord.Result{Offset: r.Offset, Topic: r.Topic, First: r.First, Count: r.Count}, err)
	})
}

// pull reads committed metadata from a voter.
func (t transport) pull(to wire.NodeID, request []byte, done func([]byte, error)) {
	r := new(peer.PullMetadataResponse)
	t.net.Call(to, peernet.Raft, &peer.PullMetadataRequest{Body: request}, r, func(err error) { done(r.Body, err) })
}

// callReplica carries replica fetches.
func (t transport) callReplica(to wire.NodeID, lane repl.Lane, req, resp wire.Message, done func(*mem.Buf, error)) {
	if lane == repl.LaneCatchUp {
		t.net.CallBuf(to, peernet.CatchUp, req, resp, done)
		return
	}
	t.net.Fetch(to, req.(*peer.ReplicaFetchRequest), resp, done)
}

// dialer returns the means to connect to other brokers until ctx is done.
func (e *Env) dialer(ctx context.Context, c *Config) peernet.Dialer {
	switch {
	case e.Connect != nil:
		return e.Connect
	case !c.clustered():
		return func(_ wire.NodeID, _ string, done func(peernet.Conn, error)) {
			done(nil, errors.New("this broker was started without peer-listen"))
		}
	}
	return peernet.NewDialer(ctx, e.Dial, c.ID, c.peerTLS)
}

// prober returns the means to check other brokers' client ports, or nil.
func (e *Env) prober(ctx context.Context, c *Config) peernet.Prober {
	switch {
	case c.SkipClientProbes:
		return nil
	case e.Manual:
		return e.Probe
	}
	return peernet.NewProber(ctx, e.Dial)
}
