package purge

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// table holds, by PartitionID.String, the offset of the latest trim.
const table = "trims"

const (
	// markTimeout bounds how long a trim's response waits for a controller.
	markTimeout = time.Second
	maxOps      = 1000 // in one command
)

func markOf(item coord.Item) wire.Offset { return wire.Offset(wire.NewReader(item.Value).I64()) }

// Trimmed returns the offset of a partition's latest trim, or 0.
func Trimmed(image *coord.Image, id wire.PartitionID) wire.Offset {
	if item, found := image.Get(table, id.String()); found {
		return markOf(item)
	}
	return 0
}

func partitionOf(item coord.Item) (id wire.PartitionID) {
	_, _ = fmt.Sscanf(item.Key, "%d-%d", &id.Topic, &id.Partition) // else it is no partition, and is deleted
	return id
}

func sortedIDs[V any](m map[wire.PartitionID]V) []wire.PartitionID {
	return slices.SortedFunc(maps.Keys(m), func(a, b wire.PartitionID) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

// raise returns the operation that raises a partition's mark, if it is lower.
func raise(image *coord.Image, id wire.PartitionID, before wire.Offset) (_ coord.Op, needed bool) {
	item, _ := image.Get(table, id.String())
	op := coord.Op{Table: table, Key: id.String(), Value: wire.Append64(nil, before), Expect: cmp.Or(item.Version, coord.Absent)}
	return op, image.Partition(id) != nil && markOf(item) < before
}

// Mark records that a user has trimmed a partition. A trim may be what frees a full
// disk, so it does not fail with the metadata: done is called in any case, and this
// process keeps trying.
func (s *Service) Mark(id wire.PartitionID, before wire.Offset, done func()) {
	op, needed := raise(s.Image(), id, before)
	if !needed {
		done()
		return
	}
	s.mu.Lock()
	s.unsaved[id] = max(s.unsaved[id], before)
	s.mu.Unlock()
	done = sync.OnceFunc(done)
	cancel := s.Work.Wheel().At(s.Now().Mono+markTimeout, done)
	s.Submit(coord.Put{Ops: []coord.Op{op}}, func(coord.Result, error) {
		cancel()
		done()
	})
}

// unsavedOps returns the marks that the metadata still lacks. s.mu is held.
func (s *Service) unsavedOps(image *coord.Image) (ops []coord.Op) {
	for _, id := range sortedIDs(s.unsaved) {
		if op, needed := raise(image, id, s.unsaved[id]); needed {
			ops = append(ops, op)
		} else {
			delete(s.unsaved, id)
		}
	}
	return ops
}
