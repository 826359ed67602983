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
			op, err := j.tier.recoveredPointer(image, id, wire.Offset(wire.NewReader(item.Value).I64()))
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
// It follows no head from before the metadata version since.
func (t *Tier) recoveredPointer(image *coord.Image, id wire.PartitionID, since wire.Offset) (coord.Op, error) {
	op := Unchanged(image, id)
	ptr, _ := lookup(image, id)
	op.Value, op.Delete = ptr.encode(), op.Expect == coord.Absent // the first pointer is the leader's to write
	if ptr.adopted() {                                            // the local log has other records at the store's later offsets, and would be discarded
		return op, nil
	}
	ptr.topic = image.TopicByID(id.Topic).Name
	newest, err := t.newestHead(ptr.topic, id)
	if err == nil && newest.Key != "" {
		var h head
		switch h, err = t.getHead(newest); {
		case err != nil:
		case h.version >= since:
			ptr, err = t.laterPointer(ptr, h)
			op.Delete = false
		case h.generation > ptr.generation: // as above, and the store must stay ahead; see checkHead
			return op, nil
		}
	}
	ptr.generation += generationGap
	op.Value = ptr.encode()
	return op, err
}

// laterPointer returns a head's pointer, unless ptr follows it.
func (t *Tier) laterPointer(ptr pointer, h head) (pointer, error) {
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
