package ops

import (
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

// AuthorizePeer checks that a request on the peer listener speaks only for the node that
// the connection's certificate names.
func AuthorizePeer(node wire.NodeID, call *rpc.Call) error {
	if call.API != peer.APIRaft && call.API != peer.APIReplicaFetch && call.API != peer.APICommand {
		return nil
	}
	req := peer.NewRequest(call.API)
	if err := call.Decode(req); err != nil {
		return err
	}
	for _, claimed := range senders(req) {
		if claimed != node {
			return wire.Errorf(wire.CodeDenied, "the certificate of node %d cannot act as node %d", node, claimed)
		}
	}
	return nil
}

// senders returns the nodes that a request claims to come from. The handlers
// refuse whatever does not decode.
func senders(req wire.Message) (nodes []wire.NodeID) {
	switch r := req.(type) {
	case *peer.ReplicaFetchRequest:
		return append(nodes, r.Replica)
	case *peer.RaftRequest:
		for _, b := range r.Messages {
			if m, err := raft.DecodeMessage(b); err == nil {
				nodes = append(nodes, wire.NodeID(m.From.ID))
			}
		}
	case *peer.CommandRequest:
		cmd, _ := coord.ReadCommand(r.Command)
		if node := commandSender(cmd); node != wire.NoNode {
			return append(nodes, node)
		}
	}
	return nodes
}

// commandSender returns the node of a command that a broker submits about itself.
func commandSender(cmd coord.Command) wire.NodeID {
	switch c := cmd.(type) {
	case coord.As:
		return commandSender(c.Command)
	case coord.RegisterBroker:
		return c.Node
	case coord.StopBroker:
		return c.Node
	case coord.SetFailedDirs:
		return c.Node
	case coord.LeaveISR:
		return c.Node
	case coord.AlterISR:
		return c.Node
	case coord.ReportLogEnds:
		return c.Node
	case coord.OfferLogs:
		return c.Node
	case coord.DisputeLeaders:
		return c.Node
	case coord.EndDirMove:
		return c.Node
	case coord.ConfirmDeleted:
		return c.Node
	}
	return wire.NoNode
}
