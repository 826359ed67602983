package host

import (
	"sync"

	"github.com/teralog/teralog/broker/internal/job/erasure/erased"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Erasures is the part of package erasure that a standby needs.
type Erasures interface {
	Receipt(*coord.Image, erased.Header) wire.Erasure
	MakeSpace(image *coord.Image, growing string) error
}

// An ErasedIndex finds this cluster's erased records by partition. It is safe for concurrent use.
//
// It also tracks the appends of fetched batches, so that no erasure is confirmed in this order:
//
//	fetcher  finds no erased record in a batch
//	erasure  arrives, finds no such record in the log, and confirms
//	fetcher  appends the batch
type ErasedIndex struct {
	image func() *coord.Image

	mu         sync.Mutex
	seen       *coord.Image
	partitions map[wire.PartitionID]*erasedPartition
	owners     map[string]wire.PartitionID // by the key of a part
	appends    map[*int64]wire.PartitionID // by the partsVersion at their start
}

type erasedPartition struct {
	end   wire.Offset // no part reaches beyond it
	parts map[string]erasedSpan
}

type erasedSpan struct {
	erased.Part
	first, last wire.Offset
}

func partsVersion(image *coord.Image) int64 {
	return max(image.TableVersion(erased.OpenTable), image.TableVersion(erased.FinishedTable))
}

func newErasedIndex(image func() *coord.Image) *ErasedIndex {
	return &ErasedIndex{
		image: image, partitions: map[wire.PartitionID]*erasedPartition{},
		owners: map[string]wire.PartitionID{}, appends: map[*int64]wire.PartitionID{},
	}
}

// Within returns the erased records of a partition in [from, to).
func (x *ErasedIndex) Within(id wire.PartitionID, from, to wire.Offset) wire.ErasedRecords {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.update()
	p := x.partitions[id]
	if p == nil || from >= p.end {
		return nil
	}
	var all []wire.ErasedRecord
	for _, s := range p.parts {
		if s.first < to && s.last >= from {
			all = append(all, s.Records().Within(from, to)...)
		}
	}
	return wire.SortErased(all)
}

func (x *ErasedIndex) update() {
	image := x.image()
	if x.seen == nil || partsVersion(image) != partsVersion(x.seen) {
		for _, table := range []string{erased.OpenTable, erased.FinishedTable} {
			for key := range image.ChangedKeys(x.seen, table) {
				x.updatePart(image, key)
			}
		}
	}
	x.seen = image
}

func (x *ErasedIndex) updatePart(image *coord.Image, key string) {
	item, exists := image.Get(erased.OpenTable, key)
	if !exists {
		item, exists = image.Get(erased.FinishedTable, key)
	}
	if !exists {
		if id, known := x.owners[key]; known {
			delete(x.partitions[id].parts, key)
			delete(x.owners, key)
		}
		return
	}
	part := erased.PartOf(item)
	records := part.Records()
	if len(records) == 0 {
		return
	}
	p := x.partitions[part.Partition]
	if p == nil {
		p = &erasedPartition{parts: map[string]erasedSpan{}}
		x.partitions[part.Partition] = p
	}
	span := erasedSpan{part, records[0].Offset, records[len(records)-1].Offset}
	p.parts[key], x.owners[key] = span, part.Partition
	p.end = max(p.end, span.last+1)
}

// BeginAppend must precede the call of Within for some batches, and end must follow their append.
func (x *ErasedIndex) BeginAppend(id wire.PartitionID) (end func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	version := new(partsVersion(x.image()))
	x.appends[version] = id
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		delete(x.appends, version)
	}
}

// Appending reports whether batches are on their way into a partition that may have records which image erases.
func (x *ErasedIndex) Appending(image *coord.Image, id wire.PartitionID) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	for version, target := range x.appends {
		if target == id && *version < partsVersion(image) {
			return true
		}
	}
	return false
}
