package kafka

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// The types of elections.
const (
	electPreferred = iota
	electUnclean
)

type election struct {
	id        wire.PartitionID
	preferred wire.NodeID
	outcome   *protocol.PartitionOutcome
}

func needsElection(p *coord.Partition, kind int8) bool {
	return p.Leader == wire.NoNode || kind == electPreferred && p.Leader != p.Replicas[0]
}

func (h *clusterHandler) electLeaders(req *protocol.ElectLeadersRequest) *protocol.ElectLeadersResponse {
	refusal := h.onCurrentCluster()
	if refusal == nil && req.Type != electPreferred && req.Type != electUnclean {
		refusal = h.notServed(protocol.InvalidRequest, "election type %d", req.Type)
	}
	image := h.image()
	if refusal == nil && req.Topics == nil {
		h.forSelected(image, nil, func(topic string, id wire.PartitionID, p *coord.Partition) {
			if needsElection(p, req.Type) {
				req.Topics = appendToTopic(req.Topics, topic, id.Partition)
			}
		})
	}
	var elections []election
	topics := eachPartition(req.Topics, func(topic string, n *int32, r *protocol.PartitionOutcome) {
		id, p, err := h.partitionIn(image, topic, *n)
		switch err = cmp.Or(refusal, err); {
		case err != nil:
		case !needsElection(p, req.Type):
			err = errorf(protocol.ElectionNotNeeded, "node %d leads the partition", p.Leader)
		default:
			elections = append(elections, election{id, p.Replicas[0], r})
		}
		*r = protocol.PartitionOutcome{Partition: *n, Code: clusterErrors.code(err), Message: message(err)}
	})
	h.runElections(elections, req.Type, millis(req.TimeoutMillis))
	return &protocol.ElectLeadersResponse{Code: clusterErrors.code(refusal), Topics: topics}
}

// runElections fills in the outcomes. An unclean election ends only when the replicas
// have reported their logs.
func (h *clusterHandler) runElections(elections []election, kind int8, timeout time.Duration) {
	action, impossible := wire.ClusterTransferLeader, protocol.PreferredLeaderNotAvailable
	if kind == electUnclean {
		action, impossible = wire.ClusterElectUnclean, protocol.EligibleLeadersNotAvailable
	}
	deadline := adminDeadline(timeout)
	for batch := range slices.Chunk(elections, admin.MaxChanges/4) {
		var submitted sync.WaitGroup
		for _, e := range batch {
			submitted.Go(func() {
				err := h.change(&wire.AlterClusterRequest{Action: action, Partition: e.id, Node: e.preferred})
				e.outcome.Code, e.outcome.Message = clusterCode(err, impossible), message(err)
			})
		}
		submitted.Wait()
	}
	for _, e := range elections {
		ended := func() bool {
			p := h.image().Partition(e.id)
			return p == nil || p.Leader != wire.NoNode
		}
		if e.outcome.Code == protocol.OK && !h.pollUntil(deadline, ended) {
			e.outcome.Code, e.outcome.Message = protocol.RequestTimedOut, "the election has begun, but not ended"
		}
	}
}
