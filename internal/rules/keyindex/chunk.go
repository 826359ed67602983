package keyindex

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/teralog/teralog/wire"
)

const (
	magic     = "TLk1"
	headBytes = 60

	maxChunkBytes = 32 << 20 // far above what a Builder makes
	maxBucketBits = 16
)

// A Span is a run of whole batches in a file.
type Span struct {
	From, To wire.Offset // To is exclusive
	Pos, Len int64
}

// A Chunk is the head of a stored chunk.
type Chunk struct {
	Span  // of the log
	Terms int
	// LastLen and LastCRC are the length and the header CRC of the span's last batch.
	// They show whether the log is still the one that was indexed.
	LastLen int64
	LastCRC uint32

	at                      int64 // in the index
	tableBytes, bucketBytes int64
	tableCRC                uint32
}

// End returns where the next chunk begins in the index.
func (c *Chunk) End() int64 { return c.at + headBytes + c.tableBytes + c.bucketBytes }

// encode fills the first headBytes of dst.
func (c *Chunk) encode(dst []byte) {
	b := wire.Append32(append(dst[:0], magic...), uint32(0))
	for _, n := range []uint32{c.tableCRC, uint32(c.tableBytes), uint32(c.bucketBytes), uint32(c.Terms)} {
		b = wire.Append32(b, n)
	}
	b = wire.Append64(wire.Append64(wire.Append64(b, c.From), c.To), c.Pos)
	b = wire.Append32(wire.Append32(wire.Append32(b, uint32(c.Len)), uint32(c.LastLen)), c.LastCRC)
	binary.LittleEndian.PutUint32(b[4:], checksum(b[8:]))
}

// ReadChunk reads the head at a position of an index. Its span must begin at from.
func ReadChunk(r io.ReaderAt, at int64, from wire.Offset) (*Chunk, error) {
	b, err := readAt(r, at, headBytes)
	if err != nil {
		return nil, err
	}
	in := wire.NewReader(b)
	if string(in.Raw(len(magic))) != magic || in.U32() != checksum(b[8:]) {
		return nil, damaged(at)
	}
	c := &Chunk{at: at, tableCRC: in.U32(), tableBytes: int64(in.U32()), bucketBytes: int64(in.U32()), Terms: int(in.U32())}
	c.Span = Span{From: wire.Offset(in.I64()), To: wire.Offset(in.I64()), Pos: in.I64(), Len: int64(in.U32())}
	c.LastLen, c.LastCRC = int64(in.U32()), in.U32()
	if c.From != from || c.To <= from || c.End()-at > maxChunkBytes {
		return nil, damaged(at)
	}
	return c, nil
}

func damaged(at int64) error { return fmt.Errorf("%w key index at byte %d", wire.ErrCorrupt, at) }

func readAt(r io.ReaderAt, at, size int64) ([]byte, error) {
	if size == 0 {
		return nil, nil
	}
	b := make([]byte, size)
	switch n, err := r.ReadAt(b, at); {
	case n == len(b):
		return b, nil
	case errors.Is(err, io.EOF):
		return nil, damaged(at)
	default:
		return nil, err
	}
}

func readChecked(r io.ReaderAt, at, size int64, crc uint32) ([]byte, error) {
	b, err := readAt(r, at, size)
	if err == nil && checksum(b) != crc {
		return nil, damaged(at)
	}
	return b, err
}

type block struct {
	offsets wire.Offset
	bytes   int64
	opaque  bool // its terms are not all known, so every query gets it
}

type bucket struct {
	terms     uint64
	at, bytes int64
	crc       uint32
}

type table struct {
	spec                           Spec
	hashBits, bucketBits, riceBits uint
	blocks                         []block
	buckets                        []bucket
}

// value returns the number under which a term in a block is stored.
func (t *table) value(hash uint32, block int) uint64 {
	return uint64(hash>>(32-t.hashBits))*uint64(len(t.blocks)) + uint64(block)
}

func (t *table) bucketOf(hash uint32) int { return int(hash >> (32 - t.bucketBits)) }

// lowest returns the value from which the gaps of a bucket count.
func (t *table) lowest(bucket int) uint64 { return t.value(uint32(bucket)<<(32-t.bucketBits), 0) }

func (t *table) append(b []byte) []byte {
	b = wire.AppendString(wire.AppendBool(b, t.spec.Keys), t.spec.Headers)
	b = wire.AppendCount(append(b, byte(t.hashBits), byte(t.bucketBits), byte(t.riceBits)), len(t.blocks))
	for _, k := range t.blocks {
		b = wire.AppendBool(wire.AppendUvarint(wire.AppendUvarint(b, uint64(k.offsets)), uint64(k.bytes)), k.opaque)
	}
	for _, k := range t.buckets {
		b = wire.Append32(wire.AppendUvarint(wire.AppendUvarint(b, k.terms), uint64(k.bytes)), k.crc)
	}
	return b
}

func (c *Chunk) readTable(r io.ReaderAt) (*table, error) {
	b, err := readChecked(r, c.at+headBytes, c.tableBytes, c.tableCRC)
	if err != nil {
		return nil, err
	}
	in := wire.NewReader(b)
	t := &table{spec: Spec{in.Bool(), in.String()}, hashBits: uint(in.U8()), bucketBits: uint(in.U8()), riceBits: uint(in.U8())}
	t.blocks = make([]block, in.Count(3))
	if t.hashBits > 32 || t.bucketBits > min(t.hashBits, maxBucketBits) || t.riceBits > maxRiceBits || len(t.blocks) == 0 {
		return nil, damaged(c.at)
	}
	for i := range t.blocks {
		t.blocks[i] = block{wire.Offset(in.Uvarint()), int64(in.Uvarint()), in.Bool()}
	}
	t.buckets = make([]bucket, 1<<t.bucketBits)
	at := c.End() - c.bucketBytes
	for i := range t.buckets {
		t.buckets[i] = bucket{terms: in.Uvarint(), at: at, bytes: int64(min(in.Uvarint(), maxChunkBytes)), crc: in.U32()}
		at += t.buckets[i].bytes
	}
	if in.Finish() != nil || at != c.End() {
		return nil, damaged(c.at)
	}
	return t, nil
}

// eachValue visits the values of a bucket, ascending, until visit returns false.
func (t *table) eachValue(r io.ReaderAt, bucket int, visit func(uint64) bool) error {
	k := t.buckets[bucket]
	b, err := readChecked(r, k.at, k.bytes, k.crc)
	if err != nil {
		return err
	}
	codes, value := riceReader{in: b}, t.lowest(bucket)
	for range k.terms {
		gap, ok := codes.read(t.riceBits)
		if !ok {
			return damaged(k.at)
		}
		value += gap
		if !visit(value) {
			break
		}
	}
	return nil
}

// Spec reads what the chunk indexes.
func (c *Chunk) Spec(r io.ReaderAt) (Spec, error) {
	t, err := c.readTable(r)
	if err != nil {
		return Spec{}, err
	}
	return t.spec, nil
}
