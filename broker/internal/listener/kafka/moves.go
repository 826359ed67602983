package kafka

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// partitionIn finds a partition for a request that is authorized for the whole cluster.
func (rq *request) partitionIn(image *coord.Image, topic string, n int32) (wire.PartitionID, *coord.Partition, error) {
	t, err := rq.topicIn(image, topic)
	if err != nil {
		return wire.PartitionID{}, nil, err
	}
	id := wire.PartitionID{Topic: t.ID, Partition: n}
	_, err = image.Resolve(id)
	return id, image.Partition(id), err
}

// forSelected calls f once for each of the partitions that exists; nil selects all.
func (rq *request) forSelected(image *coord.Image, topics []protocol.Topic[int32], f func(topic string, id wire.PartitionID, p *coord.Partition)) {
	if topics == nil {
		for _, t := range image.Topics() {
			for n, p := range t.States {
				f(t.Name, wire.PartitionID{Topic: t.ID, Partition: int32(n)}, p)
			}
		}
	}
	seen := map[wire.PartitionID]bool{}
	for _, t := range topics {
		for _, n := range t.Partitions {
			if id, p, err := rq.partitionIn(image, t.Name, n); err == nil && !seen[id] {
				seen[id] = true
				f(t.Name, id, p)
			}
		}
	}
}

// appendToTopic adds a partition to the last of the topics, or to a new one.
func appendToTopic[P any](topics []protocol.Topic[P], name string, p P) []protocol.Topic[P] {
	if len(topics) == 0 || topics[len(topics)-1].Name != name {
		topics = append(topics, protocol.Topic[P]{Name: name})
	}
	last := &topics[len(topics)-1]
	last.Partitions = append(last.Partitions, p)
	return topics
}

// A plannedMove is a move and the receiver of its outcome.
type plannedMove struct {
	wire.PartitionMove
	done func(error)
}

// submitMoves gives each move an outcome of its own. The controller takes all moves of a
// command or none, so a list that it refuses is halved.
func (h *clusterHandler) submitMoves(moves []plannedMove) {
	for batch := range slices.Chunk(moves, coord.MaxBatch) {
		req := &wire.AlterClusterRequest{Request: h.newID(), Action: wire.ClusterMove}
		for _, m := range batch {
			req.Moves = append(req.Moves, m.PartitionMove)
		}
		err := h.change(req)
		if code := wire.CodeOf(err); len(batch) > 1 && (code == wire.CodeInvalidRequest || code == wire.CodeTopicRecreated) {
			h.submitMoves(batch[:len(batch)/2])
			h.submitMoves(batch[len(batch)/2:])
			continue
		}
		for _, m := range batch {
			m.done(err)
		}
	}
}

func (h *clusterHandler) alterReassignments(req *protocol.AlterReassignmentsRequest) *protocol.AlterReassignmentsResponse {
	var moves []plannedMove
	refusal := h.onCurrentCluster()
	topics := eachPartition(req.Topics, func(topic string, q *protocol.Reassignment, r *protocol.PartitionOutcome) {
		done := func(err error) {
			*r = protocol.PartitionOutcome{Partition: q.Partition, Code: clusterCode(err, protocol.InvalidReplicaAssignment), Message: message(err)}
		}
		switch id, p, err := h.partitionIn(h.image(), topic, q.Partition); {
		case refusal != nil || err != nil:
			done(cmp.Or(refusal, err))
		case q.Replicas == nil && len(p.Target) == 0:
			done(errorf(protocol.NoReassignmentInProgress, "the partition is not moving"))
		case q.Replicas != nil && len(q.Replicas) == 0:
			done(errorf(protocol.InvalidReplicaAssignment, "a partition needs at least one replica"))
		case q.Replicas != nil && req.AllowResize == 0 && len(q.Replicas) != len(p.Assigned()):
			done(errorf(protocol.InvalidReplicationFactor, "the move would change the replication factor from %d to %d", len(p.Assigned()), len(q.Replicas)))
		default:
			move := wire.PartitionMove{ID: id, Replicas: convertIDs[wire.NodeID](q.Replicas)}
			moves = append(moves, plannedMove{move, done})
		}
	})
	h.submitMoves(moves)
	return &protocol.AlterReassignmentsResponse{AllowResize: req.AllowResize, Code: clusterErrors.code(refusal), Message: message(refusal), Topics: topics}
}

func (h *clusterHandler) listReassignments(req *protocol.ListReassignmentsRequest) *protocol.ListReassignmentsResponse {
	image, err := h.ops.Metadata(onCluster, "")
	if err != nil {
		return &protocol.ListReassignmentsResponse{Code: clusterErrors.code(err), Message: message(err)}
	}
	resp := new(protocol.ListReassignmentsResponse)
	h.forSelected(image, req.Topics, func(topic string, id wire.PartitionID, p *coord.Partition) {
		if len(p.Target) == 0 {
			return
		}
		removing := slices.DeleteFunc(slices.Clone(p.Replicas), func(n wire.NodeID) bool { return slices.Contains(p.Target, n) })
		resp.Topics = appendToTopic(resp.Topics, topic, protocol.OngoingReassignment{
			Partition: id.Partition, Replicas: convertIDs[int32](slices.Concat(p.Target, removing)),
			Adding: convertIDs[int32](p.Adding), Removing: convertIDs[int32](removing),
		})
	})
	return resp
}
