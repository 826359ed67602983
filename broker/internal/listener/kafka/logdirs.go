package kafka

import (
	"cmp"
	"path/filepath"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// absolute returns a directory's path in the only form that Kafka's tools take.
func absolute(path string) string {
	abs, _ := filepath.Abs(path)
	return cmp.Or(abs, path)
}

func (h *clusterHandler) describeLogDirs(req *protocol.DescribeLogDirsRequest) *protocol.DescribeLogDirsResponse {
	dirs, replica, err := h.ops.LogDirs()
	if err != nil {
		return &protocol.DescribeLogDirsResponse{Code: clusterErrors.code(err)}
	}
	byDir := map[wire.UUID][]protocol.Topic[protocol.LogDirReplica]{}
	h.forSelected(h.image(), req.Topics, func(topic string, id wire.PartitionID, p *coord.Partition) {
		dir, ok := p.Dir(h.node)
		if !ok {
			return
		}
		r := replica(id)
		byDir[dir] = appendToTopic(byDir[dir], topic, protocol.LogDirReplica{Partition: id.Partition, Bytes: max(r.Bytes, 0)})
		if next := p.NextDir(h.node); next != (wire.UUID{}) {
			future := protocol.LogDirReplica{Partition: id.Partition, Bytes: max(r.Copied, 0), Future: true}
			if r.Bytes > future.Bytes { // a move copies files, so its lag in offsets is an estimate
				future.Lag = int64(float64(r.End) * (1 - float64(future.Bytes)/float64(r.Bytes)))
			}
			byDir[next] = appendToTopic(byDir[next], topic, future)
		}
	})
	resp := new(protocol.DescribeLogDirsResponse)
	for _, dir := range dirs {
		d := protocol.LogDir{Path: absolute(dir.Path), TotalBytes: dir.Total, UsableBytes: dir.Usable}
		if dir.Online {
			d.Topics = byDir[dir.ID]
		} else {
			d.Code = protocol.StorageError
		}
		resp.Dirs = append(resp.Dirs, d)
	}
	return resp
}

func (h *clusterHandler) alterReplicaLogDirs(req *protocol.AlterReplicaLogDirsRequest) *protocol.AlterReplicaLogDirsResponse {
	var moves []plannedMove
	resp := new(protocol.AlterReplicaLogDirsResponse)
	dirs, _, refusal := h.ops.LogDirs()
	if refusal == nil {
		refusal = h.confirm()
	}
	for _, d := range req.Dirs {
		at := slices.IndexFunc(dirs, func(s ops.LogDir) bool { return absolute(s.Path) == filepath.Clean(d.Path) })
		resp.Topics = append(resp.Topics, eachPartition(d.Topics, func(topic string, n *int32, r *protocol.PartitionCode) {
			r.Partition = *n
			switch id, p, err := h.partitionIn(h.image(), topic, *n); {
			case refusal != nil:
				r.Code = clusterErrors.code(refusal)
			case at < 0:
				r.Code = protocol.LogDirNotFound
			case !dirs[at].Online:
				r.Code = protocol.StorageError
			case err != nil:
				r.Code = clusterErrors.code(err)
			case !p.HasReplica(h.node): // tools try again once their reassignment has added it
				r.Code = protocol.ReplicaNotAvailable
			default:
				done := func(err error) { r.Code = clusterCode(err, protocol.StorageError) }
				moves = append(moves, plannedMove{wire.PartitionMove{ID: id, Dir: dirs[at].ID}, done})
			}
		})...)
	}
	h.submitMoves(moves)
	return resp
}
