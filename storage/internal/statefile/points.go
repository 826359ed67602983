package statefile

import (
	"github.com/teralog/teralog/wire"
)

// A Point is a stored recovery point. It converts to and from storage.Point,
// which documents the fields.
type Point struct {
	ID                         wire.PartitionID
	Start, Offset, SegmentBase wire.Offset
	Position                   int64
	Committed                  wire.Offset
	GreatestTime, AppendTime   int64
	IndexCount, TimeCount      uint32
	IndexCRC, TimeCRC          uint32
	Snapshot                   wire.Offset
}

// Encoded sizes of a Point and a CleanEnd, in bytes.
const (
	PointSize = 12 + 8*8 + 4*4
	endSize   = PointSize + 8 + 4
)

// append encodes a point:
//
//	| topicID u64 | partition u32 | start i64 | offset i64 | segmentBase i64 | position i64 |
//	| committed i64 | greatestTime i64 | appendTime i64 | snapshot i64 |
//	| indexCount u32 | timeCount u32 | indexCRC u32 | timeCRC u32 |
func (p Point) append(b []byte) []byte {
	b = wire.Append64(b, uint64(p.ID.Topic))
	b = wire.Append32(b, p.ID.Partition)
	for _, v := range [...]int64{int64(p.Start), int64(p.Offset), int64(p.SegmentBase), p.Position,
		int64(p.Committed), p.GreatestTime, p.AppendTime, int64(p.Snapshot)} {
		b = wire.Append64(b, v)
	}
	for _, v := range [...]uint32{p.IndexCount, p.TimeCount, p.IndexCRC, p.TimeCRC} {
		b = wire.Append32(b, v)
	}
	return b
}

func readPoint(r *wire.Reader) Point {
	p := Point{ID: ReadPartition(r)}
	p.Start, p.Offset, p.SegmentBase = wire.Offset(r.I64()), wire.Offset(r.I64()), wire.Offset(r.I64())
	p.Position = r.I64()
	p.Committed = wire.Offset(r.I64())
	p.GreatestTime, p.AppendTime = r.I64(), r.I64()
	p.Snapshot = wire.Offset(r.I64())
	p.IndexCount, p.TimeCount, p.IndexCRC, p.TimeCRC = r.U32(), r.U32(), r.U32(), r.U32()
	if r.Err() == nil && !p.Valid() {
		r.Failf("impossible recovery point %+v", p)
	}
	return p
}

// Valid reports whether the offsets of p are consistent with each other.
func (p Point) Valid() bool {
	return 0 <= p.Start && p.Start <= p.Offset &&
		0 <= p.SegmentBase && p.SegmentBase <= p.Offset &&
		0 <= p.Position && 0 <= p.Committed &&
		-1 <= p.Snapshot && p.Snapshot <= p.Offset
}

// EncodePoints returns the points sorted by partition.
func EncodePoints(points map[wire.PartitionID]Point) []byte { return PatchPoints(nil, points) }

// DecodePoints reverses EncodePoints and rejects invalid or unsorted points.
func DecodePoints(b []byte) (map[wire.PartitionID]Point, error) {
	points := make(map[wire.PartitionID]Point, len(b)/PointSize)
	r := wire.NewReader(b)
	last := wire.PartitionID{}
	for r.Left() > 0 {
		p := readPoint(r)
		if r.Err() == nil && byPartition(last, p.ID) >= 0 {
			r.Failf("partition %v after %v", p.ID, last)
		}
		points[p.ID], last = p, p.ID
	}
	if err := r.Finish(); err != nil {
		return nil, err
	}
	return points, nil
}
