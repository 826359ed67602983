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

func describeQuorum(c *conn, req *protocol.DescribeQuorumRequest) *protocol.DescribeQuorumResponse {
	q, err := awaitOn(c, onCluster, "", c.Operator.Quorum)
	if err != nil {
		return &protocol.DescribeQuorumResponse{Code: clusterErrors.code(err), Message: message(err)}
	}
	resp := new(protocol.DescribeQuorumResponse)
	resp.Topics = eachPartition(req.Topics, func(topic string, p *protocol.QuorumQuery, r *protocol.Quorum) {
		*r = protocol.Quorum{Partition: p.Partition, Code: protocol.UnknownTopicOrPartition}
		if topic == metadataTopic && p.Partition == 0 && len(req.Topics)+len(req.Topics[0].Partitions) == 2 {
			*r = quorumState(c.Image(), q, c.Data.Now().Wall)
		}
	})
	for _, m := range q.Members {
		if e, ok := address(c.Image().Broker(m.Node)); ok && m.Voter {
			resp.Nodes = append(resp.Nodes, protocol.QuorumNode{Node: e.Node, Listeners: []protocol.Listener{{Name: listenerName(c), Host: e.Host, Port: int16(e.Port)}}})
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

func addVoter(c *conn, req *protocol.AddVoterRequest) *protocol.MembershipResponse {
	node := wire.NodeID(req.Node)
	voters, err := currentVoters(c, req.ClusterID)
	switch {
	case err != nil:
	case slices.Contains(voters, node):
		err = errorf(protocol.DuplicateVoter, "node %d is a voter", node)
	default:
		err = setVoters(c, append(voters, node), millis(req.TimeoutMillis))
	}
	return membershipResponse(err)
}

func removeVoter(c *conn, req *protocol.RemoveVoterRequest) *protocol.MembershipResponse {
	voters, err := currentVoters(c, req.ClusterID)
	switch at := slices.Index(voters, wire.NodeID(req.Node)); {
	case err != nil:
	case at < 0 || req.Directory != metadataDir(c.Image().Broker(voters[at])):
		err = errorf(protocol.VoterNotFound, "node %d with this directory id is not a voter", req.Node)
	case len(voters) == 1:
		err = errorf(protocol.InvalidRequest, "the last voter cannot be removed")
	default:
		err = setVoters(c, slices.Delete(voters, at, at+1), maxAdminWait)
	}
	return membershipResponse(err)
}

func sortedVoters(c *conn) []wire.NodeID {
	return slices.Sorted(slices.Values(c.Operator.Node.Coord().Voters()))
}

func currentVoters(c *conn, clusterID string) ([]wire.NodeID, error) {
	err := onCurrentCluster(c)
	if err == nil && clusterID != "" && clusterID != c.clusterID() {
		err = errorf(protocol.InconsistentClusterID, "this is cluster %s", c.clusterID())
	}
	return sortedVoters(c), err
}

// setVoters waits for the change, since the next one starts from its result.
func setVoters(c *conn, voters []wire.NodeID, timeout time.Duration) error {
	slices.Sort(voters)
	err := c.submit(coord.SetVoters{Request: c.NewID(), Nodes: voters})
	if err == nil && !pollUntil(c, adminDeadline(timeout), func() bool { return slices.Equal(sortedVoters(c), voters) }) {
		return errorf(protocol.RequestTimedOut, "the change of voters has begun, but not ended")
	}
	return err
}

func unregisterBroker(c *conn, req *protocol.UnregisterBrokerRequest) *protocol.MembershipResponse {
	err := onCurrentCluster(c)
	switch b := c.Image().Broker(wire.NodeID(req.Node)); {
	case err != nil:
	case b == nil:
		err = errorf(protocol.BrokerIDNotRegistered, "there is no broker %d", req.Node)
	case !b.Fenced: // in Kafka it would register again; here it could never return
		err = errorf(protocol.InvalidRequest, "broker %[1]d is running; stop it, or run `teralog node decommission %[1]d`", b.Node)
	default:
		err = c.submit(coord.DecommissionBroker{Request: c.NewID(), Node: b.Node})
	}
	return membershipResponse(err)
}
