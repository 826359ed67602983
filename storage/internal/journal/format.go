package journal

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/teralog/teralog/wire"
)

// Sizes in bytes.
const (
	PageSize        = 4096 // of a file's header, and the alignment of rounds
	EntryHeaderSize = 28

	sectorSize       = 512
	sectorHeaderSize = 20
	sectorBodySize   = sectorSize - sectorHeaderSize
)

const magic = "TLj1"

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// An Entry is a copy of whole batches in a segment file.
type Entry struct {
	ID       wire.PartitionID
	Base     wire.Offset // of the segment
	Position int64       // of Data in its file
	Data     []byte
	Round    uint64 // set by Read
}

// A Round identifies one write to the journal.
type Round struct {
	Number       uint64
	DurableBelow uint64 // the earlier rounds that were durable when it began; at most MaxOverlap below Number
}

// MaxOverlap bounds how far a round may be ahead of an unfinished one.
const MaxOverlap = 1<<8 - 1

// PutHeader writes the EntryHeaderSize bytes that precede e.Data in a round's body.
func (e Entry) PutHeader(dst []byte) {
	dst = wire.Append64(dst[:0], uint64(e.ID.Topic))
	dst = wire.Append32(dst, e.ID.Partition)
	dst = wire.Append64(dst, e.Base)
	dst = wire.Append32(dst, uint32(e.Position))
	wire.Append32(dst, uint32(len(e.Data)))
}

func sectorsFor(body int64) int64 { return (body + sectorBodySize - 1) / sectorBodySize }

// RoundSize returns the file space of a round with so many bytes of body.
func RoundSize(body int64) int64 {
	return (sectorsFor(body)*sectorSize + PageSize - 1) / PageSize * PageSize
}

// Seal turns body into a round, in place. Its capacity must be at least its RoundSize.
func Seal(body []byte, round Round) []byte {
	n := int64(len(body))
	out := body[:RoundSize(n)]
	clear(out[n:])
	for i := sectorsFor(n) - 1; i >= 0; i-- { // backwards, since the bytes move up
		sector := out[i*sectorSize:][:sectorSize]
		copy(sector[sectorHeaderSize:], out[i*sectorBodySize:])
		binary.LittleEndian.PutUint64(sector[4:], round.Number)
		binary.LittleEndian.PutUint32(sector[12:], uint32(i))
		sector[15] = byte(round.Number - round.DurableBelow)
		binary.LittleEndian.PutUint32(sector[16:], uint32(n))
		binary.LittleEndian.PutUint32(sector, crc32.Checksum(sector[4:], castagnoli))
	}
	return out
}

// Header returns the first page of a file of size bytes. The rounds below firstLive,
// in either file, are durable in their segments.
func Header(size int64, firstLive uint64) []byte {
	body := append(make([]byte, 0, PageSize), magic...)
	body = wire.Append64(body, size)
	return Seal(wire.Append64(body, firstLive), Round{})
}
