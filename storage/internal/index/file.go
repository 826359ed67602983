package index

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"

	"github.com/teralog/teralog/mem"
)

// Sizes in bytes, and the entries that are written together. 512 entries fill one
// 4 KiB page of .index and three of .timeindex, so both grow by whole pages.
const (
	OffsetEntrySize = 8
	TimeEntrySize   = 24
	TrailerSize     = 80
	PageEntries     = 512
)

// The extensions of the files.
const (
	OffsetSuffix = ".index"
	TimeSuffix   = ".timeindex"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// A Kind is one of a segment's two index files.
type Kind int

// The kinds.
const (
	Offsets Kind = iota
	Times
)

// Kinds lists both files in the order in which they are written.
var Kinds = [2]Kind{Offsets, Times}

// Suffix returns the extension of the file.
func (k Kind) Suffix() string { return [...]string{OffsetSuffix, TimeSuffix}[k] }

// Width returns the size of an entry in bytes.
func (k Kind) Width() int { return [...]int{OffsetEntrySize, TimeEntrySize}[k] }

func (k Kind) magic() string { return [...]string{"TLOFFIDX", "TLTIMIDX"}[k] }

func (k Kind) appendEntry(e Entry, b []byte) []byte {
	if k == Offsets {
		return e.appendOffset(b)
	}
	return e.appendTime(b)
}

func (e Entry) appendOffset(b []byte) []byte {
	b = binary.LittleEndian.AppendUint32(b, e.Rel)
	return binary.LittleEndian.AppendUint32(b, e.Pos)
}

func (e Entry) appendTime(b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(e.MaxTime))
	b = binary.LittleEndian.AppendUint64(b, uint64(e.MaxAppend))
	b = binary.LittleEndian.AppendUint32(b, e.Rel)
	return binary.LittleEndian.AppendUint32(b, 0)
}

// Pending is an immutable run of entries that the files may lack.
type Pending struct {
	first   int // number of the first entry
	entries []Entry
}

// Pending returns the entries that x keeps in memory.
func (x *Index) Pending() Pending { return Pending{x.written, x.pending} }

// Len returns the number of entries.
func (p Pending) Len() int { return len(p.entries) }

// FullPages returns the part of p that fills whole pages.
func (p Pending) FullPages() Pending {
	return Pending{p.first, p.entries[:p.Len()-p.Len()%PageEntries]}
}

// Write writes the entries to their place in f, followed by trailer, which may be
// nil. It makes at most one call.
func (p Pending) Write(f io.WriterAt, k Kind, trailer []byte, pool *mem.Pool) error {
	buf := pool.Get(p.Len()*k.Width() + len(trailer))
	defer buf.Release()
	b := buf.B[:0]
	for _, e := range p.entries {
		b = k.appendEntry(e, b)
	}
	b = append(b, trailer...)
	if len(b) == 0 {
		return nil
	}
	_, err := f.WriteAt(b, int64(p.first*k.Width()))
	return err
}

// MarkPagesWritten drops the full pages, which both files now have, from memory.
// The remaining entries move to a new array of at least the given capacity, because
// copies of x still read the old one.
func (x *Index) MarkPagesWritten(capacity int) {
	n := x.Pending().FullPages().Len()
	x.written += n
	x.pending = append(make([]Entry, 0, capacity), x.pending[n:]...)
}

// MarkWritten drops all entries, which both files now have, from memory.
func (x *Index) MarkWritten() { x.written, x.pending = x.Len(), nil }

// Matches reports whether a mapped file of all entries is readable and has their CRC.
func (x *Index) Matches(k Kind, mapped []byte) bool {
	var crc uint32
	return guard(func() { crc = crc32.Checksum(mapped, castagnoli) }) && crc == x.crc[k]
}

// FirstMismatch returns the number of the first of count entries in f that is not
// among the pending entries of x, or -1. x has an entry for every batch.
func (x *Index) FirstMismatch(f io.ReaderAt, k Kind, count int) (int, error) {
	row := make([]byte, k.Width())
	rest := x.pending
	for i := range count {
		if _, err := f.ReadAt(row, int64(i*k.Width())); err != nil && err != io.EOF {
			return 0, err
		}
		for len(rest) > 0 && !bytes.Equal(k.appendEntry(rest[0], nil), row) {
			rest = rest[1:]
		}
		if len(rest) == 0 {
			return i, nil
		}
	}
	return -1, nil
}
