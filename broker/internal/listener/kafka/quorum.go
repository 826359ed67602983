package kafka

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// metadataTopic is Kafka's name for the metadata log.
const metadataTopic = "__cluster_metadata"

// metadataDir returns the id of a broker's metadata directory, or zero.
func metadataDir(b *coord.Broker) [16]byte {
	if b == nil || len(b.Dirs) == 0 {
		return [16]byte{}
	}
	return b.Dirs[0].ID
}

// A clusterHandler serves the requests about brokers, leaders and placement.
type clusterHandler struct {
	*request
	clusterID string
}

func (h *clusterHandler) describeQuorum(req *protocol.DescribeQuorumRequest) *protocol.DescribeQuorumResponse {
	q, err := h.ops.Quorum()
	if err != nil {
		return &protocol.DescribeQuorumResponse{Code: clusterErrors.code(err), Message: message(err)}
	}
	resp, refused := new(protocol.DescribeQuorumResponse), len(req.Topics) > 0
	resp.Topics = eachPartition(req.Topics, func(topic string, p *protocol.QuorumQuery, r *protocol.Quorum) {
		*r = protocol.Quorum{Partition: p.Partition, Code: protocol.UnknownTopicOrPartition}
		if topic == metadataTopic && p.Partition == 0 && len(req.Topics)+len(req.Topics[0].Partitions) == 2 {
			*r, refused = quorumState(h.image(), q, h.now().Wall), false
		}
	})
	for _, m := range q.Members {
		if e, ok := h.listener.address(h.image().Broker(m.Node)); ok && m.Voter && !refused {
			resp.Nodes = append(resp.Nodes, protocol.QuorumNode{Node: e.Node, Listeners: []protocol.Listener{{Name: h.listenerName(), Host: e.Host, Port: int16(e.Port)}}})
		}
	}
	return resp
}

func quorumState(image *coord.Image, q *admin.Quorum, now int64) protocol.Quorum {
	state := protocol.Quorum{Leader: int32(q.Leader), LeaderEpoch: int32(q.Term), HighWatermark: int64(q.End)}
	for _, m := range q.Members {
		r := protocol.QuorumReplica{Node: int32(m.Node), Directory: metadataDir(image.Broker(m.Node)), End: int64(m.End), LastFetch: -1, LastCaughtUp: -1}
		if m.End >= 0 {
			r.LastFetch = now
		}
		if m.End == q.End {
			r.LastCaughtUp = now
		}
		if m.Voter {
			state.Voters = append(state.Voters, r)
		} else {
			state.Observers = append(state.Observers, r)
		}
	}
	return state
}

func membershipResponse(err error) *protocol.MembershipResponse {
	return &protocol.MembershipResponse{Code: clusterErrors.code(err), Message: message(err)}
}

func (h *clusterHandler) addVoter(req *protocol.AddVoterRequest) *protocol.MembershipResponse {
	node := wire.NodeID(req.Node)
	voters, err := h.currentVoters(req.ClusterID)
	switch {
	case err != nil:
	case slices.Contains(voters, node):
		err = errorf(protocol.DuplicateVoter, "node %d is a voter", node)
	default:
		err = h.setVoters(append(voters, node), millis(req.TimeoutMillis))
	}
	return membershipResponse(err)
}

func (h *clusterHandler) removeVoter(req *protocol.RemoveVoterRequest) *protocol.MembershipResponse {
	voters, err := h.currentVoters(req.ClusterID)
	switch at := slices.Index(voters, wire.NodeID(req.Node)); {
	case err != nil:
	case at < 0 || req.Directory != metadataDir(h.image().Broker(voters[at])):
		err = errorf(protocol.VoterNotFound, "node %d with this directory id is not a voter", req.Node)
	case len(voters) == 1:
		err = errorf(protocol.InvalidRequest, "the last voter cannot be removed")
	default:
		err = h.setVoters(slices.Delete(voters, at, at+1), maxAdminWait)
	}
	return membershipResponse(err)
}

func (h *clusterHandler) currentVoters(clusterID string) ([]wire.NodeID, error) {
	list, err := h.ops.Voters()
	if err != nil {
		return nil, err
	}
	if clusterID != "" && clusterID != h.clusterID {
		err = errorf(protocol.InconsistentClusterID, "this is cluster %s", h.clusterID)
	}
	return list(), err
}

// setVoters waits for the change, since the next one starts from its result.
func (h *clusterHandler) setVoters(voters []wire.NodeID, timeout time.Duration) error {
	list, err := h.ops.Voters()
	if err != nil {
		return err
	}
	slices.Sort(voters)
	err = h.change(&wire.AlterClusterRequest{Request: h.newID(), Action: wire.ClusterSetVoters, Nodes: voters})
	changed := func() bool { return slices.Equal(list(), voters) }
	if err == nil && !h.pollUntil(adminDeadline(timeout), changed) {
		return errorf(protocol.RequestTimedOut, "the change of voters has begun, but not ended")
	}
	return err
}

func (h *clusterHandler) unregisterBroker(req *protocol.UnregisterBrokerRequest) *protocol.MembershipResponse {
	err := h.onCurrentCluster()
	switch b := h.image().Broker(wire.NodeID(req.Node)); {
	case err != nil:
	case b == nil:
		err = errorf(protocol.BrokerIDNotRegistered, "there is no broker %d", req.Node)
	case !b.Fenced: // in Kafka it would register again; here it could never return
		err = errorf(protocol.InvalidRequest, "broker %[1]d is running; stop it, or run `teralog node decommission %[1]d`", b.Node)
	default:
		err = h.change(&wire.AlterClusterRequest{Request: h.newID(), Action: wire.ClusterDecommission, Node: b.Node})
	}
	return membershipResponse(err)
}
