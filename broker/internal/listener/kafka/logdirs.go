package kafka

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// absolute returns a directory's path in the only form that Kafka's tools take.
func absolute(path string) string {
	abs, _ := filepath.Abs(path)
	return cmp.Or(abs, path)
}

func (h *clusterHandler) describeLogDirs(req *protocol.DescribeLogDirsRequest) *protocol.DescribeLogDirsResponse {
	if err := h.authorize(onCluster, ""); err != nil {
		return &protocol.DescribeLogDirsResponse{Code: clusterErrors.code(err)}
	}
	resp, replicas := new(protocol.DescribeLogDirsResponse), h.replicasByDir(req.Topics)
	dirs := h.ops.Node.Dirs()
	for _, status := range dirs.DataStatus() {
		d := protocol.LogDir{Code: protocol.StorageError, Path: absolute(status.Path), TotalBytes: -1, UsableBytes: -1}
		if status.Err == nil {
			d.Code, d.Topics = protocol.OK, replicas[status.Open.ID()]
			d.TotalBytes, d.UsableBytes = dirs.Space(status.Open.ID())
		}
		resp.Dirs = append(resp.Dirs, d)
	}
	return resp
}

func (h *clusterHandler) replicasByDir(topics []protocol.Topic[int32]) map[wire.UUID][]protocol.Topic[protocol.LogDirReplica] {
	byDir := map[wire.UUID][]protocol.Topic[protocol.LogDirReplica]{}
	forSelected(h.image(), topics, func(topic string, id wire.PartitionID, p *coord.Partition) {
		dir, ok := p.Dir(h.node)
		if !ok {
			return
		}
		r := h.ops.Local.Replica(id)
		byDir[dir] = appendToTopic(byDir[dir], topic, protocol.LogDirReplica{Partition: id.Partition, Bytes: max(r.Bytes, 0)})
		if next := p.NextDir(h.node); next != (wire.UUID{}) {
			future := protocol.LogDirReplica{Partition: id.Partition, Bytes: max(r.Copied, 0), Future: true}
			if r.Bytes > future.Bytes { // a move copies files, so its lag in offsets is an estimate
				future.Lag = int64(float64(r.End) * (1 - float64(future.Bytes)/float64(r.Bytes)))
			}
			byDir[next] = appendToTopic(byDir[next], topic, future)
		}
	})
	return byDir
}

func (h *clusterHandler) alterReplicaLogDirs(req *protocol.AlterReplicaLogDirsRequest) *protocol.AlterReplicaLogDirsResponse {
	var moves []plannedMove
	resp, refusal := new(protocol.AlterReplicaLogDirsResponse), h.onCurrentCluster()
	dirs := h.ops.Node.Dirs().DataStatus()
	for _, d := range req.Dirs {
		at := slices.IndexFunc(dirs, func(s node.DirStatus) bool { return absolute(s.Path) == filepath.Clean(d.Path) })
		resp.Topics = append(resp.Topics, eachPartition(d.Topics, func(topic string, n *int32, r *protocol.PartitionCode) {
			r.Partition = *n
			switch id, p, err := partitionIn(h.image(), topic, *n); {
			case refusal != nil:
				r.Code = clusterErrors.code(refusal)
			case at < 0:
				r.Code = protocol.LogDirNotFound
			case dirs[at].Err != nil:
				r.Code = protocol.StorageError
			case err != nil || !p.HasReplica(h.node): // tools try again once their reassignment has added it
				r.Code = protocol.ReplicaNotAvailable
			default:
				done := func(err error) { r.Code = clusterCode(err, protocol.StorageError) }
				moves = append(moves, plannedMove{wire.PartitionMove{ID: id, Dir: dirs[at].Open.ID()}, done})
			}
		})...)
	}
	h.submitMoves(moves)
	return resp
}
