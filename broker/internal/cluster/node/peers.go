package node

import (
	"bytes"
	"maps"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// Handlers maps APIs to the functions that serve them. None may block.
type Handlers map[wire.API]func(*rpc.Call)

// route publishes the node's own peer handlers together with those of the services.
func (n *Node) route(services Handlers) {
	handlers := Handlers{
		peer.APIIntroduce:        n.serveIntroduce,
		peer.APIRaft:             func(c *rpc.Call) { peernet.ServeRaft(c, n.deliverRaft) },
		peer.APICommand:          n.serveCommand,
		peer.APIPullMetadata:     n.servePull,
		peer.APIBrokerHeartbeat:  n.serveHeartbeat,
		peer.APIDescribeReplicas: n.serveDescribeReplicas,
	}
	for _, api := range repl.PeerAPIs() {
		handlers[api] = n.set.ServePeer
	}
	maps.Copy(handlers, services)
	n.handlers.Store(&handlers)
}

// ServePeer serves a request from another broker. It may be called during Open.
func (n *Node) ServePeer(c *rpc.Call) {
	starting := n.State() == Starting // first, since handlers are added until it changes
	if handlers := n.handlers.Load(); handlers != nil && (*handlers)[c.API] != nil {
		(*handlers)[c.API](c)
	} else if starting {
		c.ReplyError(&wire.Error{Code: wire.CodeBusy, Message: "the node is starting", RetryAfter: startRetry})
	} else {
		c.ReplyError(wire.Errorf(wire.CodeUnsupported, "%v is not served to peers", c.API))
	}
}

func (n *Node) deliverRaft(m raft.Message, replyTo string) {
	if n.rejoining() {
		return
	}
	from := wire.NodeID(m.From.ID)
	// A clone must not draw the connections of its running original to itself.
	if replyTo != "" && wire.UUID(m.Cluster) == n.Cluster() && !n.detector.Hears(from) {
		n.addrs.book.Hear(from, replyTo, n.env.Now().Mono)
	}
	n.coord.Deliver(m)
}

func (n *Node) serveIntroduce(c *rpc.Call) {
	c.Reply(&peer.IntroduceResponse{Incarnation: n.dirs.Metadata().ID(), Fresh: n.coord.Fresh() && n.guard.Index == 0})
}

func (n *Node) serveHeartbeat(c *rpc.Call) {
	var req peer.BrokerHeartbeatRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	c.DropBody()
	arrived := n.Now().Mono
	n.After(liveness.Hold(time.Duration(req.WaitMillis)*time.Millisecond, arrived), func() {
		resp := &peer.BrokerHeartbeatResponse{
			Incarnation: n.incarnation, Applied: n.reconciler.Applied(), MaxLevel: uint16(coord.MaxLevel), Dirs: *n.dirs.reports.Load(),
		}
		n.detector.Report(resp)
		if req.Delays {
			resp.Delays = n.detector.Delays()
		}
		resp.Padding = make([]byte, min(req.Padding, liveness.MaxPadding))
		resp.HeldMicros = uint32((n.Now().Mono - arrived).Microseconds())
		c.Reply(resp)
	})
}

func (n *Node) serveCommand(c *rpc.Call) {
	var req peer.CommandRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	cmd, err := coord.ReadCommand(bytes.Clone(req.Command))
	if err != nil {
		c.ReplyError(wire.Errorf(wire.CodeInvalidRequest, "%v", err))
		return
	}
	c.DropBody()
	n.coord.SubmitHere(cmd, func(r coord.Result, err error) {
		respond(c, &peer.CommandResponse{Offset: r.Offset, Topic: r.Topic, First: r.First, Count: r.Count}, err)
	})
}

func (n *Node) servePull(c *rpc.Call) {
	var req peer.PullMetadataRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	if own := n.guard.Serve(req.Body); own != nil {
		c.Reply(&peer.PullMetadataResponse{Body: own})
		return
	}
	if n.rejoining() || n.detector.Stale() { // it may hear the controller and yet get no entries
		c.ReplyError(wire.Errorf(wire.CodeNotLeader, "node %d has no current metadata", n.config.ID))
		return
	}
	n.coord.ServePull(req.Body, func(body []byte, err error) { respond(c, &peer.PullMetadataResponse{Body: body}, err) })
}

func (n *Node) serveDescribeReplicas(c *rpc.Call) {
	var req peer.DescribeReplicasRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	var topic wire.TopicID // a request for one topic waits until its logs are open
	if ids := req.Partitions; len(ids) > 0 && ids[0].Topic == ids[len(ids)-1].Topic {
		topic = ids[0].Topic
	}
	n.reconciler.Await(req.Index, topic, func(err error) {
		if err != nil && len(req.Partitions) == 0 { // otherwise each description carries its own code
			c.ReplyError(err)
			return
		}
		var resp peer.DescribeReplicasResponse
		image := n.Image()
		for _, id := range req.Partitions {
			resp.Replicas = append(resp.Replicas, n.DescribeReplica(image, id, req.BeforeGrowth))
		}
		c.Reply(&resp)
	})
}

func respond(c *rpc.Call, resp wire.Message, err error) {
	if err != nil {
		c.ReplyError(err)
		return
	}
	c.Reply(resp)
}
