package index

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math"

	"github.com/teralog/teralog/wire"
)

const trailerVersion = 1

// A Trailer ends the index files of a sealed segment. It ties them to the log
// file beside them:
//
//	| magic 8 | version u32 | topicID u64 | partition i32 | base i64 | length i64 | end i64 |
//	| maxTime i64 | maxAppend i64 | count u64 | CRC of the entries u32 | CRC of bytes 0 to 75 u32 |
type Trailer struct {
	magic              string
	id                 wire.PartitionID
	base               wire.Offset
	Length             int64
	End                wire.Offset
	maxTime, maxAppend int64
	Count              int
	CRC                uint32
}

// Trailer returns the encoded trailer of file k, once x covers the whole segment.
func (x *Index) Trailer(k Kind, id wire.PartitionID, base wire.Offset) []byte {
	r := Trailer{k.magic(), id, base, x.size, x.end, x.maxTime, x.maxAppend, x.Len(), x.crc[k]}
	return r.append(make([]byte, 0, TrailerSize))
}

func (r Trailer) append(b []byte) []byte {
	from := len(b)
	b = append(b, r.magic...)
	b = binary.LittleEndian.AppendUint32(b, trailerVersion)
	b = binary.LittleEndian.AppendUint64(b, uint64(r.id.Topic))
	b = binary.LittleEndian.AppendUint32(b, uint32(r.id.Partition))
	for _, v := range [...]int64{int64(r.base), r.Length, int64(r.End), r.maxTime, r.maxAppend, int64(r.Count)} {
		b = binary.LittleEndian.AppendUint64(b, uint64(v))
	}
	b = binary.LittleEndian.AppendUint32(b, r.CRC)
	return binary.LittleEndian.AppendUint32(b, crc32.Checksum(b[from:], castagnoli))
}

// parseTrailer reads a trailer; ok is false for anything append does not make.
func parseTrailer(b []byte) (r Trailer, ok bool) {
	if len(b) != TrailerSize || crc32.Checksum(b[:76], castagnoli) != binary.LittleEndian.Uint32(b[76:]) ||
		binary.LittleEndian.Uint32(b[8:]) != trailerVersion {
		return r, false
	}
	i64 := func(at int) int64 { return int64(binary.LittleEndian.Uint64(b[at:])) }
	r = Trailer{
		magic: string(b[:8]),
		id:    wire.PartitionID{Topic: wire.TopicID(i64(12)), Partition: int32(binary.LittleEndian.Uint32(b[20:]))},
		base:  wire.Offset(i64(24)), Length: i64(32), End: wire.Offset(i64(40)),
		maxTime: i64(48), maxAppend: i64(56), Count: int(i64(64)),
		CRC: binary.LittleEndian.Uint32(b[72:]),
	}
	return r, r.Count >= 0 && r.Count <= math.MaxInt32 && r.Length >= 0 && r.End >= r.base
}

// A File is an index file open for reading.
type File interface {
	io.ReaderAt
	Size() (int64, error)
	Name() string
}

// ReadTrailer reads the trailer of f. One that is absent, damaged or of another
// segment is wire.ErrCorrupt.
func (k Kind) ReadTrailer(f File, id wire.PartitionID, base wire.Offset) (Trailer, error) {
	size, err := f.Size()
	if err != nil {
		return Trailer{}, err
	}
	if size < TrailerSize || (size-TrailerSize)%int64(k.Width()) != 0 {
		return Trailer{}, fmt.Errorf("%s: %w: %d bytes", f.Name(), wire.ErrCorrupt, size)
	}
	var b [TrailerSize]byte
	if _, err := f.ReadAt(b[:], size-TrailerSize); err != nil {
		return Trailer{}, err
	}
	r, ok := parseTrailer(b[:])
	if !ok || r.magic != k.magic() || r.id != id || r.base != base || int64(r.Count*k.Width())+TrailerSize != size {
		return Trailer{}, fmt.Errorf("%s: %w: its trailer does not match this segment", f.Name(), wire.ErrCorrupt)
	}
	return r, nil
}
