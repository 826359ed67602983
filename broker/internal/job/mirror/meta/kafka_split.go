package meta

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// maxSplits keeps a partition's accepted batches within an item. The oldest matter only to verification.
const maxSplits = 4096

// SplitsOf returns the offsets of the batches whose unstorable records an operator has given up.
func SplitsOf(image *coord.Image, id wire.PartitionID) []wire.Offset {
	item, _ := image.Get(splitsTable, PartitionKey(id))
	return ReadOffsets(wire.NewReader(item.Value))
}

// AcceptSplits restarts the partitions that have stopped at an unstorable batch, and returns
// the operations that store this. The record comes last, since it starts the copying.
func (r Record) AcceptSplits(image *coord.Image) (ops []coord.Op) {
	for _, f := range r.FailedCopies {
		if at, ok := kafkasource.Splittable(f.Reason); ok {
			id := wire.PartitionID{Topic: f.ID, Partition: f.Partition}
			all := append(SplitsOf(image, id), at)
			all = all[max(len(all)-maxSplits, 0):]
			ops = append(ops, coord.Op{Table: splitsTable, Key: PartitionKey(id), Value: AppendOffsets(nil, all)})
		}
	}
	if ops == nil {
		return nil
	}
	r.FailedCopies, r.Failure = slices.DeleteFunc(slices.Clone(r.FailedCopies), FailedCopy.Splittable), ""
	if r.State == wire.MirrorFailed {
		r.State = wire.MirrorRunning
	}
	return append(ops, r.Op())
}
