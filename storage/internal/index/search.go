package index

import (
	"encoding/binary"
	"math"
	"runtime"
	"runtime/debug"
	"sort"

	"github.com/teralog/teralog/mem"
)

// An Entry locates one batch. It is one row of each index file.
type Entry struct {
	Rel uint32 // the batch's offset minus the segment's base
	Pos uint32 // its position in the segment's file

	// The greatest times of the segment's earlier batches; math.MinInt64 if none.
	MaxTime, MaxAppend int64
}

func (e Entry) max(c Clock) int64 {
	if c == AppendTime {
		return e.MaxAppend
	}
	return e.MaxTime
}

// Entries gives one goroutine access to the entries of a segment: first those in
// the mapped files, then those in memory.
type Entries struct {
	written        int
	offsets, times []byte // the mapped files; nil if written is 0
	pending        []Entry
	probes         int64
}

// Entries returns the entries of x, given its mapped files. They may be nil if
// Written is 0.
func (x *Index) Entries(offsets, times []byte) Entries {
	return Entries{written: x.written, offsets: offsets, times: times, pending: x.pending}
}

// EntriesBelow returns the entries for the first size bytes. Written must be 0.
func (x *Index) EntriesBelow(size int64) Entries {
	n := sort.Search(len(x.pending), func(i int) bool { return int64(x.pending[i].Pos) >= size })
	return Entries{pending: x.pending[:n]}
}

// Len returns the number of entries.
func (x *Entries) Len() int { return x.written + len(x.pending) }

// Probes returns how many entries Search has compared.
func (x *Entries) Probes() int64 { return x.probes }

// A Query selects the last entry at or before both Rel and Pos or, with ByTime, the
// last entry that no batch reaching Time precedes. The default is the first entry.
type Query struct {
	Rel, Pos  uint32
	ByTime    bool
	Clock     Clock
	Time      int64
	WithTimes bool // also return the entry's times, which reads the time index
}

// Search returns the entry that p selects. ok is false if a mapped file faults.
func (x *Entries) Search(p Query) (at Entry, ok bool) {
	if x.Len() == 0 {
		return Entry{MaxTime: math.MinInt64, MaxAppend: math.MinInt64}, true
	}
	ok = guard(func() {
		var i int
		if p.ByTime {
			i = x.searchTime(p.Clock, p.Time)
		} else {
			i = x.searchOffset(p.Rel, p.Pos)
		}
		if p.WithTimes {
			at = x.at(i)
		} else {
			q := x.start(i)
			at = Entry{Rel: q.rel, Pos: q.pos}
		}
	})
	return at, ok
}

// After returns the relative offset of the first entry beyond position pos. ok is
// false if there is none or a mapped file faults.
func (x *Entries) After(pos int64) (rel uint32, ok bool) {
	guard(func() {
		n := sort.Search(x.Len(), func(i int) bool { return int64(x.start(i).pos) > pos })
		if n < x.Len() {
			rel = x.start(n).rel
			ok = true
		}
	})
	return rel, ok
}

// searchOffset returns the number of the last entry whose batch starts at or before
// both rel and pos, 0 if there is none.
func (x *Entries) searchOffset(rel, pos uint32) int {
	n := sort.Search(x.Len(), func(i int) bool {
		x.probes++
		p := x.start(i)
		return p.rel > rel || p.pos > pos
	})
	return max(n-1, 0)
}

// searchTime returns the number of the last entry before which no batch of the
// segment reaches t, 0 if there is none.
func (x *Entries) searchTime(c Clock, t int64) int {
	n := sort.Search(x.Len(), func(i int) bool {
		x.probes++
		return x.time(i, c) >= t
	})
	if mem.Mutant("time index entry one batch late") {
		return min(n, x.Len()-1)
	}
	return max(n-1, 0)
}

func (x *Entries) at(i int) Entry {
	if i >= x.written {
		return x.pending[i-x.written]
	}
	o, t := x.offsets[i*OffsetEntrySize:], x.times[i*TimeEntrySize:]
	return Entry{
		Rel:       binary.LittleEndian.Uint32(o),
		Pos:       binary.LittleEndian.Uint32(o[4:]),
		MaxTime:   int64(binary.LittleEndian.Uint64(t)),
		MaxAppend: int64(binary.LittleEndian.Uint64(t[8:])),
	}
}

// start is at without the times, so it reads only the offset index.
func (x *Entries) start(i int) batchStart {
	if i >= x.written {
		e := &x.pending[i-x.written]
		return batchStart{e.Rel, e.Pos}
	}
	o := x.offsets[i*OffsetEntrySize:]
	return batchStart{binary.LittleEndian.Uint32(o), binary.LittleEndian.Uint32(o[4:])}
}

// time returns the greatest time before entry i.
func (x *Entries) time(i int, c Clock) int64 {
	if i >= x.written {
		return x.pending[i-x.written].max(c)
	}
	t := x.times[i*TimeEntrySize:]
	if c == AppendTime {
		t = t[8:]
	}
	return int64(binary.LittleEndian.Uint64(t))
}

// guard calls f, which reads mapped files, and returns false if it faults. An
// unreadable page, or a file truncated from outside, must not end the process.
func guard(f func()) (ok bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			if !isFault(r) {
				panic(r)
			}
			ok = false
		}
	}()
	f()
	return true
}

func isFault(r any) bool {
	_, runtimeError := r.(runtime.Error)
	_, addressed := r.(interface{ Addr() uintptr })
	return runtimeError && addressed
}
