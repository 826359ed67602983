package wire

import "encoding/binary"

// EmptyBatch returns a batch without records that covers the offsets in
// [from, to), of which there are 1 to 2^31.
func EmptyBatch(id PartitionID, from, to Offset, epoch Epoch, appendTime int64) Batch {
	b := make(Batch, HeaderSize)
	copy(b, Magic)
	binary.LittleEndian.PutUint64(b[atTopicID:], uint64(id.Topic))
	binary.LittleEndian.PutUint32(b[atPartition:], uint32(id.Partition))
	binary.LittleEndian.PutUint32(b[atLastOffsetDelta:], uint32(to-from-1))
	b.Stamp(from, epoch, appendTime, false)
	return b.AppendEmpty(nil, false)
}
