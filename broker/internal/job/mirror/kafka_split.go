package mirror

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/job/kafkasource"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// maxSplits keeps a partition's accepted batches within an item. The oldest matter only to verification.
const maxSplits = 4096

// splitsOf returns the offsets of the batches whose unstorable records an operator has given up.
func splitsOf(image *coord.Image, id wire.PartitionID) []wire.Offset {
	item, _ := image.Get(splitsTable, gapKey(id))
	return readOffsets(wire.NewReader(item.Value))
}

func (f failedCopy) splittable() bool {
	_, ok := kafkasource.Splittable(f.reason)
	return ok
}

// acceptSplits restarts the partitions that have stopped at an unstorable batch, and returns
// the operations that store this. The record comes last, since it starts the copying.
func (r record) acceptSplits(image *coord.Image) (ops []coord.Op) {
	for _, f := range r.failed {
		if at, ok := kafkasource.Splittable(f.reason); ok {
			id := wire.PartitionID{Topic: f.id, Partition: f.partition}
			all := append(splitsOf(image, id), at)
			all = all[max(len(all)-maxSplits, 0):]
			ops = append(ops, coord.Op{Table: splitsTable, Key: gapKey(id), Value: appendOffsets(nil, all)})
		}
	}
	if ops == nil {
		return nil
	}
	r.failed, r.failure = slices.DeleteFunc(slices.Clone(r.failed), failedCopy.splittable), ""
	if r.state == wire.MirrorFailed {
		r.state = wire.MirrorRunning
	}
	return append(ops, r.op())
}

// reportDropped follows the append of f's batches.
func reportDropped(r *runner, f fetched) {
	for _, span := range f.dropped {
		if from, to := max(span.From, f.end), min(span.To, f.next.end); from < to {
			const format = "%s/%d: offsets %d to %d cannot be stored, and were left out as accepted"
			r.skipped += int64(to - from)
			r.Overtaken(r.Name, fmt.Sprintf(format, f.Topic, f.ID.Partition, from, to-1))
		}
	}
}
