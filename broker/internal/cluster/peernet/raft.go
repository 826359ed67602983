package peernet

import (
	"bytes"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	maxRaftRequest = 1 << 20  // bytes after which a request takes no more messages
	maxRaftBacklog = 64 << 20 // unsent bytes per node; Raft resends what is dropped

	// Raft has its own responses, so requests ask for one only this often, to
	// detect a dead connection.
	raftProbeEvery = 250 * time.Millisecond
)

// A RaftTransport is a raft.Transport over a Network.
type RaftTransport struct {
	net *Network

	mu      sync.Mutex
	targets []*raftTarget
}

type raftTarget struct {
	node      wire.NodeID
	batch     [][]byte // encoded messages for the next request
	bytes     int64    // of batch
	nextProbe time.Duration
	backlog   atomic.Int64
}

// NewRaftTransport returns a transport that uses n's Raft channel.
func NewRaftTransport(n *Network) *RaftTransport { return &RaftTransport{net: n} }

// Send implements raft.Transport. Messages for one node share a request.
func (t *RaftTransport) Send(ms []raft.Message) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range ms {
		to := t.target(wire.NodeID(ms[i].To.ID))
		if to.node == t.net.config.Self || to.backlog.Load() >= maxRaftBacklog {
			continue // the former is this node's previous incarnation
		}
		m := raft.AppendMessage(nil, &ms[i])
		to.batch, to.bytes = append(to.batch, m), to.bytes+int64(len(m))
		if to.bytes >= maxRaftRequest {
			t.flush(to)
		}
	}
	for _, to := range t.targets {
		if len(to.batch) > 0 {
			t.flush(to)
		}
	}
}

func (t *RaftTransport) target(node wire.NodeID) *raftTarget {
	i := slices.IndexFunc(t.targets, func(to *raftTarget) bool { return to.node == node })
	if i < 0 {
		i, t.targets = len(t.targets), append(t.targets, &raftTarget{node: node})
	}
	return t.targets[i]
}

func (t *RaftTransport) flush(to *raftTarget) {
	now, size := t.net.config.Now().Mono, to.bytes
	req := &peer.RaftRequest{Answer: now >= to.nextProbe, Messages: to.batch}
	if req.Answer {
		to.nextProbe = now + raftProbeEvery
		req.ReplyTo = t.net.config.Address(t.net.config.Self, Raft)
	}
	to.batch, to.bytes = nil, 0
	to.backlog.Add(size)
	t.net.Call(to.node, Raft, req, &peer.RaftResponse{}, func(error) { to.backlog.Add(-size) })
}

// ServeRaft passes the messages of a RaftRequest to deliver and ends the call.
// replyTo is the sender's address, if the request has it.
func ServeRaft(c *rpc.Call, deliver func(m raft.Message, replyTo string)) {
	var req peer.RaftRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	for _, b := range req.Messages {
		m, err := raft.DecodeMessage(bytes.Clone(b)) // entries outlive the frame
		if err != nil {
			c.ReplyError(wire.Errorf(wire.CodeInvalidRequest, "%v", err))
			return
		}
		deliver(m, req.ReplyTo)
	}
	if req.Answer {
		c.Reply(&peer.RaftResponse{})
	} else {
		c.NoReply()
	}
}
