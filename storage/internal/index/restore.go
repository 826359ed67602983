package index

import (
	"github.com/teralog/teralog/wire"
)

// FromTrailers returns the index of a sealed segment whose files end in these
// trailers. ok is false if they disagree or describe no record.
func FromTrailers(offsets, times Trailer) (x Index, ok bool) {
	x = Resume(offsets.Length, offsets.End, offsets.maxTime, offsets.maxAppend)
	x.written = offsets.Count
	x.crc = [2]uint32{offsets.CRC, times.CRC}
	offsets.magic, offsets.CRC = times.magic, times.CRC
	return x, offsets == times && x.end > offsets.base
}

// Resume returns the index that a recovery point describes. Unless the segment is
// empty, the caller completes it with LoadEntries, SetFirstBatch and SetLastBatch.
func Resume(size int64, end wire.Offset, maxTime, maxAppend int64) Index {
	x := New(end)
	x.size, x.maxTime, x.maxAppend = size, maxTime, maxAppend
	return x
}

// LoadEntries copies the entries, at least one, from the contents of both files,
// which the caller has checked against crc. They all become pending.
func (x *Index) LoadEntries(offsets, times []byte, crc [2]uint32) {
	stored := Entries{written: len(offsets) / OffsetEntrySize, offsets: offsets, times: times}
	x.pending = make([]Entry, stored.Len())
	for i := range x.pending {
		x.pending[i] = stored.at(i)
	}
	x.crc = crc
	x.lastEntryPos = int64(x.LastEntry().Pos)
}

// LastEntry returns the last entry, which must be pending.
func (x *Index) LastEntry() Entry { return x.pending[len(x.pending)-1] }

// SetFirstBatch records the header of the segment's first batch.
func (x *Index) SetFirstBatch(b wire.Batch) { x.firstAppend = b.AppendTime() }

// SetLastBatch records the header and position of the segment's last batch.
func (x *Index) SetLastBatch(b wire.Batch, pos int64) { x.lastPos, x.lastCRC = pos, b.HeaderCRC() }

// Prefix returns x as it was just before the last entry at or below the relative
// offset rel, with all entries pending. A truncation adds the remaining batches to
// it. all are the entries of x. ok is false if a mapped file faults.
func (x *Index) Prefix(all *Entries, base wire.Offset, rel uint32) (prefix Index, ok bool) {
	prefix = New(base)
	prefix.firstAppend = x.firstAppend
	var e Entry
	ok = guard(func() {
		e = all.at(0)
		for i := 1; i < all.Len() && all.start(i).rel <= rel; i++ {
			prefix.addEntry(e)
			e = all.at(i)
		}
	})
	prefix.size, prefix.end = int64(e.Pos), base+wire.Offset(e.Rel)
	prefix.maxTime, prefix.maxAppend = e.MaxTime, e.MaxAppend
	return prefix, ok
}
