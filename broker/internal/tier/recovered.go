package tier

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/broker/internal/objstore"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// generationGap puts a recovered cluster's heads ahead of the old quorum's metadata, so
	// that leaders elected there neither upload nor delete; see checkHead.
	generationGap = 1 << 32
	// maxCatchUpOps bounds the requests to the store before some partitions get a leader.
	maxCatchUpOps = 128
)

// catchUp brings pointers up to date with the store after a recovery of the quorum, which
// lets their partitions elect a leader; see coord.ArchiveCheckTable.
func (j *janitor) catchUp(image *coord.Image) (failure error) {
	var put coord.Put
	for item := range image.Items(coord.ArchiveCheckTable, "") {
		var id wire.PartitionID
		if _, err := fmt.Sscanf(item.Key, "%d-%d", &id.Topic, &id.Partition); err == nil && image.Partition(id) != nil {
			op, err := j.tier.recoveredPointer(image, id)
			if err != nil {
				if failure = err; errors.Is(err, wire.ErrCorrupt) || errors.Is(err, objstore.ErrMissing) {
					continue // it concerns only this partition
				}
				break
			}
			put.Ops = append(put.Ops, op)
		}
		// The version makes all of it fail after an unclean election.
		put.Ops = append(put.Ops, coord.Op{Table: coord.ArchiveCheckTable, Key: item.Key, Delete: true, Expect: item.Version})
		if len(put.Ops) >= maxCatchUpOps {
			break
		}
	}
	if len(put.Ops) > 0 {
		j.tier.Submit(put, func(_ coord.Result, err error) {
			if err == nil {
				j.task.Wake()
			}
		})
	}
	return failure
}

// recoveredPointer returns the write of the pointer from which a partition continues.
func (t *Tier) recoveredPointer(image *coord.Image, id wire.PartitionID) (coord.Op, error) {
	op := Unchanged(image, id)
	ptr, _ := lookup(image, id)
	if ptr.adopted() { // the local log has other records at the store's later offsets, and would be discarded
		op.Value = ptr.encode()
		return op, nil
	}
	ptr.topic = image.TopicByID(id.Topic).Name
	newest, err := t.newestHead(ptr.topic, id)
	if err == nil && newest.Key != "" {
		ptr, err = t.laterPointer(ptr, newest)
	}
	ptr.generation += generationGap
	op.Value = ptr.encode()
	op.Delete = op.Expect == coord.Absent && newest.Key == "" // the first pointer is the leader's to write
	return op, err
}

// laterPointer returns a head's pointer, unless ptr follows it.
func (t *Tier) laterPointer(ptr pointer, o objstore.Object) (pointer, error) {
	h, err := t.getHead(o)
	if err != nil {
		return ptr, err
	}
	ptr.start = max(ptr.start, h.start)
	if h.generation < ptr.generation {
		// If the old quorum never committed ptr, its next leader deleted the manifest first.
		if _, err := t.getNode(ptr.manifest); !errors.Is(err, objstore.ErrMissing) {
			return ptr, err
		}
	}
	h.start = ptr.start
	return h.pointer, nil
}
