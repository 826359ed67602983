package index

import (
	"math"

	"github.com/teralog/teralog/wire"
)

// A Clock selects one of a record's two times. It converts from storage.Clock.
type Clock uint8

// The clocks.
const (
	EventTime Clock = iota
	AppendTime
)

// An Index describes one segment up to a batch boundary. One goroutine changes it;
// others read copies. Times are in ms, and math.MinInt64 if there is no batch.
type Index struct {
	size               int64       // bytes of the segment covered
	end                wire.Offset // offset after the last batch
	maxTime, maxAppend int64       // greatest event and append time
	firstAppend        int64       // append time of the first batch

	written      int       // entries that are read from the files
	pending      []Entry   // the entries after those; only appended to, or replaced
	lastEntryPos int64     // Pos of the last entry; -1 if there is none
	crc          [2]uint32 // of all entries, by Kind

	lastPos int64  // position of the last batch; -1 if there is none
	lastCRC uint32 // its header CRC

	recent Recent
}

// New returns the index of an empty segment that starts at offset base.
func New(base wire.Offset) Index {
	return Index{end: base, maxTime: math.MinInt64, maxAppend: math.MinInt64, firstAppend: math.MinInt64, lastEntryPos: -1, lastPos: -1}
}

// Size returns the bytes of the segment that x covers.
func (x *Index) Size() int64 { return x.size }

// End returns the offset after the last batch.
func (x *Index) End() wire.Offset { return x.end }

// MaxTime returns the greatest event time.
func (x *Index) MaxTime() int64 { return x.maxTime }

// MaxAppend returns the greatest append time.
func (x *Index) MaxAppend() int64 { return x.maxAppend }

// Max returns the greatest time by clock c.
func (x *Index) Max(c Clock) int64 {
	if c == AppendTime {
		return x.maxAppend
	}
	return x.maxTime
}

// FirstAppend returns the append time of the first batch. Trailers do not store it.
func (x *Index) FirstAppend() int64 { return x.firstAppend }

// LastPos returns the position of the last batch, or -1.
func (x *Index) LastPos() int64 { return x.lastPos }

// LastCRC returns the header CRC of the last batch.
func (x *Index) LastCRC() uint32 { return x.lastCRC }

// Len returns the number of entries.
func (x *Index) Len() int { return x.written + len(x.pending) }

// Written returns how many entries must be read from the files.
func (x *Index) Written() int { return x.written }

// CRC returns the checksum of all entries as file k stores them.
func (x *Index) CRC(k Kind) uint32 { return x.crc[k] }

// Add records the batch at position Size of the segment that starts at base. The
// header suffices. interval is the least distance between entries, in bytes.
func (x *Index) Add(base wire.Offset, b wire.Batch, interval int64) {
	p := batchStart{uint32(b.BaseOffset() - base), uint32(x.size)}
	if x.lastEntryPos < 0 || x.size-x.lastEntryPos >= interval {
		x.addEntry(Entry{p.rel, p.pos, x.maxTime, x.maxAppend})
	}
	x.recent.add(p)
	if x.firstAppend == math.MinInt64 {
		x.firstAppend = b.AppendTime()
	}
	x.maxTime, x.maxAppend = max(x.maxTime, MaxEventTime(b)), max(x.maxAppend, b.AppendTime())
	x.lastPos, x.lastCRC = x.size, b.HeaderCRC()
	x.size += int64(b.Len())
	x.end = b.NextOffset()
}

// AddAt is Add for a batch at pos, which may follow damaged bytes. The caller ends
// a series of these with TakeRecent or SkipTo, since Recent allows no gap.
func (x *Index) AddAt(pos int64, base wire.Offset, b wire.Batch, interval int64) {
	x.size = pos
	x.Add(base, b, interval)
}

// Completer returns a SetLastBatch that also adds the entries that x lacks. It is to be
// called for each batch from that of LastEntry up to Size.
func (x *Index) Completer(base wire.Offset, interval int64) func(b wire.Batch, pos int64) {
	e := x.LastEntry()
	return func(b wire.Batch, pos int64) {
		if pos-x.lastEntryPos >= max(interval, 1) {
			e.Rel, e.Pos = uint32(b.BaseOffset()-base), uint32(pos)
			x.addEntry(e)
		}
		e.MaxTime, e.MaxAppend = max(e.MaxTime, MaxEventTime(b)), max(e.MaxAppend, b.AppendTime())
		x.SetLastBatch(b, pos)
	}
}

// SkipTo moves the end of x past damaged bytes, and forgets the recent batches.
func (x *Index) SkipTo(size int64, end wire.Offset) {
	x.size, x.end = size, end
	x.recent = Recent{}
}

func (x *Index) addEntry(e Entry) {
	var row [TimeEntrySize]byte
	x.crc[Offsets] = updateCRC(x.crc[Offsets], e.appendOffset(row[:0]))
	x.crc[Times] = updateCRC(x.crc[Times], e.appendTime(row[:0]))
	x.pending = append(x.pending, e)
	x.lastEntryPos = int64(e.Pos)
}

// updateCRC is crc32.Update for a few bytes on the stack: Update lets its
// argument escape, which would cost every entry an allocation.
func updateCRC(sum uint32, row []byte) uint32 {
	sum = ^sum
	for _, c := range row {
		sum = castagnoli[byte(sum)^c] ^ sum>>8
	}
	return ^sum
}

// MaxEventTime returns the greatest event time in b as readers see it.
func MaxEventTime(b wire.Batch) int64 {
	if b.Count() == 0 || b.Control() {
		return math.MinInt64
	}
	if b.AppendTimeType() {
		return b.AppendTime()
	}
	return b.MaxTime()
}
