package statefile

import (
	"sort"

	"github.com/teralog/teralog/wire"
)

// partitionSize is the encoded size of a partition id, in bytes.
const partitionSize = 12

// patch returns a copy of body, whose rows have one size and are sorted by the partition that begins
// them. It replaces the row of each changed partition by what appendRow adds, which may be nothing.
func patch(body []byte, size int, changed []wire.PartitionID, appendRow func([]byte, wire.PartitionID) []byte) []byte {
	next := make([]byte, 0, len(body)+len(changed)*size)
	for _, id := range changed {
		at, found := sort.Find(len(body)/size, func(i int) int { return byPartition(id, ReadPartition(wire.NewReader(body[i*size:]))) })
		next = appendRow(append(next, body[:at*size]...), id)
		if found {
			at++
		}
		body = body[at*size:]
	}
	return append(next, body...)
}

// PatchPoints returns a changed copy of a result of EncodePoints. The zero Point removes one.
func PatchPoints(body []byte, changes map[wire.PartitionID]Point) []byte {
	return patch(body, PointSize, SortedPartitions(changes), func(b []byte, id wire.PartitionID) []byte {
		if p := changes[id]; p != (Point{}) {
			return p.append(b)
		}
		return b
	})
}

// PatchInventory returns a changed copy of an encoded Inventory. False removes a log.
func PatchInventory(body []byte, changes Inventory) []byte {
	return patch(body, partitionSize, SortedPartitions(changes), func(b []byte, id wire.PartitionID) []byte {
		if changes[id] {
			return wire.Append32(wire.Append64(b, uint64(id.Topic)), id.Partition)
		}
		return b
	})
}
