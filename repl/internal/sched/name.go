package sched

import (
	"cmp"
	"fmt"

	"github.com/teralog/teralog/wire"
)

// MaxPartitions bounds the partitions of one set, and so every queue of partitions.
const MaxPartitions = 1 << 20

// A Name identifies the partition that work is done for.
type Name struct {
	Topic string
	ID    wire.PartitionID
}

// String returns the topic and the partition number, for error messages.
func (n Name) String() string { return fmt.Sprintf("%s %d", n.Topic, n.ID.Partition) }

// CompareIDs defines the order in which partitions are visited.
func CompareIDs(a, b wire.PartitionID) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}
