package storage

import (
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/wire"
)

// A Point is a recovery point: what recovery may take for granted about one
// log. Every byte below Offset was fsynced before the point was written, in its
// segment or in the journal, directory entries included.
type Point struct {
	ID     wire.PartitionID
	Start  wire.Offset // of the log, inclusive; nothing below it is served again
	Offset wire.Offset // durable below

	SegmentBase wire.Offset // the segment that Offset lies in or ends,
	Position    int64       // and where in its file, in bytes

	Committed wire.Offset // consumers may have seen records below; may pass Offset

	GreatestTime int64 // greatest event time of that segment's batches below Offset, ms
	AppendTime   int64 // their greatest append time, ms

	IndexCount, TimeCount uint32 // durable entries of that segment's indexes, all below Offset
	IndexCRC, TimeCRC     uint32 // over those entries

	Snapshot wire.Offset // of the producer state that goes with it, -1 without one
}

// A CleanEnd is the end of a log that was closed with all its bytes fsynced.
type CleanEnd struct {
	Point     Point  // Point.Offset is the end
	Position  int64  // of the last batch in the file of Point.SegmentBase; -1: that file is empty
	HeaderCRC uint32 // of that batch
}

// stored converts e to its form on disk.
func (e CleanEnd) stored() statefile.CleanEnd {
	return statefile.CleanEnd{Point: statefile.Point(e.Point), Position: e.Position, HeaderCRC: e.HeaderCRC}
}
