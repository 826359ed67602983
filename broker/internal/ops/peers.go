package ops

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/manageapi"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// A PeerHandler serves a request of another broker, to which no quota or ACL applies.
type PeerHandler func(wire.Message, Reply)

func forPeer[R wire.Message](serve func(R, Reply)) PeerHandler {
	return func(req wire.Message, reply Reply) { serve(req.(R), reply) }
}

// asBroker lets other brokers call a client's handler, with the broker's own rights.
func asBroker[R wire.Message](serve func(*admission.Caller, R, Reply)) PeerHandler {
	return func(req wire.Message, reply Reply) { serve(nil, req.(R), reply) }
}

// afterBarrier serves with current metadata. Offsets that are stored with a leader epoch from
// before a failback would be taken for void ones.
func (s *Services) afterBarrier(serve PeerHandler) PeerHandler {
	return func(req wire.Message, reply Reply) {
		s.Node.Barrier(func(err error) { s.resume(err, reply, func() { serve(req, reply) }) })
	}
}

// PeerHandlers lists the services' requests on the peer listener. Package node serves
// those of consensus and replication.
func (s *Services) PeerHandlers() map[wire.API]PeerHandler {
	groups, txns, delays := groups(s), txns(s), delays(s)
	return map[wire.API]PeerHandler{
		wire.APIOffsetCommit: s.afterBarrier(forPeer(groups.commitMirrored)),
		wire.APIJoinTxn:      forPeer(txns.join),
		wire.APIWriteMarkers: forPeer(txns.writeMarkers),
		wire.APIResolveTxn:   forPeer(txns.resolve),
		wire.APIAbortTxn:     asBroker(txns.abort),
		wire.APIRelease:      forPeer(delays.Release),
		wire.APIImportDelays: forPeer(delays.Import),
		wire.APIMirrorCut:    forPeer(s.cutForPeer),
		wire.APICancelDelay:  forPeer(delays.CancelHere),

		// For the dead letters of share groups.
		wire.APIInitTxn: asBroker(txns.init),
		wire.APIProduce: forPeer(s.Coordinators.Shares.AppendLetters),
		wire.APIEndTxn:  asBroker(txns.end),
		wire.APITrim:    forPeer(s.Coordinators.Shares.TrimRetries),

		// This broker's part of an administrative request.
		wire.APINodeStatus:      forPeer(s.Local.Status),
		wire.APIHealth:          forPeer(s.Local.Health),
		wire.APIEvents:          forPeer(s.Local.Events),
		wire.APICompact:         forPeer(s.Logs.CompactFollower),
		wire.APIPurge:           forPeer(s.Logs.PurgeReplica),
		wire.APIBackup:          forPeer(s.Backups.ServePeer),
		wire.APIManage:          forPeer(s.manageLocal),
		wire.APIDescribeMirrors: forPeer(s.describeLocalMirrors),

		// For the console of another broker.
		wire.APIListGroups:    asBroker(groups.list),
		wire.APIDescribeGroup: asBroker(groups.describe),
		wire.APIListTxns:      forPeer(txns.listForPeer),
	}
}

func (s *Services) manageLocal(req *wire.ManageRequest, reply Reply) {
	switch req.Action {
	case manageapi.Overview:
		serveJSON(s.Reporter.ServeOverview, nil, req, reply)
	case manageapi.FinalPartitions:
		serveJSON(mirrored(s).ServeFinal, nil, req, reply)
	case manageapi.Backlog:
		serveJSON(groups(s).exchangeBacklog, nil, req, reply)
	case manageapi.LoadShares:
		serveJSON(s.Coordinators.Shares.Load, nil, req, reply)
	case manageapi.SaveShares:
		serveJSON(s.Coordinators.Shares.Save, nil, req, reply)
	case manageapi.ResumeShares:
		serveJSON(s.Coordinators.Shares.ServeResume, nil, req, reply)
	case manageapi.GroupDetails:
		serveJSON(groups(s).details, nil, req, reply)
	case manageapi.Sizes:
		serveJSON(s.Tenants.ServeSizes, nil, req, reply)
	case manageapi.Measure:
		serveJSON(s.Activity.MeasureLocal, nil, req, reply)
	case manageapi.ListSettings:
		serveJSON(s.Overrides.ListLocal, nil, req, reply)
	default:
		reply(nil, unknownAction(req.Action))
	}
}

// AuthorizePeer checks that a request on the peer listener speaks only for the node that
// the connection's certificate names.
func AuthorizePeer(node wire.NodeID, call *wire.Call) error {
	if call.API != wire.APIRaft && call.API != wire.APIReplicaFetch && call.API != wire.APICommand {
		return nil
	}
	req := call.API.NewRequest()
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
	case *wire.ReplicaFetchRequest:
		return append(nodes, r.Replica)
	case *wire.RaftRequest:
		for _, b := range r.Messages {
			if m, err := raft.DecodeMessage(b); err == nil {
				nodes = append(nodes, wire.NodeID(m.From.ID))
			}
		}
	case *wire.CommandRequest:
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
