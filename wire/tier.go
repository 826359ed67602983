package wire

import "encoding/binary"

// SetTopic assigns b to another topic and renews the header CRC.
func (b Batch) SetTopic(id TopicID) {
	binary.LittleEndian.PutUint64(b[atTopicID:], uint64(id))
	b.sealHeader()
}

// DescribeTierRequest asks any broker what tiered storage holds of a topic.
//
//wire:api 49 memory=2
//wire:text Topic
type DescribeTierRequest struct{ Topic string }

// DescribeTierResponse has one range for each partition, in order.
type DescribeTierResponse struct{ Partitions []RemoteRange }

// A RemoteRange is the part of a partition in tiered storage: offsets [Start, End).
type RemoteRange struct {
	Start, End Offset
	Bytes      int64
}

// RestoreTopicRequest creates a topic from what another cluster left in tiered storage.
//
//wire:api 50
//wire:text Name Source
type RestoreTopicRequest struct {
	Request     UUID // identifies repeats
	Name        string
	Source      string    // chooses among several stored topics of that name; may be empty
	Replication int16     // 0: the cluster's default
	Settings    []Setting // override the stored ones
}

// RestoreTopicResponse describes the restored topic.
type RestoreTopicResponse struct {
	ID         TopicID
	Partitions []RemoteRange
}
